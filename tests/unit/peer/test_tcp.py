"""Links over real sockets on this machine."""

import random
from datetime import UTC, datetime

import pytest
import pytest_twisted
from attrs import evolve
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, x25519
from twisted.internet import reactor
from twisted.internet.address import IPv4Address
from twisted.internet.endpoints import HostnameEndpoint, TCP4ClientEndpoint
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IHostnameResolver
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import MemoryReactorClock
from twisted.logger import Logger
from zope.interface import implementer

from minicloud.kv.commands import Put
from minicloud.peer.endpoints import TcpEndpoints
from minicloud.peer.identity import LocalPeer
from minicloud.peer.interface import PeerAddress
from minicloud.peer.links import PeerLinks
from minicloud.peer.tls import PeerConnections, PeerTls, PeerTlsError
from minicloud.raft.entries import Entry
from minicloud.raft.messages import AppendEntries, Heartbeat
from minicloud.wire.messages import decode_message, encode_message
from tests.support.certificates import Authority
from tests.support.ports import free_ports
from tests.support.turns import until
from tests.unit.peer.cluster import SECRET, Notes

HEARTBEAT = Heartbeat(3, 7)


class TcpNode:
    def __init__(self, node_id, host="127.0.0.1", port=0, tls=None, secret=SECRET):
        self.node_id = node_id
        self.driver = Notes()
        self.logged = []
        self.addr = f"{f'[{host}]' if ':' in host else host}:{port or free_ports(1, host)[0]}"
        local = LocalPeer(node_id, f"{node_id}-disk", lambda: self.driver.cluster_id, lambda: 1)
        log = Logger(observer=self.logged.append)
        self.tls = tls and PeerConnections(tls)
        self.links = PeerLinks(
            reactor, local, secret, self.driver, self.driver, random.Random(1), TcpEndpoints(reactor, self.tls), log
        )

    async def listen(self):
        await self.links.listen(self.addr.replace("localhost", "127.0.0.1"))
        return self

    def knows(self, *others):
        self.links.set_peers({other.node_id: PeerAddress(other.addr, "") for other in others}, 1)

    def said(self, text):
        return any(text in event.get("text", "") for event in self.logged)


async def linked(*nodes):
    for node in nodes:
        node.knows(*(other for other in nodes if other is not node))
    await until(lambda: all(node.driver.count("up") >= 1 for node in nodes), "linked")


async def stopped(*nodes):
    for node in nodes:
        await node.links.stop()


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "localhost"])
@pytest_twisted.ensureDeferred
async def test_nodes_link_over_ipv4_ipv6_and_host_names(host):
    try:
        (port,) = free_ports(1, host)
    except OSError:
        pytest.skip(f"this machine has no {host}")
    one, other = await TcpNode("n1", host).listen(), await TcpNode("n2", host, port).listen()
    await linked(one, other)
    big = decode_message(encode_message(AppendEntries(1, 0, 0, (Entry(1, 1, data=Put("k", bytes(6_000_000))),), 0)))
    for message in (HEARTBEAT, big, HEARTBEAT):
        assert one.links.send("n2", message)
    await until(lambda: len(other.driver.received) == 3, "received")
    assert other.driver.received == [("n1", HEARTBEAT), ("n1", HEARTBEAT), ("n1", big)], (
        "the second heartbeat has overtaken the large value"
    )
    await stopped(one, other)


class SlowLine(Protocol):
    """Forwards a client's data, a few kilobytes with each call of ``pass_on``."""

    def __init__(self, port):
        self.reader = None
        self.waiting = b""
        self.target = TCP4ClientEndpoint(reactor, "127.0.0.1", port).connect(Factory.forProtocol(Protocol))

    def connectionMade(self):
        self.transport.bufferSize = 8192
        self.transport.pauseProducing()
        self.target.addCallback(self.join)

    def join(self, target):
        self.reader = target
        target.dataReceived = self.transport.write
        target.connectionLost = lambda reason: self.transport.loseConnection()
        self.transport.resumeProducing()

    def dataReceived(self, data):
        self.transport.pauseProducing()
        self.waiting = data

    def pass_on(self):
        if self.waiting:
            self.reader.transport.write(self.waiting)
            self.waiting = b""
            self.transport.resumeProducing()

    def connectionLost(self, reason=None):
        if self.reader is not None:
            self.reader.transport.loseConnection()


