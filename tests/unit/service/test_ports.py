"""Ports that are bound before their service is ready."""

import contextlib
import ctypes
import errno
import socket
import struct
import sys
from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import fail, succeed
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import MemoryReactor
from twisted.logger import capturedLogs, formatEvent

from minicloud.common.addresses import Address
from minicloud.config.settings import TlsSettings
from minicloud.peer.endpoints import TcpEndpoints
from minicloud.service import ports
from minicloud.service.ports import BoundEndpoints, CannotBind, HttpPort, LateFactory, bind, look_up, result_now
from minicloud.service.tls.https import HttpsConnections, server_tls
from tests.support.certificates import Authority
from tests.support.ports import free_ports
from tests.support.turns import until

HERE = Address("127.0.0.1", 9001)

SO_ATTACH_FILTER = 26


class RecordingFactory(Factory):
    protocol = Protocol
    noisy = False

    def __init__(self) -> None:
        self.events: list[str] = []
        self.taken = 0

    def buildProtocol(self, addr: object) -> Protocol | None:
        self.taken += 1
        return Factory.buildProtocol(self, addr)

    def startFactory(self) -> None:
        self.events.append("start")

    def stopFactory(self) -> None:
        self.events.append("stop")


def failing_with(number: int):
    def listen(ip: str) -> None:
        raise CannotListenError(ip, 9001, OSError(number, "reason of the system"))

    return listen


def test_a_late_factory_without_a_target_accepts_no_connection() -> None:
    assert LateFactory().buildProtocol(None) is None


def test_a_late_factory_passes_connections_to_its_target_until_the_port_closes() -> None:
    late, factory = LateFactory(), RecordingFactory()
    late.doStart()
    late.pass_to(factory)
    assert isinstance(late.buildProtocol(None), Protocol)
    late.doStop()
    assert factory.events == ["start", "stop"]
    assert late.buildProtocol(None) is None


@pytest.mark.parametrize(
    ("number", "expected"),
    [
        (errno.EADDRINUSE, "a free port, 127.0.0.1:9001 is in use by another process"),
        (errno.EADDRNOTAVAIL, "an address of this machine, not 127.0.0.1:9001"),
        (errno.EACCES, "an address to listen on, but 127.0.0.1:9001 failed: reason of the system"),
    ],
)
def test_an_address_that_cannot_be_bound_is_rejected_with_the_reason(number: int, expected: str) -> None:
    with pytest.raises(CannotBind) as caught:
        next(bind(HERE, [HERE.host], failing_with(number)))
    assert str(caught.value) == expected


def test_a_port_that_windows_has_reserved_is_explained() -> None:
    denied = OSError(errno.EACCES, "forbidden")
    denied.winerror = 10013

    def listen(ip: str):
        raise CannotListenError(ip, HERE.port, denied)

    with pytest.raises(CannotBind, match=r"9001 is reserved by Windows for Hyper-V.*excludedportrange"):
        next(bind(HERE, [HERE.host], listen))


def test_a_host_name_is_bound_to_its_first_local_address(monkeypatch: pytest.MonkeyPatch) -> None:
    found = [(socket.AF_INET6, 1, 6, "", ("fd00::1", 9, 0, 0)), (socket.AF_INET, 1, 6, "", ("10.0.0.7", 9))]
    monkeypatch.setattr(ports.socket, "getaddrinfo", lambda *_, **__: found)
    tried: list[str] = []

    def listen(ip: str) -> str:
        tried.append(ip)
        return failing_with(errno.EADDRNOTAVAIL)(ip) if ip == "fd00::1" else f"port on {ip}"

    assert next(bind(Address("node1", 9), look_up(Address("node1", 9)), listen)) == "port on 10.0.0.7"
    assert tried == ["fd00::1", "10.0.0.7"]


@pytest.mark.parametrize(("host", "count"), [("node1", 1), ("localhost", 0)])
def test_a_host_name_that_others_cannot_reach_is_logged(monkeypatch: pytest.MonkeyPatch, host: str, count: int) -> None:
    found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.1.1", 9))]
    monkeypatch.setattr(ports.socket, "getaddrinfo", lambda *_, **__: found)
    with capturedLogs() as logged:
        look_up(Address(host, 9))
    expected = "other machines cannot connect to node1:9: node1 resolves to the loopback address 127.0.1.1."
    assert [formatEvent(event).partition(" Use")[0] for event in logged] == count * [expected]


def test_an_unknown_host_name_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    def unknown(*_, **__) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(ports.socket, "getaddrinfo", unknown)
    with pytest.raises(
        CannotBind, match="a known host name, but the lookup of node9 failed: Name or service not known"
    ):
        look_up(Address("node9", 9))


@pytest.fixture(params=["HTTP", "HTTPS"])
def tls(request: pytest.FixtureRequest, tmp_path: Path) -> HttpsConnections | None:
    return None if request.param == "HTTP" else server_tls(TlsSettings(*Authority(tmp_path).issue("node")))


@pytest_twisted.ensureDeferred
async def test_the_http_port_listens_at_once_and_serves_once_it_has_a_site(tls: HttpsConnections | None) -> None:
    address, site = Address("127.0.0.1", *free_ports(1)), RecordingFactory()
    port = HttpPort(reactor, address, tls)
    with socket.create_connection((address.host, address.port), timeout=5) as early:
        early.setblocking(False)
        assert await _read(early) == b"", "closed"
        port.serve(site)
        with socket.create_connection((address.host, address.port), timeout=5):
            await until(lambda: site.taken, "the waiting connection is accepted")
    await port.close()


