"""Connects over TLS, and sends a request only after the handshake.

Twisted's own ``wrapClientTLS`` returns a connection before the handshake. A failed handshake then looks like any lost connection,
so the caller cannot tell whether the request was sent.
"""

from __future__ import annotations

from typing import Any, Final, NoReturn, cast

from attrs import frozen
from OpenSSL import SSL
from service_identity import VerificationError
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectingCancelledError
from twisted.internet.interfaces import IAddress, IHandshakeListener, IProtocol, IProtocolFactory, IStreamClientEndpoint
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from zope.interface import implementer

from minicloud.http.sending.failures import HandshakeFailed
from minicloud.text import one_line

HANDSHAKE_TIMEOUT_S: Final = 5.0
"""Timeout for the TLS handshake, in seconds. It allows for a few round trips and a disk stall on the server. It is half the
usual request timeout, which leaves time to try another server."""


@implementer(IStreamClientEndpoint)
@frozen
class TlsEndpoint:
    """Connects over TLS.

    Fails with the errors of ``plain``, with HandshakeFailed, or with ConnectingCancelledError if cancelled.
    """

    reactor: Any
    """Provides the time."""
    plain: IStreamClientEndpoint
    """Makes the TCP connection."""
    connection_creator: Any
    """An ``IOpenSSLClientConnectionCreator``. It decides which servers are trusted."""

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect and complete the handshake."""
        factory = TLSMemoryBIOFactory(
            self.connection_creator, True, _DelayedProtocols(protocolFactory), clock=self.reactor
        )
        connected: Deferred[Any] = self.plain.connect(cast(IProtocolFactory, factory))
        return connected.addCallback(self._wait_for_handshake)

    def _wait_for_handshake(self, tls: Any) -> Deferred[IProtocol]:
        completed: Deferred[IProtocol] = tls.wrappedProtocol.completed
        return completed.addTimeout(HANDSHAKE_TIMEOUT_S, self.reactor, _too_slow)


class _DelayedProtocols(Factory):
    """Wraps each connection's protocol in a ``_DelayedProtocol``."""

    noisy = False

    def __init__(self, factory: IProtocolFactory) -> None:
        self._factory = factory

    def buildProtocol(self, addr: IAddress | None) -> Any:
        """Return the wrapped protocol. The HTTP client's factory never returns None."""
        return _DelayedProtocol(cast(IProtocol, self._factory.buildProtocol(cast(IAddress, addr))))


@implementer(IHandshakeListener)
class _DelayedProtocol(Protocol):
    """Wraps a protocol, and connects it only after the TLS handshake."""

    def __init__(self, protocol: IProtocol) -> None:
        self._protocol = protocol
        self.completed: Deferred[IProtocol] = Deferred(self._cancelled)
        self._is_done = False

    def handshakeCompleted(self) -> None:
        """Give the connection to the protocol."""
        self._is_done = True
        self._protocol.makeConnection(cast(Any, self.transport))
        self.completed.callback(self._protocol)

    def dataReceived(self, data: bytes) -> None:
        """Forward the data."""
        self._protocol.dataReceived(data)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Notify the protocol, or report a failed handshake."""
        if self._is_done:
            self._protocol.connectionLost(reason)
        elif not self.completed.called:
            self.completed.errback(HandshakeFailed(why_it_failed(reason.value)))

    def _cancelled(self, completed: Deferred[IProtocol]) -> None:
        transport: Any = self.transport
        completed.errback(ConnectingCancelledError(transport.getPeer()))
        transport.abortConnection()


def _too_slow(_outcome: object, timeout_s: float) -> NoReturn:
    raise HandshakeFailed(_no_tls(f"nothing within {timeout_s:g} s"))


def why_it_failed(error: BaseException | None) -> str:
    """Return in a few words why a handshake failed."""
    if isinstance(error, VerificationError):
        return "its TLS certificate is not valid for this host name (use a name from the certificate, or replace it)"
    words = _message(error)
    if "certificate verify failed" in words:
        return (
            "its TLS certificate is not trusted "
            "(to trust your own authority, set SSL_CERT_FILE for cloudctl, or tls.ca in a node's config)"
        )
    if " alert " in words:
        return f"it refused the TLS handshake ({words})"
    return _no_tls(words)


def _no_tls(words: str) -> str:
    return f"the server does not seem to use TLS ({words}); check the port, or use http://"


def _message(error: BaseException | None) -> str:
    """Return the message of an error. For OpenSSL's verbose errors, return only the reason string."""
    if isinstance(error, SSL.Error) and error.args and isinstance(error.args[0], list) and error.args[0]:
        return str(error.args[0][-1][-1])
    return one_line(error).rstrip(".")
