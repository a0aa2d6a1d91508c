import ssl
from collections.abc import Iterator

import pytest

from tests.unit.client.transports.scripted_sockets import ScriptedSocketServer, Serve


@pytest.fixture
def serve() -> Iterator[Serve]:
    servers: list[ScriptedSocketServer] = []

    def serve(*script: bytes, tls: ssl.SSLContext | None = None) -> ScriptedSocketServer:
        servers.append(ScriptedSocketServer(list(script), tls))
        return servers[-1]

    yield serve
    for server in servers:
        server.close()
