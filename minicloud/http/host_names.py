"""Looks up host names without delaying process exit."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from threading import Thread
from typing import Any

from twisted.internet._resolver import GAIResolver
from twisted.internet.interfaces import IAddress, IHostnameResolver, IHostResolution, IResolutionReceiver
from twisted.python.threadpool import ThreadPool
from zope.interface import implementer

_MAX_LOOKUPS = 10
"""Limit on concurrent lookups, the same as Twisted's default."""

_MAX_WAITING = 1000
"""How many callers may wait for one lookup. A node or ``cloudctl bench`` opens fewer connections than this at once. Beyond the
limit, the oldest caller is dropped: it has probably timed out already."""


def look_up_in_daemon_threads(reactor: Any) -> ThreadPool:
    """Make ``reactor`` look up host names in daemon threads, and return their pool.

    ``getaddrinfo`` cannot be interrupted and may hang, for example on the name of a stopped container. Twisted joins
    its own threads at shutdown, so a blocked lookup would delay the exit. Daemon threads are never joined.
    """
    pool = ThreadPool(minthreads=0, maxthreads=_MAX_LOOKUPS, name="host names")
    # vars() bypasses the type check: ``threadFactory`` is typed as a class, but any callable works.
    vars(pool)["threadFactory"] = partial(Thread, daemon=True)
    pool.start()
    reactor.installNameResolver(SharedLookups(GAIResolver(reactor, lambda: pool)))
    return pool


@implementer(IHostnameResolver)
class SharedLookups:
    """Runs at most one lookup for each name, and gives its result to all callers.

    A node retries an unreachable peer every few seconds. If DNS hangs, each attempt would otherwise block another thread, until
    none is left for other names.
    """

    def __init__(self, resolver: IHostnameResolver) -> None:
        """Use ``resolver`` for the lookups."""
        self._resolver = resolver
        self._under_way: dict[object, _Lookup] = {}

    def resolveHostName(
        self,
        resolutionReceiver: IResolutionReceiver,
        hostName: str,
        portNumber: int = 0,
        addressTypes: Sequence[type[IAddress]] | None = None,
        transportSemantics: str = "TCP",
    ) -> IHostResolution:
        """See IHostnameResolver."""
        key = hostName, portNumber, addressTypes and tuple(addressTypes), transportSemantics
        lookup = self._under_way.get(key)
        if lookup is None:
            lookup = self._under_way[key] = _Lookup(partial(self._under_way.pop, key))
            lookup.resolution = self._resolver.resolveHostName(
                lookup, hostName, portNumber, addressTypes, transportSemantics
            )
        resolutionReceiver.resolutionBegan(lookup.resolution)
        lookup.receivers.append(resolutionReceiver)
        return lookup.resolution


@implementer(IResolutionReceiver)
class _Lookup:
    """One lookup and its receivers. It never completes in the reactor turn in which it began."""

    resolution: IHostResolution

    def __init__(self, forget: Callable[[], object]) -> None:
        self.receivers: deque[IResolutionReceiver] = deque(maxlen=_MAX_WAITING)
        self._addresses: list[IAddress] = []
        self._forget = forget

    def resolutionBegan(self, resolutionInProgress: IHostResolution) -> None:
        """Do nothing: ``resolveHostName`` notifies each receiver."""

    def addressResolved(self, address: IAddress) -> None:
        """Collect an address."""
        self._addresses.append(address)

    def resolutionComplete(self) -> None:
        """Give all addresses to each receiver."""
        self._forget()
        for receiver in self.receivers:
            for address in self._addresses:
                receiver.addressResolved(address)
            receiver.resolutionComplete()
