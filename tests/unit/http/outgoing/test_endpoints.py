"""The addresses and timeouts of outgoing HTTP connections."""

import socket
from typing import Any
from unittest.mock import ANY, Mock

import pytest
import pytest_twisted
from attrs import define, field
from twisted.internet import reactor
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import ConnectError, ConnectingCancelledError, ConnectionRefusedError, DNSLookupError
from twisted.internet.error import TimeoutError as ConnectTimeout
from twisted.internet.interfaces import IHostnameResolver
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.python.failure import Failure
from twisted.web.client import URI, Agent
from twisted.web.error import SchemeNotSupported
from zope.interface import implementer

from minicloud.client import TwistedClient
from minicloud.common.limits import CONNECT_TIMEOUT_S
from minicloud.http.outgoing import windows_connect
from minicloud.http.outgoing.connecting import HttpEndpoints
from minicloud.http.outgoing.named_endpoint import NEXT_ADDRESS_AFTER_S
from minicloud.http.outgoing.sender import NotSent, Sender, make_agent, make_pool
from minicloud.http.outgoing.windows_connect import WindowsConnectReactor
from tests.support.ports import free_ports

TIMEOUT_S = 2.0


@implementer(IHostnameResolver)
@define
class ManualNameServer:
    """A name server that responds when a test calls ``respond``."""

    lookups: list[str] = field(factory=list)
    receivers: list[Any] = field(factory=list)

    def resolveHostName(self, receiver: Any, hostName: str, *_: Any, **__: Any) -> Any:
        self.lookups.append(hostName)
        self.receivers.append(receiver)
        receiver.resolutionBegan(None)

    def respond(self, *addresses: Any) -> None:
        receiver = self.receivers.pop()
        for address in addresses:
            receiver.addressResolved(address)
        receiver.resolutionComplete()


@define
class Dialing:
    """A clock, a name server, and the attempted connections."""

    reactor: MemoryReactorClock = field(factory=MemoryReactorClock)
    names: ManualNameServer = field(factory=ManualNameServer)
    context: Any = None

    def __attrs_post_init__(self) -> None:
        self.reactor.installNameResolver(self.names)

    def connect(self, uri: bytes) -> Deferred[Any]:
        endpoints = HttpEndpoints(self.reactor, self.context, TIMEOUT_S)
        return endpoints.endpointForURI(URI.fromBytes(uri)).connect(Factory.forProtocol(Protocol))

    def attempts(self) -> list[tuple[str, int, float]]:
        """Return host, port and timeout of each connection attempt."""
        return [(host, port, timeout_s) for host, port, _factory, timeout_s, _bind in self.reactor.tcpClients]

    def refuse(self, attempt: int) -> None:
        factory = self.reactor.tcpClients[attempt][2]
        factory.clientConnectionFailed(self.reactor.connectors[attempt], Failure(ConnectionRefusedError()))


@pytest.fixture
def stage() -> Dialing:
    return Dialing()


@pytest.mark.parametrize(
    ("uri", "host", "port"),
    [
        (b"http://127.0.0.1:9001/kv/k", "127.0.0.1", 9001),
        (b"http://[::1]:9001/kv/k", "::1", 9001),
        (b"http://10.0.0.7/", "10.0.0.7", 80),
    ],
)
def test_a_connection_to_an_address_needs_no_lookup_and_no_timer(
    stage: Dialing, uri: bytes, host: str, port: int
) -> None:
    connecting = stage.connect(uri)
    assert stage.attempts() == [(host, port, TIMEOUT_S)]
    assert stage.names.lookups == []
    assert stage.reactor.getDelayedCalls() == []
    stage.refuse(0)
    assert connecting.result.check(ConnectionRefusedError)
    connecting.addErrback(lambda _: None)


