"""Connections with TLS. If the handshake fails, nothing of a request was sent."""

from pathlib import Path
from ssl import SSLError
from typing import Any

import pytest
from attrs import define, field
from twisted.internet import ssl
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectingCancelledError, ConnectionDone, ConnectionRefusedError
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import MemoryReactorClock
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from twisted.test import iosim
from twisted.web.client import URI

from minicloud.common.limits import CONNECT_TIMEOUT_S
from minicloud.common.tls.contexts import client_context
from minicloud.common.tls.errors import UntrustedCertificate
from minicloud.http.outgoing.connecting import HttpEndpoints
from minicloud.http.outgoing.failures import never_sent, reason_of, was_cancelled
from minicloud.http.outgoing.sender import NotSent
from minicloud.http.outgoing.tls_endpoint import HANDSHAKE_TIMEOUT_S, HandshakeFailed, why_it_failed
from tests.support.certificates import Authority

pytestmark = pytest.mark.filterwarnings("ignore:Passing pyOpenSSL:DeprecationWarning")


class RecordingProtocol(Protocol):
    def __init__(self) -> None:
        self.events: list[str] = []

    def connectionMade(self) -> None:
        self.events.append("made")

    def dataReceived(self, data: bytes) -> None:
        self.events.append(data.decode("latin-1"))

    def connectionLost(self, reason: Any = None) -> None:
        self.events.append("lost")


@define
class TlsDialing:
    """A client that connects with TLS to a server, on a simulated clock."""

    authority: Authority
    reactor: MemoryReactorClock = field(factory=MemoryReactorClock)
    protocol: RecordingProtocol = field(factory=RecordingProtocol)
    server: RecordingProtocol = field(factory=RecordingProtocol)
    connected: list[Any] = field(factory=list)
    failures: list[Failure] = field(factory=list)
    pump: Any = None

    def connect(self) -> Deferred[Any]:
        endpoints = HttpEndpoints(self.reactor, client_context, CONNECT_TIMEOUT_S)
        endpoint = endpoints.endpointForURI(URI.fromBytes(b"https://127.0.0.1:9001/"))
        return endpoint.connect(factory_for(self.protocol)).addCallbacks(self.connected.append, self.failures.append)

    def accept(self, context: Any = None) -> None:
        """Accept the connection. Without a context, the server does not use TLS."""
        client = self.reactor.tcpClients[0][2].buildProtocol(None)
        server: Any = self.server
        if context is not None:
            factory = TLSMemoryBIOFactory(context, False, factory_for(self.server), clock=self.reactor)
            server = factory.buildProtocol(None)
        self.pump = iosim.connect(
            server, iosim.FakeTransport(server, True), client, iosim.FakeTransport(client, False), greet=False
        )

    def context(self) -> Any:
        pem = b"".join(file.read_bytes() for file in self.authority.issue("server"))
        return ssl.PrivateCertificate.loadPEM(pem).options()

    def is_closed(self) -> bool:
        self.pump.flush()
        closed: bool = self.pump.clientIO.disconnected
        return closed

    def failure(self) -> Any:
        (failure,) = self.failures
        return failure.value


def factory_for(protocol: Protocol) -> Factory:
    return Factory.forProtocol(lambda: protocol)