@pytest.mark.thorough
@pytest_twisted.ensureDeferred
async def test_heartbeats_overtake_a_large_value_on_a_slow_link():
    one, other = await TcpNode("n1").listen(), await TcpNode("n2").listen()
    lines = []
    delivering = []

    class Line(Factory):
        noisy = False

        def buildProtocol(self, addr):
            lines.append(SlowLine(int(other.addr.rpartition(":")[2])))
            return lines[-1]

    def is_linked():
        for line in lines:
            line.pass_on()
        return one.driver.count("up")

    def has_arrived():
        assert one.links.send("n2", HEARTBEAT)
        delivering.append(one.links.is_delivering("n2"))
        lines[-1].pass_on()
        return ("n1", big) in other.driver.received

    port = reactor.listenTCP(0, Line(), interface="127.0.0.1")
    one.links.set_peers({"n2": PeerAddress(f"127.0.0.1:{port.getHost().port}", "")}, 1)
    other.links.set_peers({"n1": PeerAddress("127.0.0.1:1", "")}, 1)
    await until(is_linked, "linked")
    big = decode_message(encode_message(AppendEntries(1, 0, 0, (Entry(1, 1, Put("k", b"x" * 300_000)),), 0)))
    assert one.links.send("n2", big)
    await until(has_arrived, "the large value arrives")
    assert other.driver.received.index(("n1", big)) > 5, "heartbeats arrived before it"
    assert delivering[:11] == [True] * 11, "the leader knows that it need not send the value again"
    await stopped(one, other)
    await port.stopListening()


@implementer(IHostnameResolver)
class Names:
    """Resolves every name."""

    def resolveHostName(self, receiver, hostName, portNumber=0, *_, **__):
        receiver.resolutionBegan(None)
        receiver.addressResolved(IPv4Address("TCP", "192.0.2.7", portNumber))
        receiver.resolutionComplete()


@pytest.mark.parametrize("name", ["node_1", "my_kv_node-1.internal", "node1"])
def test_a_peer_is_reached_by_any_valid_host_name(name):
    clock = MemoryReactorClock()
    clock.installNameResolver(Names())
    TcpEndpoints(clock).client(f"{name}:9011").connect(Factory.forProtocol(Protocol))
    clock.advance(0.0)
    assert [client[:2] for client in clock.tcpClients] == [("192.0.2.7", 9011)]


@pytest_twisted.ensureDeferred
async def test_a_restarted_node_is_linked_again():
    one, other = await TcpNode("n1").listen(), await TcpNode("n2").listen()
    await linked(one, other)
    await other.links.stop()
    await until(lambda: one.driver.count("lost", "n2") == 2, "lost")
    other = await TcpNode("n2", port=int(other.addr.rpartition(":")[2])).listen()
    other.knows(one)
    await until(lambda: one.driver.count("up", "n2") >= 2 and other.driver.count("up") >= 1, "linked again")
    assert one.links.send("n2", HEARTBEAT)
    await until(lambda: other.driver.received == [("n1", HEARTBEAT)], "received")
    await stopped(one, other)


@pytest_twisted.ensureDeferred
async def test_a_port_in_use_is_an_error():
    one = await TcpNode("n1").listen()
    with pytest.raises(CannotListenError):
        await TcpEndpoints(reactor).listen(one.addr, Factory.forProtocol(Protocol))
    await stopped(one)


@pytest_twisted.inlineCallbacks
def test_listening_on_an_ip_address_needs_no_lookup():
    ports = []
    TcpEndpoints(reactor).listen(f"127.0.0.1:{free_ports(1)[0]}", Factory.forProtocol(Protocol)).addCallback(
        ports.append
    )
    assert len(ports) == 1
    yield ports[0].stopListening()


@pytest_twisted.ensureDeferred
async def test_with_tls_a_factory_can_reject_connections(tmp_path):
    class Closed(Factory):
        noisy = False

        def buildProtocol(self, addr):
            return None

    tls = Authority(tmp_path).peer_tls("n2")
    addr = f"127.0.0.1:{free_ports(1)[0]}"
    port = await TcpEndpoints(reactor, PeerConnections(tls)).listen(addr, Closed())
    one = TcpNode("n1", tls=tls)
    one.links.set_peers({"n2": PeerAddress(addr, "")}, 1)
    await until(lambda: one.said("cannot reach node n2"), "closed")
    await stopped(one)
    await port.stopListening()


@pytest_twisted.ensureDeferred
async def test_with_tls_both_sides_need_certificates_with_their_names(tmp_path):
    authority = Authority(tmp_path)
    one = await TcpNode("n1", tls=authority.peer_tls("n1", "localhost")).listen()
    other = await TcpNode("n2", tls=authority.peer_tls("host.example", "n2")).listen()
    await linked(one, other)
    big = decode_message(encode_message(AppendEntries(1, 0, 0, (Entry(1, 1, data=Put("k", bytes(6_000_000))),), 0)))
    assert one.links.send("n2", big) and one.links.send("n2", HEARTBEAT)
    await until(lambda: len(other.driver.received) == 2, "received")
    assert other.driver.received == [("n1", HEARTBEAT), ("n1", big)]
    await stopped(one, other)