def test_the_addresses_of_a_name_are_tried_shortly_after_each_other(stage: Dialing) -> None:
    connecting = stage.connect(b"http://node1:9001/")
    assert (stage.names.lookups, stage.attempts()) == (["node1"], [])
    stage.names.respond(IPv6Address("TCP", "::1", 9001), IPv4Address("TCP", "127.0.0.1", 9001))
    assert stage.attempts() == [("::1", 9001, TIMEOUT_S)]
    stage.refuse(0)
    stage.reactor.advance(NEXT_ADDRESS_AFTER_S)
    assert stage.attempts()[1:] == [("127.0.0.1", 9001, TIMEOUT_S)]
    stage.refuse(1)
    stage.reactor.advance(NEXT_ADDRESS_AFTER_S)
    assert connecting.result.check(ConnectionRefusedError)
    connecting.addErrback(lambda _: None)
    assert stage.reactor.getDelayedCalls() == []
    assert 4 * NEXT_ADDRESS_AFTER_S < 0.3, "two names of stopped nodes must not delay a command much"


def test_a_lookup_has_the_same_timeout_as_a_connection(stage: Dialing) -> None:
    connecting = stage.connect(b"http://silent:9001/")
    stage.reactor.advance(TIMEOUT_S - 0.1)
    assert not connecting.called
    stage.reactor.advance(0.1)
    assert connecting.result.check(ConnectTimeout)
    connecting.addErrback(lambda _: None)
    assert stage.attempts() == []


def test_lookup_and_connection_together_have_one_timeout(stage: Dialing) -> None:
    connecting = stage.connect(b"http://slow:9001/")
    stage.reactor.advance(TIMEOUT_S / 2)
    stage.names.respond(IPv4Address("TCP", "127.0.0.1", 9001))
    stage.reactor.advance(TIMEOUT_S / 2)
    assert connecting.result.check(ConnectTimeout)
    connecting.addErrback(lambda _: None)
    assert [connector.stoppedConnecting for connector in stage.reactor.connectors] == [True]


def test_nothing_is_sent_if_the_process_was_paused_while_it_connected(stage: Dialing) -> None:
    """After a pause, the connection is often there before the timers run. A retried write could then arrive so late that the nodes have
    forgotten its outcome, and apply it again."""
    sender = Sender(stage.reactor, make_agent(stage.reactor, make_pool(stage.reactor)))
    response = Deferred.fromCoroutine(
        sender.fetch("DELETE", "http://127.0.0.1:9001/kv/k", timeout_s=10.0, max_bytes=100)
    )
    stage.reactor.rightNow += 60.0
    connection = StringTransport()
    stage.reactor.tcpClients[0][2].buildProtocol(None).makeConnection(connection)
    assert connection.value() == b""
    assert isinstance(response.result.value, NotSent)
    response.addErrback(lambda _: None)


def test_cancelling_ends_the_lookup(stage: Dialing) -> None:
    connecting = stage.connect(b"http://silent:9001/")
    connecting.cancel()
    assert connecting.result.check(ConnectingCancelledError)
    connecting.addErrback(lambda _: None)
    assert stage.reactor.getDelayedCalls() == []


def test_cancelling_after_the_lookup_ends_all_attempts_and_timers(stage: Dialing) -> None:
    connecting = stage.connect(b"http://silent:9001/")
    stage.names.respond(IPv6Address("TCP", "::1", 9001), IPv4Address("TCP", "127.0.0.1", 9001))
    stage.reactor.advance(NEXT_ADDRESS_AFTER_S)
    connecting.cancel()
    assert connecting.result.check(ConnectingCancelledError)
    connecting.addErrback(lambda _: None)
    assert [connector.stoppedConnecting for connector in stage.reactor.connectors] == [True, True]
    assert stage.reactor.getDelayedCalls() == []


def test_a_name_without_an_address_fails_the_lookup(stage: Dialing) -> None:
    connecting = stage.connect(b"http://nowhere:9001/")
    stage.names.respond()
    assert connecting.result.check(DNSLookupError)
    connecting.addErrback(lambda _: None)
    assert stage.reactor.getDelayedCalls() == []


@pytest.mark.parametrize("host", [b"[fe80::1%lo]", b"[fe80::1%25lo]"])
def test_an_address_keeps_its_zone(stage: Dialing, host: bytes) -> None:
    """A lookup would lose it."""
    stage.connect(b"http://%b:9001/" % host)
    assert stage.attempts() == [("fe80::1%lo", 9001, TIMEOUT_S)]
    assert stage.names.lookups == []


