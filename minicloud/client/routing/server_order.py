"""The order in which a client tries its servers. Reads and writes each have their own.

The first server is usually the nearest. Reads stay with it until it fails them, wherever the writes
go. So a leader that hangs costs a stale read nothing.
"""

from __future__ import annotations

from attrs import define

from minicloud.client.requests import ClientRequest


@define
class ServerOrder:
    """Threads may share this without a lock, because each field is replaced as a whole."""

    configured: tuple[str, ...]
    """The configured servers, in the order for reads."""
    leader: str | None = None
    """Where a redirect or a shortcut has led. It may be a member that is not configured."""
    _took_write: str | None = None
    """The configured server that has responded to the last write."""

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


def _with_first(first: str | None, servers: tuple[str, ...]) -> tuple[str, ...]:
    return servers if first is None or first == servers[0] else (first, *_without(servers, first))


def _without(servers: tuple[str, ...], excluded: str) -> tuple[str, ...]:
    return tuple(server for server in servers if server != excluded)
