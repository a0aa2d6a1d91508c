"""Which waiting client gets the next TLS handshake. The sockets are real, but the clock is not."""

import socket
import ssl
import sys
from contextlib import ExitStack, closing, suppress

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock

from minicloud.client.transports.base import DISCARD_UNSENT
from minicloud.common.addresses import Address
from minicloud.config.settings import TlsSettings
from minicloud.http.limits import TLS_ACCEPTED_PER_TURN
from minicloud.service.https import server_tls
from minicloud.service.ports import HttpPort
from minicloud.service.tls_backlog import LONG_WAIT_S, TlsBacklog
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


@pytest_twisted.ensureDeferred
async def test_a_burst_gets_few_handshakes_in_a_turn_but_is_served_completely(tls, connect):
    address, port, site = serve(tls)
    clients = [connect(address) for _ in range(40)]
    port._port.doRead()
    port._port.doRead()
    assert 0 < len(site.clients) <= TLS_ACCEPTED_PER_TURN
    await until(lambda: len(site.clients) == len(clients), "all clients are accepted")
    await port.close()


@pytest_twisted.ensureDeferred
async def test_a_closing_port_accepts_all_waiting_clients(tls, connect, monkeypatch):
    monkeypatch.setattr("minicloud.service.ports.HANDSHAKE_S", 0)
    address, port, site = serve(tls)
    clients = [connect(address) for _ in range(40)]
    await port.close()
    assert len(site.clients) == len(clients)
    with pytest.raises(ConnectionRefusedError):
        connect(address)
