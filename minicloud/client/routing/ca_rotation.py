"""Notices a change of the cluster's CA while the client's connections stay open.

Certificates are checked only when a connection opens. So a client that keeps its connections would
never read a new CA file. If the cluster later moved, the client would take its own folder for that
of another cluster; see ``folder_servers``.

So a client that is in use looks at the CA file from time to time. Finding a new CA there proves
nothing, because the folder may be halfway through a rewrite for another cluster. The client accepts
the new CA only after a handshake has shown that it has signed the certificate of a current server.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from attrs import define

from minicloud.client.credential_files import CredentialFiles
from minicloud.client.routing.addresses import Addresses
from minicloud.client.transports.interface import Transport
from minicloud.client_config.connection import is_https

LOOK_S = 5.0  # between two reads of the CA file

# Handshakes for the same file keep failing until the operator has replaced the nodes' certificates,
# which may take days.
LONGEST_BACKOFF_S = 600.0


@define
class CaRotation:
    """Calls ``_accept`` with the content of the CA file once its new certificates are proven."""

    _transport: Transport
    _addresses: Addresses
    _accept: Callable[[bytes], object]
    next_look_at: float = inf  # When ``look`` is due. Infinity if the client does not follow a folder.
    _files: CredentialFiles | None = None
    _tried: bytes = b""  # The content of the file at the last handshake.
    _backoff_s: float = LOOK_S
    _next_try_at: float = -inf

    def follow(self, files: CredentialFiles) -> None:
        self._files = files
        self.next_look_at = self._transport.now() + LOOK_S

    def look(self, server: str) -> None:
        """Read the file if that is due. Try a new CA at ``server``, which has just responded."""
        now = self._transport.now()
        if self._files is None or now < self.next_look_at or not is_https(server):
            return
        self.next_look_at = now + LOOK_S
        found = self._files.reread_new_authority()
        if found is None or (found == self._tried and now < self._next_try_at):
            return
        self._backoff_s = min(2 * self._backoff_s, LONGEST_BACKOFF_S) if found == self._tried else LOOK_S
        self._next_try_at = now + self._backoff_s
        self._tried = found
        proof = self._prove(server, found, self._files.unknown_certificates(found))
        try:
            self._transport.start(proof)
        except RuntimeError:  # No thread can be started, for example while Python exits.
            proof.close()

    async def _prove(self, server: str, found: bytes, unknown: bytes) -> None:
        is_proven = await self._transport.is_signed_by(server, unknown, self._addresses.of(server))
        if is_proven and found == self._tried:
            self._accept(found)