@pytest.mark.skipif(sys.platform == "darwin", reason="macOS has only one loopback address")
@pytest_twisted.ensureDeferred
async def test_the_addresses_that_http_leaves_out_are_logged(monkeypatch: pytest.MonkeyPatch) -> None:
    (number,) = free_ports(1)
    monkeypatch.setattr(ports, "look_up", lambda addr: ["127.0.0.1", "192.0.2.1", "127.0.1.1"])
    with capturedLogs() as logged:
        port = HttpPort(reactor, Address("kv1", number), None)
    await port.close()
    (warning,) = (text for text in map(formatEvent, logged) if "listen_addr" in text)
    assert "HTTP is served only on 127.0.0.1, and not on 127.0.1.1. " in warning
    assert f"Write 127.0.0.1:{number} or 127.0.1.1:{number}, or 0.0.0.0:{number} for all" in warning


async def _read(client: socket.socket) -> bytes:
    received: list[bytes] = []

    def has_read() -> bool:
        with contextlib.suppress(BlockingIOError):
            received.append(client.recv(100))
        return bool(received)

    await until(has_read, "the client receives data or the end of the connection")
    return received[0]


def may_filter_sockets() -> bool:
    """Ask the system itself, with a filter that keeps every packet."""
    if sys.platform != "linux":
        return False
    keep_all = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0xFFFFFFFF))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        try:
            listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(keep_all)))
        except OSError:
            return False
    return True


@pytest.mark.root
@pytest_twisted.ensureDeferred
async def test_a_closing_port_accepts_waiting_connections_and_keeps_new_ones_out_where_it_may() -> None:
    address = ("127.0.0.1", *free_ports(1))
    port, site = HttpPort(reactor, Address(*address), None), RecordingFactory()
    port.serve(site)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection(address, timeout=5))]
        closed = port.close()
        if may_filter_sockets():
            with pytest.raises(TimeoutError):  # the client knows that nothing was sent
                socket.create_connection(address, timeout=0.05)
        else:
            clients.append(stack.enter_context(socket.create_connection(address, timeout=5)))
        assert site.taken == 0
        await closed
        assert site.taken == len(clients)
        for client in clients:
            client.sendall(b"request")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address, timeout=5)


class Endpoints:
    """Fake endpoints that record the calls."""

    def __init__(self) -> None:
        self.listened = []

    def client(self, raft_addr: str) -> str:
        return f"endpoint of {raft_addr}"

    def listen(self, raft_addr: str, factory):
        self.listened.append((raft_addr, factory))
        return succeed("a port")


def test_peers_use_the_port_that_was_bound_before() -> None:
    inner, factory = Endpoints(), RecordingFactory()
    endpoints = BoundEndpoints(inner, Address("::1", 9011))
    ((raft_addr, late),) = inner.listened
    assert raft_addr == "[::1]:9011"
    assert result_now(endpoints.listen("node1:9011", factory)) == "a port"
    assert len(inner.listened) == 1
    assert isinstance(late.buildProtocol(None), Protocol)
    assert endpoints.client("node2:9012") == "endpoint of node2:9012"


def test_peers_can_connect_to_each_address_of_a_host_name(monkeypatch: pytest.MonkeyPatch) -> None:
    found = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (ip, 9011)) for ip in ("10.0.0.7", "10.0.1.7")]
    monkeypatch.setattr(ports.socket, "getaddrinfo", lambda *_, **__: found)
    network, factory = MemoryReactor(), RecordingFactory()
    BoundEndpoints(TcpEndpoints(network), Address("node1", 9011)).listen("", factory)
    assert [(ip, number) for number, _, _, ip in network.tcpServers] == [("10.0.0.7", 9011), ("10.0.1.7", 9011)]
    for _, acceptor, _, _ in network.tcpServers:
        acceptor.buildProtocol(None)
    assert factory.taken == 2


def test_a_peer_port_that_is_in_use_is_rejected() -> None:
    inner = Endpoints()
    inner.listen = lambda *_: fail(CannotListenError("127.0.0.1", 9011, OSError(errno.EADDRINUSE, "in use")))
    with pytest.raises(CannotBind, match=r"a free port, 127\.0\.0\.1:9011 is in use"):
        BoundEndpoints(inner, Address("127.0.0.1", 9011))


@pytest_twisted.ensureDeferred
async def test_connections_in_the_backlog_are_served_although_the_port_closes() -> None:
    (number,) = free_ports(1)
    port, made = HttpPort(reactor, Address("127.0.0.1", number), None), []

    class Counted(Factory):
        def buildProtocol(self, addr):
            made.append(addr)
            return Protocol()

    port.serve(Counted())
    clients = [socket.create_connection(("127.0.0.1", number)) for _ in range(50)]
    await port.close()
    assert len(made) == 50
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", number))
    for client in clients:
        client.close()


@pytest_twisted.ensureDeferred
async def test_a_burst_of_connections_is_accepted_in_parts() -> None:
    (number,) = free_ports(1)
    port, accepted_per_turn = HttpPort(reactor, Address("127.0.0.1", number), None), [0]

    class Counted(Factory):
        def buildProtocol(self, addr):
            if accepted_per_turn[-1] == 0:
                reactor.callLater(0, accepted_per_turn.append, 0)
            accepted_per_turn[-1] += 1
            return Protocol()

    port.serve(Counted())
    clients = [socket.create_connection(("127.0.0.1", number)) for _ in range(3 * ports.ACCEPTED_PER_TURN)]
    await until(lambda: sum(accepted_per_turn) == len(clients), "all connections are accepted")
    assert max(accepted_per_turn) == (
        1 if sys.platform == "win32" else ports.ACCEPTED_PER_TURN
    )  # as Twisted does there
    await port.close()
    for client in clients:
        client.close()
