"""Lets a running client follow the file ``servers`` of its client folder.

The folder is read when a server fails. It may be halfway through a rewrite for another cluster,
whose settings the program must never get. So a new list is taken only under these conditions:

- A second read of all three files, SETTLE_S later, has the same result.
- The list does not lead from HTTPS to HTTP.
- If the list shares no server with the current one, the token and the CA are unchanged, and one of
  the new servers has a certificate from the CA that the client already trusts.

The second read and the handshakes run in the background, so they delay no call that another server
can serve.
"""

from __future__ import annotations

import logging
from contextlib import ExitStack, suppress
from math import inf

from attrs import define, field

from minicloud.client.credential_files import CredentialFiles, FolderContents
from minicloud.client.errors import ClientClosed, FailedAttempt
from minicloud.client.requests import ClientRequest
from minicloud.client.routing.addresses import Addresses
from minicloud.client.routing.server_order import ServerOrder
from minicloud.client.routing.timeouts import READ_TIMEOUT_S
from minicloud.client.routing.tokens import TokenPolicy
from minicloud.client.transports.interface import Signal, Transport
from minicloud.client_config.connection import is_https

# The least time between two reads of the folder. It is long enough to copy three files, and short
# enough for a lock with a ttl of 10 s to be renewed at a new server.
SETTLE_S = 2.0

HANDSHAKES_S = 3 * READ_TIMEOUT_S  # New servers get the time for a lookup and two addresses to prove themselves.

_PROBE = ClientRequest("GET", "/health")

_log = logging.getLogger("minicloud")


@define
class FolderServers:
    """Replaces the configured servers with those that the client folder lists now."""

    _transport: Transport
    _order: ServerOrder
    _addresses: Addresses
    _tokens: TokenPolicy
    files: CredentialFiles | None = None  # None if the servers were given explicitly. They then never change.
    _next_read_at: float = -inf
    # When the check of a new list ends at the latest. A flag would stay set for ever in a forked
    # child, which does not inherit the thread that clears it.
    _checking_until: float = -inf
    _checked: Signal = field(factory=Signal)
    _failed: set[str] = field(factory=set)  # The servers that have failed during that check.
    _last_warning: str = ""

    def note_failure(self, server: str) -> None:
        """Read the folder, unless it was read recently. If its list is new, begin to check it."""
        if self.files is None or self._transport.is_closed:
            return
        self._failed.add(server)
        now = self._transport.now()
        if now < max(self._next_read_at, self._checking_until):
            return
        self._next_read_at = now + SETTLE_S
        self._failed = {server}
        found = self.files.read_folder()
        if found is None or set(found.servers) == set(self._order.configured):
            return
        if objection := self._objection(self.files, found):
            self._warn(self.files, objection)
            return
        self._checking_until = now + SETTLE_S + HANDSHAKES_S
        self._transport.start(self._check(self.files, found))

    async def wait_for_check(self, deadline: float) -> None:
        """If a new list is being checked, wait for the result, unless it would come too late."""
        wait_s = min(deadline, self._checking_until) - self._transport.now()
        if wait_s > 0 and deadline > self._next_read_at:
            await self._transport.wait(self._checked, lambda: self._checking_until == -inf, wait_s)

    def _objection(self, files: CredentialFiles, found: FolderContents) -> str:
        """Return why the files rule out the new list, or an empty string."""
        current = self._order.configured
        added = [server for server in found.servers if server not in current]
        keeps_https = all(map(is_https, added)) and any(map(is_https, found.servers))
        uses_https = any(map(is_https, current))
        if uses_https and not keeps_https:
            return "they use plain HTTP"
        if self._shares_a_server(found):
            return ""
        if not uses_https:
            return "all of them are new, and without TLS they cannot prove that they are the same cluster"
        if not found.credentials <= files.connection.known_credentials:
            return "all of them are new, and the token or the CA has changed, too"
        return ""

    def _shares_a_server(self, found: FolderContents) -> bool:
        return any(server in self._order.configured for server in found.servers)

    async def _check(self, files: CredentialFiles, found: FolderContents) -> None:
        try:
            await self._transport.pause(SETTLE_S)
            if self._transport.is_closed or files.read_folder() != found:
                return
            if self._shares_a_server(found):
                self._take(files, found, first=set(found.servers) - self._failed)
            elif proven := await self._proven_among(found.servers):
                self._take(files, found, first=proven)
            elif not self._transport.is_closed:
                self._warn(files, "all of them are new, and so far none responds with a certificate from the known CA")
        finally:
            self._next_read_at = self._transport.now() + SETTLE_S
            self._checking_until = -inf
            self._checked.notify()

    async def _proven_among(self, servers: tuple[str, ...]) -> set[str]:
        """Try all servers at once, until one completes a handshake. Return those that have."""
        proven: list[str] = []
        failed: list[str] = []
        ended = Signal()

        async def probe(server: str) -> None:
            if await self._completes_handshake(server):
                proven.append(server)
            else:
                failed.append(server)
            ended.notify()

        with ExitStack() as probes:
            for server in servers:
                probes.callback(self._transport.start(probe(server)))
            await self._transport.wait(ended, lambda: bool(proven) or len(failed) == len(servers), HANDSHAKES_S)
        return set(proven)

    async def _completes_handshake(self, server: str) -> bool:
        """Return whether the server responds to a request without a token, with any status.

        This bypasses ``sender``, which would read a new CA if the certificate is refused.
        """
        if await self._addresses.look_up(server, READ_TIMEOUT_S):
            return False
        with suppress(ClientClosed):
            for _ in range(len(self._addresses.of(server)) or 1):
                addresses = self._addresses.of(server)
                outcome = await self._transport.send(server, _PROBE, "", HANDSHAKES_S, READ_TIMEOUT_S, addresses)
                if not isinstance(outcome, FailedAttempt):
                    return True
                self._addresses.demote(server, addresses)
        return False

    def _take(self, files: CredentialFiles, found: FolderContents, *, first: set[str]) -> None:
        former = [server for server in self._order.configured if server not in found.servers]
        self._tokens.trust(found.servers)
        files.take_servers(found.servers)
        self._order.replace(tuple(sorted(found.servers, key=lambda server: server not in first)))
        self._last_warning = ""
        for server in former:
            self._addresses.leave(server, ())

    def _warn(self, files: CredentialFiles, objection: str) -> None:
        if objection != self._last_warning:
            self._last_warning = objection
            _log.warning("The servers in %r are not used: %s.", files.connection.folder.path, objection)
