"""Receiving a snapshot from the leader: each chunk is written to disk, and its records are added to a new store."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from minicloud.kv.store import Store
from minicloud.node.gate import Gate
from minicloud.node.slices import SlicedWork
from minicloud.node.snapshots import RestoredStore
from minicloud.raft.entries import SnapshotMeta
from minicloud.raft.messages import InstallSnapshotReply
from minicloud.raft.ready import ReceivedChunk
from minicloud.storage.errors import BadSnapshot, DiskFull
from minicloud.storage.new_snapshots import IncomingSnapshot
from minicloud.storage.storage import Storage

SILENCE_S = 12.0
"""How long an incomplete snapshot is kept without a new chunk. Slightly longer than the sender's RESPONSE_TIMEOUT_S."""

_log = Logger()


@define(eq=False)
class _IncomingTransfer:
    """A snapshot that this node is receiving."""

    sender: str
    incoming: IncomingSnapshot
    heard_s: float = 0.0
    """When the last chunk arrived."""
    restored: RestoredStore = field(factory=RestoredStore)
    store: Store | None = None
    """The new store, once the snapshot is complete."""

    def is_of(self, chunk: ReceivedChunk) -> bool:
        """Return whether the chunk belongs to this transfer. The sender must match, because snapshot files differ between nodes."""
        message = chunk.message
        return (self.sender, self.incoming.meta, self.incoming.total_bytes) == (
            chunk.sender,
            message.snapshot,
            message.total_bytes,
        )


class SnapshotReceiver:
    """Receives snapshots, one at a time."""

    def __init__(
        self,
        reactor: IReactorTime,
        gate: Gate,
        storage: Storage,
        guard: Callable[[Callable[[], None]], None],
        wake: Callable[[], None],
    ) -> None:
        self._reactor = reactor
        self._raft = gate.raft
        self._tell = gate.tell
        self._storage = storage
        self._guard = guard
        self._wake = wake
        self._transfer: _IncomingTransfer | None = None
        self._announcement: IDelayedCall | None = None

    def take(self, chunk: ReceivedChunk) -> InstallSnapshotReply:
        """Store a chunk and return the response."""
        message = chunk.message
        try:
            next_offset = self._store(chunk)
        except (BadSnapshot, DiskFull, ValueError) as error:
            _log.warn("gave up receiving a snapshot from node {sender}: {error}", sender=chunk.sender, error=error)
            self.stop()
            next_offset = 0
        return InstallSnapshotReply(self._raft.current_term, message.snapshot.index, next_offset)

    def _store(self, chunk: ReceivedChunk) -> int:
        message, transfer = chunk.message, self._transfer
        if transfer is None or not transfer.is_of(chunk):
            if transfer is not None and transfer.store is not None:
                # Ignore the chunk: another snapshot is complete and must be installed first. The sender will retry.
                return message.offset
            self.stop()
            incoming = self._storage.receive_snapshot(message.snapshot, message.total_bytes)
            transfer = self._transfer = _IncomingTransfer(chunk.sender, incoming)
        transfer.heard_s = self._reactor.seconds()
        incoming = transfer.incoming
        for payload in incoming.write_chunk(message.offset, message.data):
            transfer.restored.add(payload)
        if incoming.is_complete and transfer.store is None:
            transfer.store = transfer.restored.finish(incoming.meta.index)
            # Tell consensus about the complete snapshot in the next reactor turn: it accepts no input during a Ready.
            self._announcement = self._reactor.callLater(0, self._guard, self._announce)
        return incoming.received_bytes

    def _announce(self) -> None:
        assert self._transfer is not None, "stop() should have cancelled this call"
        if not self._tell(self._raft.snapshot_received, self._transfer.incoming.meta):
            self.stop()
        self._wake()

    def install(self, meta: SnapshotMeta) -> Store | None:
        """Replace the log on disk with the received snapshot. The snapshot is durable on return.

        Returns the new store, or None if this node already has that snapshot or a newer one.
        """
        transfer = self._transfer
        assert transfer is not None and transfer.incoming.meta == meta, "this snapshot was not received"
        is_installed = self._storage.install_snapshot(transfer.incoming)
        self._transfer = None
        _log.info("installed a snapshot from node {sender} at index {index}", sender=transfer.sender, index=meta.index)
        return transfer.store if is_installed else None

    @property
    def is_abandoned(self) -> bool:
        """Whether the sender of an incomplete snapshot has stopped sending."""
        transfer = self._transfer
        return (
            transfer is not None and transfer.store is None and self._reactor.seconds() - transfer.heard_s > SILENCE_S
        )

    def review(self, applied_index: int) -> None:
        """Give up the transfer if this node no longer needs the snapshot, or if the sender has stopped sending."""
        transfer = self._transfer
        if transfer is None:
            return
        if transfer.incoming.meta.index <= applied_index:
            _log.info("stopped receiving a snapshot from node {sender}: it is no longer needed", sender=transfer.sender)
            self.stop()
        elif self.is_abandoned:
            _log.warn("gave up receiving a snapshot from node {sender}: it has stopped sending", sender=transfer.sender)
            self.stop()

    def stop(self) -> None:
        """Give up the transfer under way."""
        if self._announcement is not None and self._announcement.active():
            self._announcement.cancel()
        transfer, self._transfer = self._transfer, None
        if transfer is not None:
            transfer.incoming.abort()
            SlicedWork(self._reactor, transfer.restored.free_in_steps(), self._guard)