@pytest_twisted.ensureDeferred
async def test_with_tls_a_certificate_for_another_node_is_rejected(tmp_path):
    authority = Authority(tmp_path)
    one = await TcpNode("n1", tls=authority.peer_tls("n1")).listen()
    liar = await TcpNode("n2", tls=authority.peer_tls("n3")).listen()
    one.knows(liar)
    liar.knows(one)
    await until(lambda: one.said("the certificate does not name n2"), "refused as dialler")
    await until(lambda: liar.said("wrong_certificate"), "refused as acceptor")
    assert one.driver.all == liar.driver.all == []
    await stopped(one, liar)


@pytest.mark.thorough(but_first=3)
@pytest.mark.parametrize("dialler", ["n1", "n2"])
@pytest.mark.parametrize(
    ("kind", "n1_says", "n2_says"),
    [
        ("another authority", "is not signed by a CA in this node's tls.peer_ca", "unknown ca"),
        ("expired", "its TLS certificate has expired on 2021-01-01 00:00 UTC", "certificate expired"),
        ("early", "is not valid yet, but only from 2099-01-01 00:00 UTC", "refuses this node's TLS certificate"),
        ("other usage", "lacks serverAuth or clientAuth", "refuses this node's TLS certificate"),
        ("nameless", "does not name n2", "does not name n2"),
        (
            "plain",
            "this node uses TLS between peers, and it does not",
            "it uses TLS between peers",
        ),
    ],
)
@pytest_twisted.ensureDeferred
async def test_with_tls_invalid_or_missing_certificates_get_no_link_and_both_say_why(
    tmp_path, dialler, kind, n1_says, n2_says
):
    authority = Authority(tmp_path)
    one = await TcpNode("n1", tls=authority.peer_tls("n1")).listen()
    for_mail = x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.EMAIL_PROTECTION])
    tls = {
        "another authority": lambda: evolve(Authority(tmp_path, "another").peer_tls("n2"), ca_file=str(authority.file)),
        "expired": lambda: authority.peer_tls("n2", expired=True),
        "early": lambda: PeerTls(
            *map(str, (*authority.issue("n2", since=datetime(2099, 1, 1, tzinfo=UTC)), authority.file))
        ),
        "other usage": lambda: PeerTls(*map(str, (*authority.issue("n2", extension=for_mail), authority.file))),
        "nameless": lambda: authority.peer_tls(),
        "plain": lambda: None,
    }[kind]()
    other = await TcpNode("n2", tls=tls).listen()
    one.knows(other) if dialler == "n1" else other.knows(one)
    await until(lambda: one.said(n1_says) and other.said(n2_says), "both say why")
    assert one.driver.all == other.driver.all == []
    assert not one.links.send("n2", HEARTBEAT)
    await stopped(one, other)


@pytest_twisted.ensureDeferred
async def test_with_tls_nodes_use_renewed_certificates_without_a_restart(tmp_path):
    authority = Authority(tmp_path)
    one, other = [await TcpNode(name, tls=authority.peer_tls(name, expired=True)).listen() for name in ("n1", "n2")]
    one.knows(other)
    other.knows(one)
    await until(lambda: one.said("has expired"), "expired")
    for node in (one, other):
        node.tls.context = authority.peer_tls(node.node_id).load()
    await until(lambda: all(node.driver.count("up") for node in (one, other)), "linked")
    await stopped(one, other)


def test_wrong_tls_files_are_named(tmp_path):
    authority = Authority(tmp_path)
    n1, n2 = authority.peer_tls("n1"), authority.peer_tls("n2")
    (tmp_path / "empty").write_bytes(b"")
    (tmp_path / "locked").write_bytes(_pem(ec.generate_private_key(ec.SECP256R1()), b"passphrase"))
    (tmp_path / "x25519").write_bytes(_pem(x25519.X25519PrivateKey.generate()))
    locked, not_for_tls = str(tmp_path / "locked"), str(tmp_path / "x25519")
    empty, missing = str(tmp_path / "empty"), str(tmp_path / "missing")
    for files, named in (
        (PeerTls(missing, n1.key_file, n1.ca_file), missing),
        (PeerTls(n1.certificate_file, empty, n1.ca_file), empty),
        (PeerTls(n1.certificate_file, n2.key_file, n1.ca_file), n2.key_file),
        (PeerTls(n1.certificate_file, n1.key_file, empty), empty),
        (PeerTls(n1.certificate_file, locked, n1.ca_file), locked),
        (PeerTls(n1.certificate_file, not_for_tls, n1.ca_file), not_for_tls),
    ):
        with pytest.raises(PeerTlsError) as caught:
            PeerConnections(files)
        assert str(caught.value).startswith(named + ": expected the ")
        assert "\n" not in str(caught.value)


def _pem(key, passphrase=None):
    locked = serialization.BestAvailableEncryption(passphrase) if passphrase else serialization.NoEncryption()
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, locked)


def test_a_host_name_is_looked_up_for_each_attempt():
    assert isinstance(TcpEndpoints(reactor).client("node2:9011"), HostnameEndpoint)
