"""Every client says that a certificate is out of date, and gives the date."""

import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest

from minicloud.client import Unavailable
from tests.support.certificates import Authority
from tests.support.clients import CLIENTS, client_of

LONG_AGO = datetime(2021, 3, 4, 5, 6, tzinfo=UTC)
FAR_AHEAD = datetime(2099, 3, 4, 5, 6, tzinfo=UTC)


@contextmanager
def https_server(certificate: Path, key: Path, received: list[bytes]) -> Iterator[str]:
    """Yield the URL of a server that records what arrives after a handshake, and never responds."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    is_over = threading.Event()

    def serve() -> None:
        while not is_over.is_set():
            connection, _ = listening.accept()
            with suppress(OSError), connection, context.wrap_socket(connection, server_side=True) as secured:
                received.append(secured.recv(1000))

    with socket.create_server(("127.0.0.1", 0)) as listening:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield f"https://127.0.0.1:{listening.getsockname()[1]}"
        finally:
            is_over.set()
            socket.create_connection(listening.getsockname()).close()
            thread.join(30)


@pytest.mark.thorough
@pytest.mark.parametrize("kind", CLIENTS)
@pytest.mark.parametrize(
    ("of_ca", "of_server", "reason"),
    [
        ({}, {"until": LONG_AGO}, ": its TLS certificate has expired on 2021-03-04 05:06 UTC (renew it"),
        ({}, {"since": FAR_AHEAD}, ": its TLS certificate is not valid yet, but only from 2099-03-04 05:06 UTC (check"),
        (
            {"until": LONG_AGO},
            {},
            ": the CA of its TLS certificate has expired on 2021-03-04 05:06 UTC (change the CA)",
        ),
    ],
    ids=["expired", "not valid yet", "expired CA"],
)
def test_a_certificate_that_is_out_of_date_is_called_that(
    tmp_path: Path, kind: type, of_ca: dict, of_server: dict, reason: str
) -> None:
    authority = Authority(tmp_path, **of_ca)
    received: list[bytes] = []
    with (
        https_server(*authority.issue("node1", **of_server), received) as url,
        client_of(kind, url, ca_file=authority.file, token="secret") as kv,
        pytest.raises(Unavailable) as caught,
    ):
        kv.put("k", "v")
    (attempt,) = caught.value.attempts
    assert reason in f": {attempt.reason}"
    assert not any(received), "the token goes to no server that is refused"
