"""Which address of a name is next?

One server may stand for several nodes: a name with several addresses, or a load balancer. A lookup
runs in the background, so a call can give up on it, and a later attempt still gets its result.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from urllib.parse import urlsplit

from attrs import define, field

from minicloud.client.errors import FailedAttempt
from minicloud.client.transports.interface import Signal, Transport
from minicloud.common.addresses import ip_version

REFRESH_S = 0.1
"""How long a request waits for the lookup of a name whose earlier addresses are known, in seconds. A name server that works responds
sooner. One that does not must not cost a holder its lock."""


@define
class _Host:
    """What is known about the host of a server."""

    addresses: tuple[str, ...] = ()
    """The one to use comes first."""
    error: OSError | None = None
    asked_at: float = 0.0
    asking_process: int | None = None
    """Id of the process with a lookup in progress. A forked child does not get the results of its parent."""
    answered: Signal = field(factory=Signal)

    def take(self, found: list[str] | OSError) -> None:
        """End a lookup. Addresses that have failed stay at the end."""
        if not isinstance(found, OSError):
            in_use = [address for address in self.addresses[:1] if address in found]
            new = [address for address in dict.fromkeys(found) if address not in self.addresses]
            others = [address for address in self.addresses[1:] if address in found]
            self.addresses = (*in_use, *new, *others)
        else:
            self.error = found
            if found.errno != socket.EAI_AGAIN:  # Otherwise, only the name server is down.
                self.addresses = ()
        self.asking_process = None
        self.answered.notify()


class Addresses:
    """The addresses of servers, by base URL."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._resolver = transport.resolver
        self._hosts: dict[str, _Host] = {}
        self.connected_until: dict[str, float] = {}
        """By server that has responded: until when its connection would be used again. Until then, its name is not looked up."""

    def is_pending(self, server: str) -> bool:
        """Return whether a lookup is in progress."""
        return server in self._hosts and self._hosts[server].asking_process is not None

    def of(self, server: str) -> tuple[str, ...]:
        """Return the addresses of a server, the one to use first; none unless it has a name."""
        return self._hosts[server].addresses if server in self._hosts else ()

    def leave(self, server: str, tried: Sequence[str]) -> None:
        """Go on with a new connection, and the next address. ``tried``: their order at the failure."""
        self.connected_until.pop(server, None)
        self._transport.drop_connections(server)
        if tried and (host := self._hosts.get(server)):
            host.addresses = tuple(sorted(host.addresses, key=lambda each: each == tried[0]))  # False sorts first.

    async def look_up(self, server: str, wait_s: float) -> FailedAttempt | None:
        """Look the server's name up again. Return a FailedAttempt if it has no address after ``wait_s``."""
        name = urlsplit(server).hostname or ""
        if self._resolver is None or ip_version(name):
            return None
        host = self._hosts.setdefault(server, _Host())
        if host.asking_process != os.getpid():
            host.asking_process = os.getpid()
            host.asked_at = self._transport.now()
            self._resolver(name, host.take)
        if host.addresses:
            wait_s = min(wait_s, host.asked_at + REFRESH_S - self._transport.now())
        has_answer = await self._transport.wait(host.answered, lambda: host.asking_process is None, wait_s)
        if host.addresses:
            return None
        if not has_answer:
            reason = f"no connection: the lookup of its name takes more than {wait_s:.3g} s"
            return FailedAttempt(server, reason, reached=False, needs_lookup=True)
        is_unknown = isinstance(host.error, socket.gaierror) and host.error.errno != socket.EAI_AGAIN
        return FailedAttempt(server, "no such host" if is_unknown else f"no connection: {host.error}", reached=False)