def test_a_container_name_with_an_underscore_is_looked_up(stage: Dialing) -> None:
    stage.connect(b"http://project_node-1:9001/")
    assert stage.names.lookups == ["project_node-1"]
    stage.names.respond(IPv4Address("TCP", "10.0.0.7", 9001))
    assert stage.attempts() == [("10.0.0.7", 9001, TIMEOUT_S)]


def test_a_name_that_no_certificate_can_have_is_rejected_with_https(stage: Dialing) -> None:
    with pytest.raises(ValueError, match="certificates cannot contain the name 'node_1'; use another name with HTTPS"):
        stage.connect(b"https://node_1:9001/")


@pytest.mark.parametrize(("host", "lookups"), [(b"127.0.0.1", 0), (b"[::1]", 0), (b"[fe80::1%lo]", 0), (b"node1", 1)])
def test_the_certificate_must_be_for_the_host_in_the_url(stage: Dialing, host: bytes, lookups: int) -> None:
    stage.context = Mock()
    stage.connect(b"https://%b:9001/" % host).addErrback(lambda _: None)
    assert (len(stage.names.lookups), len(stage.attempts())) == (lookups, 1 - lookups)
    if lookups:
        stage.names.respond(IPv4Address("TCP", "127.0.0.1", 9001))
        stage.reactor.advance(0)
    stage.reactor.tcpClients[0][2].buildProtocol(None)
    name = host.strip(b"[]").partition(b"%")[0].decode()
    stage.context().wrap_bio.assert_called_once_with(ANY, ANY, False, name)


def test_a_client_that_is_cancelled_during_a_lookup_tries_no_other_server(stage: Dialing) -> None:
    agent = Agent.usingEndpointFactory(stage.reactor, HttpEndpoints(stage.reactor, stage.context, TIMEOUT_S))
    client = TwistedClient(["silent:9001", "other:9001"], reactor=stage.reactor, agent=agent)
    outcome = Deferred.fromCoroutine(client.put("k", b"v"))
    outcome.cancel()
    assert outcome.result.check(CancelledError)
    outcome.addErrback(lambda _: None)
    assert stage.names.lookups == ["silent"]


def test_a_lookup_that_times_out_raises_a_connect_error(stage: Dialing) -> None:
    """So a node that forwards a request knows that nothing was sent."""
    agent = make_agent(stage.reactor, make_pool(stage.reactor))
    sent = agent.request(b"PUT", b"http://silent:9001/kv/k")
    stage.reactor.advance(CONNECT_TIMEOUT_S)
    assert sent.result.check(ConnectError)
    sent.addErrback(lambda _: None)


def test_other_schemes_and_invalid_urls_are_rejected(stage: Dialing) -> None:
    with pytest.raises(SchemeNotSupported, match="expected http or https"):
        stage.connect(b"ftp://127.0.0.1:1/")
    with pytest.raises(ValueError, match="ascii"):
        stage.connect(b"http://\xff:1/")


@pytest_twisted.ensureDeferred
async def test_windows_does_not_try_a_closed_port_of_this_machine_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """By default, it does so for two seconds, and a first node could not tell that the others do not run yet."""
    bound: list[Any] = []

    def prepare(descriptor: int) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, socket.dup(descriptor)) as prepared:
            try:
                bound.append(prepared.getsockname())
            except OSError:  # how Windows says that the socket has no address yet
                bound.append(("0.0.0.0", 0))

    monkeypatch.setattr(windows_connect, "_connect_without_retransmission", prepare)
    (port,) = free_ports(1)
    endpoints = HttpEndpoints(WindowsConnectReactor(reactor), None, TIMEOUT_S)
    for host in (b"127.0.0.1", b"localhost"):
        with pytest.raises(ConnectionRefusedError):
            await endpoints.endpointForURI(URI.fromBytes(b"http://%b:%d/" % (host, port))).connect(Factory())
        assert ("0.0.0.0", 0) in bound, "the option must be set before the socket connects"
        bound.clear()
