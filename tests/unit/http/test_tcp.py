"""The server with real sockets."""

import gc
import socket
import ssl
import weakref

import pytest
import pytest_twisted
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.threads import deferToThread

from minicloud.config.settings import TlsSettings
from minicloud.http import limits
from minicloud.http.messages import Response, StreamedResponse
from minicloud.http.meter import FailedHandshake
from minicloud.service.tls.https import server_tls
from tests.support.certificates import Authority
from tests.support.http_port import LARGE, Port
from tests.support.memory_http import encode_request, parse_responses
from tests.support.turns import turns, until

pytestmark = pytest.mark.medium

FOREVER_S = 3600.0


@pytest.fixture(params=["plain", "tls"])
def port(request, tmp_path):
    if request.param == "plain":
        port = Port()
        port.wrap = lambda client: client
    else:
        authority = Authority(tmp_path, "ours")
        cert, key = authority.issue("server")
        port = Port(server_tls(TlsSettings(cert=cert, key=key)))
        context = ssl.create_default_context(cafile=str(authority.file))
        port.wrap = lambda client: context.wrap_socket(client, server_hostname="127.0.0.1")
    yield port
    pytest_twisted.blockon(ensureDeferred(port.stop()))


def read_all(client):
    """Read until the server closes the connection. Returns its responses and the remaining bytes."""
    return parse_responses(b"".join(iter(lambda: client.recv(65536), b"")), [])


@pytest_twisted.ensureDeferred
async def test_pipelined_responses_arrive_complete_and_in_order(port):
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        requests = encode_request("GET", "/large") + encode_request("GET", "/")
        client.sendall(requests + encode_request("GET", "/large", {"Connection": "close"}))
        responses, rest = await deferToThread(read_all, client)
    assert ([response.body for response in responses], rest) == ([LARGE, b"GET /", LARGE], b"")
    assert port.server.unsent_bytes == 0


@pytest_twisted.ensureDeferred
async def test_only_one_response_is_built_for_a_client_that_does_not_read(port):
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        await until(lambda: port.server.connections, "the connection is open")
        (connection,) = port.server.connections
        transport = connection.transport
        served = getattr(transport, "transport", transport).getHandle()  # the socket below TLS
        served.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)  # also prevents that the system increases it
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.sendall(encode_request("GET", "/large") * 50)
        await until(lambda: connection.output.is_blocked, "the buffers are full")
        for _ in range(50):
            assert 0 < connection.output.waiting_bytes < len(LARGE)
            assert len(port.echo.served) == 1
            await turns(1)
    await until(lambda: not port.server.connections, "the connection is closed")
    assert port.server.unsent_bytes == 0


@pytest_twisted.ensureDeferred
async def test_the_meter_charges_a_handshake_to_the_first_request(port):
    charged = []

    def observe(served, _seconds):
        charged.extend(request.target for request, usage in served.items() if usage.setup_s > 0)

    port.server.meter.observers.append(observe)
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        client.sendall(encode_request("GET", "/first") + encode_request("GET", "/second", {"Connection": "close"}))
        await deferToThread(read_all, client)
    assert charged == ([b"/first"] if isinstance(client, ssl.SSLSocket) else [])


@pytest.mark.parametrize("port", ["tls"], indirect=True)
@pytest.mark.parametrize(("kind", "failures"), [("distrustful", 1), ("cut off", 1), ("silent", 0), ("trusting", 0)])
@pytest_twisted.ensureDeferred
async def test_the_meter_reports_a_handshake_that_was_begun_but_has_failed(port, kind, failures):
    reported = []
    port.server.meter.observers.append(lambda served, _seconds: reported.extend(served))
    with socket.create_connection(port.address, timeout=20) as client:
        await until(lambda: port.server.connections, "the connection is open")
        (connection,) = port.server.connections
        if kind == "distrustful":
            with pytest.raises(ssl.SSLCertVerificationError):
                await deferToThread(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_socket, client, server_hostname="a")
        elif kind == "cut off":
            client.sendall(b"\x16\x03")
        elif kind == "trusting":
            with await deferToThread(port.wrap, client):
                await until(lambda: connection.phase is not limits.Phase.HANDSHAKE, "the handshake is complete")
    await until(lambda: not port.server.connections, "the connection is closed")
    assert reported == [FailedHandshake("127.0.0.1")] * failures


