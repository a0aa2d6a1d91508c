"""The port of the server, and its connections, in an epoll of their own."""

import socket
import sys

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.protocol import Factory, Protocol, connectionDone

from minicloud.http.poller import SocketPoller, listen
from tests.support.turns import until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has epoll")


class Line(Protocol):
    """Returns what it receives, but fails on ``bug``."""

    def dataReceived(self, data):
        assert data != b"bug"
        self.transport.write(data)

    def connectionLost(self, reason):
        self.factory.reasons.append(reason)
        assert not self.factory.fails_at_the_end


@pytest.fixture
def factory():
    made = Factory.forProtocol(Line)
    made.reasons = []
    made.fails_at_the_end = False
    return made


def watched() -> list[SocketPoller]:
    return [reader for reader in reactor.getReaders() if isinstance(reader, SocketPoller)]


async def read(client: socket.socket) -> bytes:
    """Read from a client while the reactor runs."""
    found = []

    def has_read() -> bool:
        try:
            found.append(client.recv(100))
        except BlockingIOError:
            return False
        return True

    client.setblocking(False)
    await until(has_read, "the client gets data, or the end")
    return found[0]


@pytest_twisted.ensureDeferred
async def test_the_reactor_watches_all_sockets_as_one_until_the_last_is_closed(factory):
    port = listen(reactor, 0, factory, 50, "127.0.0.1")
    address = "127.0.0.1", port.getHost().port
    with socket.create_connection(address) as one, socket.create_connection(address) as other:
        for client in (one, other):
            client.sendall(b"data")
            assert await read(client) == b"data"
        assert len(watched()) == 1
        await port.stopListening()
        assert len(watched()) == 1
    await until(lambda: not watched(), "the connections are closed")
    assert len(factory.reasons) == 2


@pytest.mark.parametrize("fails_at_the_end", [False, True])
@pytest.mark.logs_failure(of=[AssertionError])
@pytest_twisted.ensureDeferred
async def test_a_bug_closes_only_its_own_connection(factory, fails_at_the_end):
    factory.fails_at_the_end = fails_at_the_end
    port = listen(reactor, 0, factory, 50, "127.0.0.1")
    address = "127.0.0.1", port.getHost().port
    with socket.create_connection(address) as one, socket.create_connection(address) as other:
        one.sendall(b"bug")
        assert await read(one) == b""
        other.sendall(b"data")
        assert await read(other) == b"data"
        (reason,) = factory.reasons
        assert reason.check(AssertionError)
        await port.stopListening()
    await until(lambda: not watched(), "the connections are closed")


@pytest_twisted.ensureDeferred
async def test_a_stopping_reactor_closes_all_sockets(factory):
    port = listen(reactor, 0, factory, 50, "127.0.0.1")
    with socket.create_connection(("127.0.0.1", port.getHost().port)) as client:
        client.sendall(b"data")
        assert await read(client) == b"data"
        (sockets,) = watched()
        sockets.connectionLost(connectionDone)
        assert (factory.reasons, watched()) == ([connectionDone], [])
        assert await read(client) == b""
