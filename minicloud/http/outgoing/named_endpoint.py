"""Connects to a host name, by trying each of its addresses."""

from __future__ import annotations

from typing import Any, Final, NoReturn

from attrs import frozen
from twisted.internet.address import HostnameAddress
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import HostnameEndpoint
from twisted.internet.error import ConnectingCancelledError
from twisted.internet.error import TimeoutError as ConnectTimeout
from twisted.internet.interfaces import (
    IProtocol,
    IProtocolFactory,
    IReactorPluggableNameResolver,
    IStreamClientEndpoint,
)
from zope.interface import implementer

# Delay before trying a host's next address, in seconds. Twisted waits this long even if the
# previous address refused at once. Its default of 0.3 s would make ``cloudctl`` noticeably slow.
# RFC 8305 (section 5) requires at least 10 ms.
NEXT_ADDRESS_AFTER_S: Final = 0.05


@implementer(IStreamClientEndpoint)
@frozen
class NamedHostEndpoint:
    """Connects to a host name, with one timeout for the lookup and the connection.

    Twisted's own timeout starts after the lookup. If cancelled during the lookup, this endpoint
    fails with ConnectingCancelledError. Twisted would report an unknown host.
    """

    reactor: Any
    host: str
    port: int
    timeout_s: float

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Look the name up and connect to the first of its addresses that accepts."""

        def cancelled(connected: Deferred[IProtocol]) -> None:
            connected.errback(ConnectingCancelledError(HostnameAddress(self.host.encode("ascii"), self.port)))
            connecting.cancel()

        def settle(outcome: Any) -> None:
            if not connected.called:
                connected.callback(outcome)

        addresses = host_endpoint(self.reactor, self.host, self.port, self.timeout_s)
        connected: Deferred[IProtocol] = Deferred(cancelled)
        connecting = addresses.connect(protocolFactory)
        connecting.addBoth(settle)
        return connected.addTimeout(self.timeout_s, self.reactor, _too_slow)


@implementer(IReactorPluggableNameResolver)
class _FixedNameReactor:
    """A reactor that always looks up the same name.

    Container host names may contain ``_``, which Twisted's HostnameEndpoint rejects. So
    ``host_endpoint`` gives Twisted a name with ``-`` instead of ``_``, and this class ignores that
    name and looks up the real one.
    """

    def __init__(self, reactor: Any, host: str) -> None:
        self._reactor = reactor
        self._host = host
        self.nameResolver = self

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reactor, name)

    def resolveHostName(self, receiver: Any, hostName: str, *arguments: Any, **named: Any) -> Any:
        return self._reactor.nameResolver.resolveHostName(receiver, self._host, *arguments, **named)


def host_endpoint(reactor: Any, host: str, port: int, timeout_s: float) -> HostnameEndpoint:
    """Return the endpoint for a host name that ``minicloud.common.addresses`` has validated."""
    return HostnameEndpoint(
        _FixedNameReactor(reactor, host),
        host.replace("_", "-"),
        port,
        timeout=timeout_s,
        attemptDelay=NEXT_ADDRESS_AFTER_S,
    )


def _too_slow(_outcome: object, _timeout_s: float) -> NoReturn:
    """``never_sent`` recognizes ConnectTimeout, but not Deferred's own timeout error."""
    raise ConnectTimeout