@pytest_twisted.ensureDeferred
async def test_a_reset_connection_is_removed(port):
    def reset():
        client = port.wrap(socket.create_connection(port.address, timeout=20))
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        client.sendall(encode_request("GET", "/large") * 2)
        client.close()

    await deferToThread(reset)
    await until(lambda: not port.server.connections, "the connection is closed")
    assert port.server.unsent_bytes == 0


def half_close(client):
    """Close the sending side of TCP. The ``shutdown`` of a TLS socket would also stop decrypting."""
    socket.socket.shutdown(client, socket.SHUT_WR)


@pytest_twisted.ensureDeferred
async def test_a_client_that_half_closes_gets_all_its_responses(port):
    late = Deferred()
    port.echo.routes[b"/late"] = lambda request: late
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        client.sendall(encode_request("PUT", "/late", body=b"x") + encode_request("GET", "/large") * 2)
        half_close(client)
        await until(lambda: any(each.is_half_closed for each in port.server.connections), "the server notices it")
        late.callback(Response(200, b"late"))
        responses, rest = await deferToThread(read_all, client)
        await until(lambda: not port.server.connections, "the connection is closed")
    assert ([response.body for response in responses], rest) == ([b"late", LARGE, LARGE], b"")


@pytest.mark.parametrize("port", ["tls"], indirect=True)
@pytest_twisted.ensureDeferred
async def test_a_client_that_ends_its_side_of_tls_gets_its_response(port):
    late = Deferred()
    port.echo.routes[b"/late"] = lambda request: late
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        client.sendall(encode_request("GET", "/late"))
        send_close_notify(client)
        await until(lambda: any(each.is_half_closed for each in port.server.connections), "the server notices it")
        late.callback(Response(200, b"late"))
        (response,), _ = parse_responses(await deferToThread(client.recv, 65536), [])
        await until(lambda: not port.server.connections, "the connection is closed")
    assert response.body == b"late"


def send_close_notify(client):
    client.setblocking(False)
    with pytest.raises(ssl.SSLWantReadError):
        client.unwrap()
    client.settimeout(20)


@pytest.mark.parametrize("port", ["tls"], indirect=True)
@pytest.mark.parametrize("has_begun", [True, False])
@pytest_twisted.ensureDeferred
async def test_an_endless_stream_answers_a_close_notify_with_nothing_but_its_own(port, has_begun):
    streams = []
    watch = StreamedResponse(200, begin=streams.append, filler=b" ")
    late = Deferred()
    port.echo.routes[b"/watch"] = lambda request: watch if has_begun else late
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        client.sendall(encode_request("GET", "/watch"))
        if has_begun:
            assert (await deferToThread(client.recv, 65536)).startswith(b"HTTP/1.1 200")
        send_close_notify(client)
        if not has_begun:
            await until(lambda: any(each.is_half_closed for each in port.server.connections), "the server notices it")
            late.callback(watch)
        await deferToThread(client.unwrap)  # raises if data arrives before the server's close_notify
        await until(lambda: not port.server.connections, "the connection is closed")
    assert len(streams) == has_begun


@pytest.mark.parametrize("port", ["tls"], indirect=True)
@pytest_twisted.ensureDeferred
async def test_a_finite_stream_goes_on_after_a_close_notify(port):
    streams = []
    port.echo.routes[b"/export"] = lambda request: StreamedResponse(200, begin=streams.append)
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        client.sendall(encode_request("GET", "/export"))
        await deferToThread(client.recv, 65536)
        (stream,) = streams
        stream.has_end = True
        send_close_notify(client)
        await until(lambda: any(each.is_half_closed for each in port.server.connections), "the server notices it")
        stream.write(b"rest")
        assert await deferToThread(client.recv, 65536) == b"4\r\nrest\r\n"
        stream.end()
        await until(lambda: not port.server.connections, "the connection is closed")


