"""Which waiting client gets the next TLS handshake. The sockets are real, but the clock is not."""

import socket
import ssl
import sys
from contextlib import ExitStack, closing, suppress
from itertools import count

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.address import IPv4Address
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from minicloud.client.transports.base import DISCARD_UNSENT
from minicloud.common.addresses import Address
from minicloud.config.settings import TlsSettings
from minicloud.http.limits import ACCEPTED_PER_TURN, MIN_TLS_ACCEPTED_PER_TURN
from minicloud.service.ports import HttpPort
from minicloud.service.tls.backlog import LONG_WAIT_S, TlsBacklog
from minicloud.service.tls.handshake_budget import HandshakeBudget
from minicloud.service.tls.https import server_tls
from tests.support.certificates import Authority
from tests.support.ports import free_ports
from tests.support.turns import until


@pytest.fixture
def connect():
    with ExitStack() as clients:
        yield lambda address: clients.enter_context(socket.create_connection(address, timeout=5))


class IdlePort:
    """A port that accepts nobody by itself."""

    def __init__(self):
        self.socket = socket.create_server(("127.0.0.1", 0))
        self.socket.setblocking(False)

    def doRead(self):
        pass


@pytest.mark.parametrize(
    ("waited_s", "free_connections", "order"),
    [
        (LONG_WAIT_S / 2, 100, [0, 1, 2, 3, 4, 5]),
        (LONG_WAIT_S, 100, [0, 5, 1, 4, 2, 3]),
        (LONG_WAIT_S, 3, [0, 3, 1, 5, 2, 4]),
        (LONG_WAIT_S, 0, [0, 1, 2, 3, 4, 5]),
    ],
)
def test_after_a_long_wait_the_newest_and_the_oldest_client_take_turns(connect, waited_s, free_connections, order):
    clock = Clock()
    with closing(TlsBacklog(clock, IdlePort(), lambda: free_connections)) as backlog:
        clients = [connect(backlog.getsockname()).getsockname() for _ in order]
        served = [backlog.accept()]
        clock.advance(waited_s)
        served += [backlog.accept() for _ in order[1:]]
        for connection, _ in served:
            connection.close()
        assert [clients.index(address) for _, address in served] == order
        with pytest.raises(BlockingIOError):
            backlog.accept()


class Site(Factory):
    """Records the ports of its clients."""

    def __init__(self):
        self.clients = []

    def buildProtocol(self, addr):
        self.clients.append(addr.port)
        return Protocol()


@pytest.fixture
def tls(tmp_path):
    return server_tls(TlsSettings(*Authority(tmp_path).issue("node")))


def serve(tls):
    address = ("127.0.0.1", *free_ports(1))
    site = Site()
    port = HttpPort(reactor, Address(*address), tls)
    port.serve(site)
    return address, port, site


def client_hello():
    output = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), output, False, "node").do_handshake()
    return output.read()


@pytest.mark.skipif(sys.platform != "linux", reason="needs TCP_INFO")
@pytest.mark.parametrize("resets", [False, True])
@pytest_twisted.ensureDeferred
async def test_clients_that_have_left_get_no_handshake(tls, connect, resets):
    address, port, site = serve(tls)
    for _ in range(5):
        with connect(address) as impatient:
            impatient.sendall(client_hello())
            if resets:
                impatient.setsockopt(*DISCARD_UNSENT)
    patient = connect(address)
    await until(lambda: site.clients, "a client is accepted")
    await port.close()
    assert site.clients == [patient.getsockname()[1]]


@pytest_twisted.ensureDeferred
async def test_a_plain_client_that_half_closes_in_the_backlog_is_accepted(connect):
    address, port, site = serve(None)
    client = connect(address)
    client.sendall(b"GET /livez HTTP/1.0\r\n\r\n")
    client.shutdown(socket.SHUT_WR)
    await until(lambda: site.clients, "the client is accepted")
    await port.close()


@pytest.mark.parametrize(("idle_s", "per_turn"), [(0, MIN_TLS_ACCEPTED_PER_TURN), (0.05, ACCEPTED_PER_TURN)])
@pytest_twisted.ensureDeferred
async def test_a_burst_is_accepted_in_parts_that_depend_on_the_budget(tls, connect, idle_s, per_turn):
    clock = Clock()
    tls.budget = HandshakeBudget(clock.seconds)
    address, port, site = serve(tls)
    clients = [connect(address) for _ in range(40)]
    clock.advance(idle_s)
    port._port.doRead()
    port._port.doRead()
    assert len(site.clients) == (1 if sys.platform == "win32" else per_turn)
    await until(lambda: len(site.clients) == len(clients), "all clients are accepted")
    await port.close()


def test_a_handshake_is_paid_from_the_budget(tls):
    ticks = count()
    tls.budget = HandshakeBudget(lambda: next(ticks))
    connection = tls.wrap(Site()).buildProtocol(IPv4Address("TCP", "127.0.0.1", 1))
    connection.makeConnection(StringTransport())
    connection.dataReceived(client_hello())
    assert tls.budget.accepts_per_turn() == MIN_TLS_ACCEPTED_PER_TURN


@pytest_twisted.ensureDeferred
async def test_a_closing_port_accepts_all_waiting_clients(tls, connect, monkeypatch):
    monkeypatch.setattr("minicloud.service.ports.HANDSHAKE_S", 0)
    address, port, site = serve(tls)
    clients = [connect(address) for _ in range(40)]
    await port.close()
    assert len(site.clients) == len(clients)
    with pytest.raises(ConnectionRefusedError):
        connect(address)
