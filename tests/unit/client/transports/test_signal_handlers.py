"""An exception from a signal handler reaches the program, wherever a call of ``Client`` is."""

import errno
import socket
import sys

import httpx
import pytest

from minicloud.client import Client, Unavailable
from minicloud.client.transports import http1, pooled
from tests.unit.client.transports.scripted_sockets import CHUNKED, OK, TIMEOUT_S

pytestmark = pytest.mark.medium

ERRORS = [TimeoutError(), TimeoutError("timed out"), OSError("too late"), ConnectionError(), ValueError()]


@pytest.fixture
def events(serve):
    server = serve(CHUNKED + b"7\r\nid: 4\n\n\r\n")
    with Client([server.url, serve(OK).url], timeout_s=TIMEOUT_S) as kv, kv.watch() as events:
        yield events


def raise_in(monkeypatch, owner, name, error):
    """Raise the error once, as a handler does when it interrupts that function of the client."""
    original = getattr(owner, name)
    errors = [error]

    def interrupted(*arguments, **options):
        if errors and sys._getframe(1).f_globals["__name__"].startswith(("minicloud.", "httpcore.")):
            raise errors.pop()
        return original(*arguments, **options)

    monkeypatch.setattr(owner, name, interrupted)


def reaches_program(error, call):
    with pytest.raises(type(error)) as raised:
        call()
    return raised.value is error


@pytest.mark.parametrize("error", ERRORS, ids=repr)
@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (socket, "create_connection"),
        (socket.socket, "sendall"),
        (socket.socket, "recv"),
        (http1.ParsedResponse, "on_header"),
        (pooled, "check_progress"),
    ],
)
def test_a_call_ends_with_the_error_and_the_next_call_works(serve, monkeypatch, owner, name, error):
    with Client([serve(OK, OK).url, serve(OK).url], timeout_s=TIMEOUT_S) as kv:
        raise_in(monkeypatch, owner, name, error)
        assert reaches_program(error, lambda: kv.get("k"))
        assert kv["k"] == b"value"


@pytest.mark.parametrize("error", [*ERRORS, TimeoutError(errno.ETIMEDOUT, "too late")], ids=repr)
def test_so_does_the_wait_for_an_event(events, monkeypatch, error):
    raise_in(monkeypatch, socket.socket, "recv", error)
    assert reaches_program(error, lambda: next(events))


@pytest.mark.parametrize("error", ERRORS, ids=repr)
@pytest.mark.parametrize(("owner", "name"), [(socket, "create_connection"), (socket.socket, "recv")])
def test_so_does_a_call_through_httpx(serve, monkeypatch, owner, name, error):
    with Client([serve(OK, OK).url, serve(OK).url], timeout_s=TIMEOUT_S, transport=httpx.HTTPTransport()) as kv:
        raise_in(monkeypatch, owner, name, error)
        assert reaches_program(error, lambda: kv.get("k"))
        assert kv["k"] == b"value"


@pytest.mark.parametrize("error", ERRORS, ids=repr)
def test_so_does_the_wait_for_an_event_through_httpx(serve, monkeypatch, error):
    servers = [serve(CHUNKED + b"7\r\nid: 4\n\n\r\n").url, serve(OK).url]
    with Client(servers, timeout_s=TIMEOUT_S, transport=httpx.HTTPTransport()) as kv, kv.watch() as events:
        raise_in(monkeypatch, socket.socket, "recv", error)
        assert reaches_program(error, lambda: next(events))


def test_the_timeout_of_a_socket_of_httpx_is_a_failed_attempt():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = f"127.0.0.1:{silent.getsockname()[1]}"
        with Client(server, timeout_s=0.2, transport=httpx.HTTPTransport()) as kv, pytest.raises(Unavailable):
            kv.get("k")


def test_even_if_the_handler_has_closed_the_watch(events, monkeypatch):
    error = RuntimeError("stop")

    def close_and_raise(stream):
        events.close()
        raise error

    monkeypatch.setattr(pooled._PooledStream, "read", close_and_raise)
    assert reaches_program(error, lambda: next(events))


@pytest.mark.parametrize("error", [ConnectionResetError(errno.ECONNRESET, "reset"), UnicodeError()], ids=repr)
def test_an_error_of_the_socket_is_a_failed_attempt(monkeypatch, error):
    def fail(*arguments):
        raise error

    monkeypatch.setattr(socket, "create_connection", fail)
    with Client("127.0.0.1:1") as kv, pytest.raises(Unavailable):
        kv.get("k")