@pytest.mark.parametrize("target", ["/waits", "/silent"])
@pytest_twisted.ensureDeferred
async def test_a_client_that_is_gone_is_not_mistaken_for_one_that_half_closes(port, target, monkeypatch):
    monkeypatch.setattr(limits, "CHECK_INTERVAL_S", 0.05)
    monkeypatch.setattr(limits, "PROBE_AFTER_S", 0.0)
    port.echo.routes[b"/waits"] = lambda request: Deferred()
    port.echo.routes[b"/silent"] = lambda request: StreamedResponse(200, begin=lambda stream: None, filler=b" ")
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    with client:
        client.sendall(encode_request("GET", target))
        half_close(client)
        await deferToThread(client.recv, 65536)
    await until(lambda: not port.server.connections, "the connection is closed")


@pytest.fixture
def _no_garbage_collection():
    gc.disable()
    yield
    gc.enable()


@pytest.mark.parametrize("port", ["plain"], indirect=True)  # with TLS, Twisted's transports refer to themselves
@pytest.mark.parametrize(
    ("data", "requests"),
    [
        (b"", 0),
        (b"GET / HTTP/1.1\r\n", 0),
        (encode_request("GET", "/"), 1),
        (encode_request("PUT", "/", body=b"x"), 1),
    ],
)
@pytest_twisted.ensureDeferred
async def test_the_memory_of_a_closed_connection_is_freed_at_once(
    port, data, requests, _no_garbage_collection, monkeypatch
):
    monkeypatch.setattr("minicloud.http.header_cache._parsed", {})  # a cached header needs no parser
    with socket.create_connection(port.address, timeout=20) as client:
        client.sendall(data)
        await until(lambda: port.server.connections, "the connection is open")
        (connection,) = port.server.connections
        parts = [weakref.ref(connection), weakref.ref(connection._reader)]
        del connection
        await until(lambda: len(port.echo.served) == requests, "complete requests are served")
    await until(lambda: not any(part() for part in parts), "the connection is freed")


@pytest_twisted.ensureDeferred
async def test_a_request_on_a_connection_that_is_closed_for_a_new_client_gets_a_retryable_error(port):
    """The request has arrived, but the server has not read it yet."""
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    try:
        await until(lambda: port.server.connections and not port.server.capacity.handshakes, "the connection is open")
        (connection,) = port.server.connections
        client.sendall(encode_request("PUT", "/", body=b"x"))
        connection.shed()
        await until(lambda: not port.server.connections, "the server closes it without waiting for the client")
        (response,), rest = parse_responses(await deferToThread(client.recv, 65536), [])
    finally:
        client.close()
    assert (response.problem, response.json["retryable"]) == ("overloaded", True)
    assert (response["Connection"], rest) == ("close", b"")
    assert not port.echo.served


@pytest_twisted.ensureDeferred
async def test_a_request_to_a_stopping_server_gets_a_retryable_error(port, monkeypatch):
    """The client uses its connection again after the server has closed its side."""
    monkeypatch.setattr(limits, "STOP_LINGER_S", 0.0)
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    try:
        client.sendall(encode_request("GET", "/"))
        await until(lambda: port.echo.served, "the first request is served")
        (connection,) = port.server.connections
        stopped = port.server.shut_down(10.0)
        await until(lambda: connection.phase is limits.Phase.LINGERING, "the server closes its side")
        client.sendall(encode_request("PUT", "/", body=b"x"))
        (first, second), rest = await deferToThread(read_all, client)
    finally:
        client.close()
    assert (first.code, second.code, second["Connection"], rest) == (200, 408, "close", b"")
    assert second.json["retryable"]
    assert len(port.echo.served) == 1
    await stopped


@pytest.mark.thorough(but_first=1)
@pytest_twisted.ensureDeferred
async def test_an_idle_connection_does_not_delay_the_stop(port):
    client = await deferToThread(lambda: port.wrap(socket.create_connection(port.address, timeout=20)))
    try:
        await until(lambda: port.server.connections, "the connection is open")
        stopped = port.server.shut_down(FOREVER_S)
        await until(lambda: stopped.called, "the server has stopped")
    finally:
        client.close()