@pytest.fixture
def stage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> TlsDialing:
    authority = Authority(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    return TlsDialing(authority)


def test_the_connection_can_be_used_after_the_handshake(stage: TlsDialing) -> None:
    stage.connect()
    stage.accept(stage.context())
    assert (stage.connected, stage.protocol.events) == ([], [])
    stage.pump.flush()
    assert (stage.connected, stage.protocol.events) == ([stage.protocol], ["made"])
    assert stage.reactor.getDelayedCalls() == []
    stage.protocol.transport.write(b"a request")
    stage.server.transport.write(b"a response")
    stage.reactor.advance(0)  # Small writes are sent together.
    stage.pump.flush()
    assert (stage.server.events[-1], stage.protocol.events[-1]) == ("a request", "a response")
    stage.server.transport.loseConnection()
    stage.pump.flush()
    assert stage.protocol.events[-1] == "lost"


def test_a_connection_closes_without_waiting_for_the_server(stage: TlsDialing) -> None:
    """A watch pauses its connection between reads, so it would not see the server's answer."""
    stage.connect()
    stage.accept(stage.context())
    stage.pump.flush()
    stage.protocol.transport.loseConnection()
    assert stage.pump.clientIO.disconnecting


def test_a_handshake_has_a_timeout(stage: TlsDialing) -> None:
    stage.connect()
    stage.accept()
    stage.pump.flush()
    assert stage.server.events[1:], "the client has begun the handshake"
    stage.reactor.advance(HANDSHAKE_TIMEOUT_S - 0.1)
    assert not stage.failures
    stage.reactor.advance(0.1)
    assert never_sent(stage.failure())
    assert reason_of(stage.failure(), CONNECT_TIMEOUT_S) == (
        "no TLS handshake within 5 s: the server is paused, overloaded, or without TLS"
    )
    assert stage.is_closed()
    assert stage.protocol.events == []


@pytest.mark.parametrize("speaks_tls", [True, False])
def test_cancelling_closes_the_connection(stage: TlsDialing, speaks_tls: bool) -> None:
    connecting = stage.connect()
    stage.accept(stage.context() if speaks_tls else None)
    stage.pump.pump()
    connecting.cancel()
    assert stage.failures[0].check(ConnectingCancelledError)
    assert was_cancelled(stage.failure())
    assert never_sent(stage.failure())
    assert stage.is_closed()
    assert stage.reactor.getDelayedCalls() == []
    assert stage.protocol.events == []


def test_a_refused_connection_has_the_same_reason_as_without_tls(stage: TlsDialing) -> None:
    stage.connect()
    factory = stage.reactor.tcpClients[0][2]
    factory.clientConnectionFailed(stage.reactor.connectors[0], Failure(ConnectionRefusedError()))
    assert reason_of(stage.failure(), CONNECT_TIMEOUT_S) == "connection refused"
    assert stage.reactor.getDelayedCalls() == []


ALERT = b"\x15\x03\x03\x00\x02\x02\x28"
"""Fatal, handshake_failure (RFC 8446, section 6)."""


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        (
            b"HTTP/1.1 400 Bad Request\r\n\r\n",
            "the server does not seem to use TLS (wrong version number); check the port, or use http://",
        ),
        (b"", "the server does not seem to use TLS (Connection to the other side was lost"),
        (ALERT, "it refused the TLS handshake ("),
    ],
)
def test_a_failed_handshake_proves_that_nothing_was_sent(stage: TlsDialing, response: bytes, reason: str) -> None:
    stage.connect()
    stage.accept()
    stage.pump.flush()
    stage.server.transport.write(response)
    stage.server.transport.loseConnection()
    stage.pump.flush()
    assert isinstance(stage.failure(), HandshakeFailed)
    assert never_sent(stage.failure())
    assert reason_of(stage.failure(), CONNECT_TIMEOUT_S).startswith(reason)
    assert stage.is_closed()
    assert stage.reactor.getDelayedCalls() == []
    assert stage.protocol.events == []


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (UntrustedCertificate(20), "its TLS certificate is not trusted"),
        (UntrustedCertificate(10, [b"malformed"]), "its TLS certificate is not trusted"),
        (SSLError(1, "[SSL] unknown error (_ssl.c:992)"), "the server does not seem to use TLS (unknown error)"),
        (SSLError(1, ""), "the server does not seem to use TLS (SSLError)"),
        (OSError(104, "ECONNRESET"), "the server does not seem to use TLS ([Errno 104] ECONNRESET)"),
        (ConnectionDone(), "the server does not seem to use TLS (Connection was closed cleanly)"),
    ],
)
def test_the_reason_of_a_failed_handshake_is_described(error: Exception, reason: str) -> None:
    failed = NotSent("")
    failed.__cause__ = why_it_failed(error)
    assert str(failed.__cause__).startswith(reason)
    assert failed.tls == ("certificate" if "certificate" in reason else "handshake")
