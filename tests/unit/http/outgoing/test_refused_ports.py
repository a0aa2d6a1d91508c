"""A refused connection fails at once, without a timer. Real sockets."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
import pytest_twisted
from treq.client import HTTPClient
from twisted.internet import reactor
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import Clock
from twisted.web.resource import Resource
from twisted.web.server import Site

from minicloud.client import TwistedClient, Unavailable
from minicloud.http.outgoing.sender import make_agent, make_pool
from tests.support.ports import free_ports


@pytest.fixture
def timers(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The delays of all timers that have fired, in seconds, except for delays of 0."""
    fired: list[float] = []
    call_later = reactor.callLater

    def record(delay_s: float, function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        def call() -> None:
            if delay_s > 0:
                fired.append(delay_s)
            function(*arguments, **options)

        return call_later(delay_s, call)

    monkeypatch.setattr(reactor, "callLater", record)
    return fired


class ValueResource(Resource):
    """Responds like a node with a value."""

    def getChild(self, path: bytes, request: Any) -> Resource:
        return self

    def render(self, request: Any) -> bytes:
        request.setHeader("ETag", '"4"')
        return b"value"


@pytest.fixture
def live_port() -> Iterator[int]:
    """The port of a server. Its own timers, such as that for the date, never fire."""
    listening = reactor.listenTCP(0, Site(ValueResource(), reactor=Clock()), interface="127.0.0.1")
    yield listening.getHost().port
    pytest_twisted.blockon(listening.stopListening())


@pytest_twisted.ensureDeferred
async def test_a_client_fails_at_once_if_all_servers_refuse_connections(timers: list[float]) -> None:
    first, second = free_ports(2)
    with pytest.raises(Unavailable) as caught:
        await TwistedClient([f"127.0.0.1:{first}", f"127.0.0.1:{second}"]).put("k", b"v")
    assert [attempt.reason for attempt in caught.value.attempts] == ["connection refused"] * 2
    assert timers == []


@pytest_twisted.ensureDeferred
async def test_a_client_tries_the_next_server_at_once(timers: list[float], live_port: int) -> None:
    servers = [*(f"127.0.0.1:{port}" for port in free_ports(2)), f"127.0.0.1:{live_port}"]
    client = TwistedClient(servers)
    assert (await client.get("k")).value == b"value"
    assert timers == []
    await client.close()


@pytest_twisted.ensureDeferred
async def test_a_request_to_another_node_fails_at_once(timers: list[float]) -> None:
    """Nodes use this agent to forward requests, to join, and to request the status of members."""
    (port,) = free_ports(1)
    agent = make_agent(reactor, make_pool(reactor))
    with pytest.raises(ConnectionRefusedError):
        await HTTPClient(agent).put(f"http://127.0.0.1:{port}/kv/k", data=b"v")
    assert timers == []
