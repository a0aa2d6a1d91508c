"""Sending the newest snapshot to followers that need entries no longer in the log (paper, section 7)."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define
from twisted.logger import Logger

from minicloud.node.gate import Gate
from minicloud.peer.interface import Network
from minicloud.raft.entries import SnapshotMeta
from minicloud.raft.messages import InstallSnapshot, InstallSnapshotReply
from minicloud.raft.progress import Mode
from minicloud.raft.role import Role
from minicloud.storage.errors import Damaged, DiskFull
from minicloud.storage.snapshots import SnapshotSource
from minicloud.storage.storage import Storage
from minicloud.wire.limits import MAX_CHUNK_BYTES

RESEND_S = 1.0
"""How long to wait for a response before resending a chunk. Also how often to ask whether the follower has installed the snapshot."""

RESPONSE_TIMEOUT_S = 10.0
"""How long to wait for a response before giving up a transfer. Consensus then probes the follower again."""

_log = Logger()


@define(eq=False)
class _OutgoingTransfer:
    source: SnapshotSource
    heard_s: float
    sent_s: float = 0.0
    offset: int = 0
    """Where the next chunk begins. The follower has everything before it."""
    is_due: bool = True

    def chunk(self, term: int) -> InstallSnapshot:
        """Return the next chunk. Raises Damaged.

        Once the follower has the whole snapshot, we resend the last byte to ask whether it has installed the snapshot.
        """
        total = self.source.total_bytes
        offset = min(self.offset, total - 1)
        return InstallSnapshot(term, self.source.meta, offset, self.source.read(offset, MAX_CHUNK_BYTES), total)


class SnapshotSender:
    """The snapshot transfers of this leader, with one chunk in flight for each follower."""

    def __init__(self, gate: Gate, storage: Storage, now: Callable[[], float]) -> None:
        self._raft = gate.raft
        self._tell = gate.tell
        self._storage = storage
        self._now = now
        self._transfers: dict[str, _OutgoingTransfer] = {}

    def start(self, peer: str) -> None:
        """Start sending the newest snapshot to a follower. If the file cannot be opened, consensus retries later."""
        self._drop(peer)
        try:
            source = self._storage.open_snapshot()
        except DiskFull:  # also raised when too many files are open
            source = None
        if source is None:
            self._tell(self._raft.snapshot_failed, peer)
            return
        _log.info("sending the snapshot at index {index} to node {peer}", index=source.meta.index, peer=peer)
        self._transfers[peer] = _OutgoingTransfer(source, self._now())

    def replied(self, peer: str, reply: InstallSnapshotReply) -> None:
        """Record how much of the snapshot the follower has."""
        transfer = self._transfers.get(peer)
        if transfer is None or reply.snapshot_index != transfer.source.meta.index:
            return
        if reply.next_offset == 0 and self._has_newer(transfer):
            self._fail(peer)  # the follower could not use this snapshot, so try the newer one
            return
        transfer.heard_s = self._now()
        total = transfer.source.total_bytes
        # Send the next chunk at once if the follower made progress. If not, wait for RESEND_S, so as not to flood a
        # follower that cannot store chunks.
        transfer.is_due = transfer.offset < reply.next_offset < total
        transfer.offset = min(reply.next_offset, total)

    def still_arriving(self, peer: str) -> None:
        """Record that the follower is still receiving the current chunk. This restarts both timeouts, so the chunk is not resent yet."""
        transfer = self._transfers.get(peer)
        if transfer is not None:
            transfer.heard_s = transfer.sent_s = self._now()

    def tick(self) -> bool:
        """Handle the timeouts RESEND_S and RESPONSE_TIMEOUT_S. Return whether a chunk is due."""
        if not self._transfers:
            return False
        now = self._now()
        for peer, transfer in list(self._transfers.items()):
            if self._is_over(peer):
                self._drop(peer)
            elif now - transfer.heard_s > RESPONSE_TIMEOUT_S:
                self._fail(peer)
            elif now - transfer.sent_s > RESEND_S:
                if transfer.offset == 0 and self._has_newer(transfer):
                    self._fail(peer)
                transfer.is_due = True
        return any(transfer.is_due for transfer in self._transfers.values())

    def _has_newer(self, transfer: _OutgoingTransfer) -> bool:
        newest = self._storage.snapshot
        return newest is not None and newest.index > transfer.source.meta.index

    def link_lost(self, peer: str) -> None:
        """Give up the transfer to that peer."""
        if peer in self._transfers:
            self._fail(peer)

    def flush(self, network: Network) -> None:
        """Send all chunks that are due."""
        for peer in list(self._transfers):
            transfer = self._transfers.get(peer)
            if transfer is None:
                continue  # _fail_all has dropped it earlier in this loop
            if self._is_over(peer):
                self._drop(peer)
            elif transfer.is_due:
                transfer.is_due = False
                transfer.sent_s = self._now()
                self._send_chunk(peer, transfer, network)

    def _send_chunk(self, peer: str, transfer: _OutgoingTransfer, network: Network) -> None:
        try:
            chunk = transfer.chunk(self._raft.current_term)
        except Damaged as error:
            _log.error("{problem}; a new snapshot will replace it", problem=error.problem)
            self._fail_all(transfer.source.meta)
        else:
            network.send(peer, chunk)

    def stop(self) -> None:
        """Give up all transfers."""
        for peer in list(self._transfers):
            self._drop(peer)

    def _is_over(self, peer: str) -> bool:
        if self._raft.role is not Role.LEADER:
            return True
        progress = self._raft.progress.get(peer)
        return progress is None or progress.mode is not Mode.SNAPSHOT

    def _fail_all(self, meta: SnapshotMeta) -> None:
        """Give up all transfers of a snapshot, so that its file can be removed."""
        for peer, transfer in list(self._transfers.items()):
            if transfer.source.meta == meta:
                self._fail(peer)

    def _fail(self, peer: str) -> None:
        self._drop(peer)
        self._tell(self._raft.snapshot_failed, peer)

    def _drop(self, peer: str) -> None:
        transfer = self._transfers.pop(peer, None)
        if transfer is not None:
            transfer.source.close()
