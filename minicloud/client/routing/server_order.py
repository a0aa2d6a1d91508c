"""Which server comes first? Reads and writes each have their own order.

The first server is usually the nearest. Reads stay with it until it fails them, wherever the writes
go. So a leader that hangs costs a stale read nothing.
"""

from __future__ import annotations

from math import inf

from attrs import define, field, frozen

from minicloud.client.requests import ClientRequest

UNREACHABLE_S = 10.0
"""How long the client avoids a member that it could not reach, in seconds. Meanwhile, it asks for forwarding instead of following a
redirect to that member. This saves a connection timeout on every write. Kept short, so that a restarted member is soon used again."""

FIRST_BACKOFF_S = 10.0
"""How long a leader is left alone after its first failed trial, in seconds. That doubles each time, because a trial can delay a write."""

LONGEST_BACKOFF_S = 600.0


@define
class ServerOrder:
    """What a client has learned about its servers."""

    configured: tuple[str, ...]
    """The configured servers, in the order for reads."""
    leader: str | None = None
    """Where a redirect or a shortcut has led. It may be a member that is not configured."""
    _took_write: str | None = None
    """The configured server that has responded to the last write."""
    _unreachable_until: dict[str, float] = field(factory=dict)
    """Has only the last member that could not be reached. Configured servers are never avoided."""

    def for_request(self, request: ClientRequest) -> tuple[str, ...]:
        """Return the servers in the order in which to try them."""
        if request.avoids:
            return (*(server for server in self.configured if server not in request.avoids), *request.avoids)
        if not request.writes:
            return self.configured
        return _with_first(self.leader, _with_first(self._took_write, self.configured))

    def prefer(self, server: str, request: ClientRequest) -> None:
        """Try a server that has responded first for the next request of that kind."""
        if server not in self.configured:
            return
        if not request.writes:
            self.configured = _with_first(server, self.configured)
        elif server != self.leader:
            self._took_write = server

    def demote(self, server: str) -> None:
        """Move a silent server to the end of both orders."""
        if server == self.leader:
            self.leader = None
        if server == self._took_write:
            self._took_write = None
        if server in self.configured:
            self.configured = (*_without(self.configured, server), server)

    def has_others(self, server: str) -> bool:
        """Return whether there is a server besides this one."""
        return len(self.configured) > 1 or server not in self.configured

    def note_unreachable(self, server: str, now: float) -> None:
        """Avoid a member that has taken no connection."""
        if server not in self.configured:
            self._unreachable_until = {server: now + UNREACHABLE_S}

    def avoids(self, server: str, now: float) -> bool:
        """Return whether a member was unreachable lately."""
        return now < self._unreachable_until.get(server, -inf)


def _with_first(first: str | None, servers: tuple[str, ...]) -> tuple[str, ...]:
    return servers if first is None or first == servers[0] else (first, *_without(servers, first))


def _without(servers: tuple[str, ...], excluded: str) -> tuple[str, ...]:
    return tuple(server for server in servers if server != excluded)


@frozen
class _Backoff:
    seconds: float
    until: float


_NO_BACKOFF = _Backoff(FIRST_BACKOFF_S / 2, -inf)


@define
class Shortcuts:
    """Lets writes skip a follower that forwards them, which costs the cluster several times as much.

    Perhaps only the follower can reach the leader, so a shortcut is on trial until it has worked.
    """

    on_trial: str | None = None
    """The server that a follower has named, and that has got no write since."""
    _backoffs: dict[str, _Backoff] = field(factory=dict)
    """By server."""

    def suggest(self, leader: str, now: float) -> None:
        """Put a leader on trial, unless it has failed lately."""
        if now >= self._backoffs.get(leader, _NO_BACKOFF).until:
            self.on_trial = leader

    def passed(self, leader: str) -> None:
        """Record that the leader has responded."""
        self.on_trial = None
        self._backoffs.pop(leader, None)

    def failed(self, leader: str, now: float) -> None:
        """Record that it has not. Several writes that fail together count once."""
        if self.on_trial == leader:
            self.on_trial = None
            seconds = min(2 * self._backoffs.get(leader, _NO_BACKOFF).seconds, LONGEST_BACKOFF_S)
            self._backoffs[leader] = _Backoff(seconds, now + seconds)
