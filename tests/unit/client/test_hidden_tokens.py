"""No variable in the traceback of a client's error shows its token."""

import asyncio
import socket
import traceback
from pathlib import Path

import httpx
import pytest
from twisted.internet.defer import CancelledError

from minicloud.client import AsyncClient, Client, Unavailable
from minicloud.client.requests import PIECE_BYTES
from minicloud.client_config.connection import VARIABLES
from tests.support.clients import CLIENTS
from tests.support.scripted_servers import silence

TOKEN = "the-secret-of-this-test"
SERVER = "a:9001"


@pytest.fixture(autouse=True)
def empty_environment(monkeypatch):
    for name in VARIABLES:
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    (tmp_path / "servers").write_text(SERVER)
    (tmp_path / "token").write_text(TOKEN)
    monkeypatch.setenv("MINICLOUD_CLIENT", str(tmp_path))
    return tmp_path


def leaks_in(error):
    """Return the variables that show the token, also in the causes of the error."""
    if error is None:
        return []
    leaks = [
        f"{frame.f_code.co_qualname}: {name}"
        for frame, _ in traceback.walk_tb(error.__traceback__)
        for name, value in frame.f_locals.items()
        if Path(frame.f_code.co_filename) != Path(__file__) and TOKEN in repr(value)
    ]
    return leaks + leaks_in(error.__cause__) + leaks_in(error.__context__)


@pytest.mark.parametrize("kind", CLIENTS)
@pytest.mark.parametrize(
    "mistake",
    [
        {"servers": "no address"},
        {"ca_file": "missing.pem"},
        {"timeout_s": "5"},
        {"token": f"{TOKEN}\n"},
        {"token": TOKEN.encode()},
        {"misspelt": True},
    ],
)
def test_a_wrong_argument(kind, mistake):
    for create in (kind, kind.from_env):
        with pytest.raises((ValueError, TypeError, OSError)) as raised:
            create(**{"token": TOKEN} | mistake)
        assert leaks_in(raised.value) == []


@pytest.mark.parametrize("kind", CLIENTS)
def test_a_token_in_the_wrong_place(kind):
    for create in (lambda: kind(SERVER, TOKEN), lambda: kind(SERVER, password=TOKEN)):
        with pytest.raises(TypeError) as raised:
            create()
        assert leaks_in(raised.value) == []


@pytest.mark.parametrize("source", ["variable", "file"])
def test_a_malformed_token_in_the_environment(folder, monkeypatch, source):
    if source == "variable":
        monkeypatch.setenv("AUTH_TOKEN", f"Bearer {TOKEN}")
    else:
        (folder / "token").write_text(f"OTHER={TOKEN}")
    with pytest.raises(ValueError) as raised:
        Client.from_env()
    assert leaks_in(raised.value) == []


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("error", [httpx.ConnectError, ZeroDivisionError])
def test_a_failure_with_a_token_that_was_read_again(folder, scheme, error):
    def respond(request):
        raise error("failed")

    (folder / "servers").write_text(f"{scheme}://{SERVER}")
    (folder / "token").write_text("old")
    with Client.from_env(transport=httpx.MockTransport(respond), timeout_s=30) as kv:
        (folder / "token").write_text(TOKEN)
        assert kv._session.router.tokens.replace("old")
        with pytest.raises((Unavailable, ZeroDivisionError)) as raised:
            kv.get("k")
    assert leaks_in(raised.value) == []


@pytest.mark.parametrize("size", [1, PIECE_BYTES])
def test_an_interruption_while_a_request_is_sent(monkeypatch, size):
    monkeypatch.setattr(socket.socket, "sendall", lambda *arguments: 1 / 0)
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(ZeroDivisionError) as raised:
        Client(f"127.0.0.1:{silent.getsockname()[1]}", token=TOKEN).put("k", bytes(size))
    assert leaks_in(raised.value) == []


def test_a_timeout_of_asyncio():
    async def read(port):
        async with AsyncClient(f"127.0.0.1:{port}", token=TOKEN) as kv, asyncio.timeout(0.05):
            await kv.get("k")

    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(TimeoutError) as raised:
        asyncio.run(read(silent.getsockname()[1]))
    assert leaks_in(raised.value) == []


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_silent_server_with_twisted(network, is_cancelled):
    async def read():
        with pytest.raises(CancelledError if is_cancelled else Unavailable) as raised:
            await network.client(SERVER, token=TOKEN).get("k")
        return leaks_in(raised.value)

    network.serve(SERVER, always=silence)
    reading = network.start(read())
    if is_cancelled:
        reading.cancel()
    assert network.result(reading) == []
