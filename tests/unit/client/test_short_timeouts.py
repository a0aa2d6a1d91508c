"""A short timeout must do both for a server that hangs and for a cluster that is slow."""

from threading import Event, Thread

import pytest
from twisted.internet.defer import CancelledError

from minicloud.client import ClientClosed, NotFound, Unavailable
from minicloud.client.routing.hedging import HedgedRequest
from minicloud.client.transports.base import Trust
from minicloud.client.transports.interface import run
from minicloud.client.transports.with_sockets import SocketTransport
from tests.support.scripted_servers import (
    LONG_S,
    NO_LEADER,
    PUT_DONE,
    STEP_S,
    Network,
    Responder,
    document,
    found,
    late,
    problem,
    raw,
    redirect,
    silence,
)

A, B, C = "a:9001", "b:9002", "c:9003"
VALUE = found(b"v", 3)
SHORT_TIMEOUTS_S = [0.3, 1.0, 2.0, 2.1]


@pytest.mark.parametrize("timeout_s", SHORT_TIMEOUTS_S)
def test_a_read_passes_a_hung_server_and_the_next_calls_avoid_it(network: Network, timeout_s: float) -> None:
    network.serve(A, always=silence)
    network.serve(B, VALUE, VALUE, document(PUT_DONE))
    client = network.client(A, B, C, timeout_s=timeout_s)
    assert network.result(client.get("k"), within_s=0.75 * timeout_s).value == b"v"
    network.result(client.get("k"))
    network.result(client.put("k", b"v"))
    assert [seen.server for seen in network.seen] == [A, B, B, B]


@pytest.mark.parametrize("timeout_s", SHORT_TIMEOUTS_S)
@pytest.mark.parametrize("share", [0.7, 0.9])
def test_a_slow_cluster_serves_reads(network: Network, timeout_s: float, share: float) -> None:
    for server in (A, B, C):
        network.serve(server, always=late(network, share * timeout_s, VALUE))
    client = network.client(A, B, C, timeout_s=timeout_s)
    for _ in range(3):
        assert network.result(client.get("k")).value == b"v"
    assert [seen.server for seen in network.seen] == [A, B, A, A]


@pytest.mark.parametrize("timeout_s", SHORT_TIMEOUTS_S)
def test_a_slow_cluster_gets_a_write_once(network: Network, timeout_s: float) -> None:
    for server in (A, B, C):
        network.serve(server, always=late(network, 0.7 * timeout_s, document(PUT_DONE)))
    assert network.result(network.client(A, B, C, timeout_s=timeout_s).put("k", b"v")).revision == 12
    assert [seen.server for seen in network.seen] == [A]


@pytest.mark.parametrize("failure", [NO_LEADER, raw(404), silence, redirect("ftp://elsewhere")])
def test_a_slow_server_outlasts_the_failure_of_another(network: Network, failure: Responder) -> None:
    network.serve(A, late(network, 0.7, VALUE))
    network.serve(B, failure)
    assert network.result(network.client(A, B, timeout_s=1.0).get("k")).value == b"v"


@pytest.mark.parametrize("hung", [A, B])
def test_the_third_server_is_asked_if_one_hangs_and_one_is_down(network: Network, hung: str) -> None:
    network.serve(hung, always=silence)
    network.serve(C, problem(404, "key_not_found"))
    with pytest.raises(NotFound):
        network.result(network.client(A, B, C, timeout_s=1.0).get("k"))


def test_a_stream_passes_a_hung_server(network: Network) -> None:
    line = b'{"key": "k", "value": "v"}\n'

    async def export() -> list[bytes]:
        return [piece async for piece in network.client(A, B, timeout_s=1.0).export("")]

    network.serve(A, always=silence)
    network.serve(B, raw(200, line, content_type="application/x-ndjson"))
    assert network.result(export()) == [line]


def test_the_timeout_holds_if_all_servers_hang(network: Network) -> None:
    network.serve(A, always=silence)
    network.serve(B, always=silence)
    with pytest.raises(Unavailable, match="no response within 1 s"):
        network.result(network.client(A, B, timeout_s=1.0).get("k"), within_s=1.0 + STEP_S)


def test_a_cancelled_read_asks_nobody_else(network: Network) -> None:
    network.serve(A, always=silence)
    network.serve(B, VALUE)
    reading = network.start(network.client(A, B, timeout_s=1.0).get("k"))
    reading.cancel()
    with pytest.raises(CancelledError):
        network.result(reading)
    network.advance(0.7)
    assert [seen.server for seen in network.seen] == [A]


def test_closing_the_client_ends_the_read(network: Network) -> None:
    network.serve(A, always=silence)
    client = network.client(A, B, timeout_s=1.0)
    reading = network.start(client.get("k"))
    network.result(client.close())
    with pytest.raises(ClientClosed):
        network.result(reading, within_s=0.1)


def test_the_only_server_gets_all_of_a_short_timeout(network: Network) -> None:
    network.serve(A, always=VALUE)
    client = network.client(A, timeout_s=2.0)
    network.result(client.get("k"))
    network.result(client.get("k"))
    assert [seen.uri for seen in network.seen] == ["/kv/k?timeout=1750ms"] * 2


class FakeStream:
    """A BodyStream that notes when it is closed."""

    status = 200
    body = b""
    is_complete = False

    def __init__(self, server: str) -> None:
        self.server = server
        self.closed = Event()

    def header(self, name: str) -> str:
        return ""

    async def read(self) -> bytes:
        return b""

    async def close(self) -> None:
        self.closed.set()


def test_a_thread_closes_a_stream_that_comes_second() -> None:
    streams = {server: FakeStream(server) for server in (A, B)}
    has_returned = Event()

    async def send(server: str) -> FakeStream:
        if server == A:
            has_returned.wait(LONG_S)
        return streams[server]

    assert run(HedgedRequest(SocketTransport(Trust.of([], None, None)), send).race(A, [B], 0.0)) == (B, streams[B])
    has_returned.set()
    assert streams[A].closed.wait(LONG_S)
    assert not streams[B].closed.is_set()


def test_a_read_works_without_new_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = FakeStream(A)

    def refuse(thread: Thread) -> None:
        raise RuntimeError("can't create new thread at interpreter shutdown")

    async def send(server: str) -> FakeStream:
        return stream

    monkeypatch.setattr(Thread, "start", refuse)
    assert run(HedgedRequest(SocketTransport(Trust.of([], None, None)), send).race(A, [B], 0.0)) == (A, stream)
