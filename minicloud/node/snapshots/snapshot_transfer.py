"""Transfers snapshots from the leader to followers (paper, section 7).

``SnapshotSender`` sends the newest snapshot to each follower that needs entries which are no longer
in the log.

``SnapshotReceiver`` writes each received chunk to disk, and adds its records to a new store.
"""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from minicloud.kv.store import Store
from minicloud.node.gate import Gate
from minicloud.node.slices import Guard, SlicedWork
from minicloud.node.snapshots.snapshot_payloads import RestoredStore
from minicloud.peer.interface import Network
from minicloud.raft.entries import SnapshotMeta
from minicloud.raft.messages import InstallSnapshot, InstallSnapshotReply
from minicloud.raft.progress import Mode
from minicloud.raft.ready import ReceivedChunk
from minicloud.raft.role import Role
from minicloud.storage.errors import BadSnapshot, Damaged, DiskUnavailable
from minicloud.storage.new_snapshots import IncomingSnapshot
from minicloud.storage.snapshots import SnapshotSource
from minicloud.storage.storage import Storage
from minicloud.wire.limits import MAX_CHUNK_BYTES

# How long to wait for a response before resending a chunk. Also how often to ask whether the
# follower has installed the snapshot.
RESEND_S = 1.0

# How long to wait for a response before giving up a transfer. Consensus then probes the follower
# again.
RESPONSE_TIMEOUT_S = 10.0

# Limit on the unconfirmed chunks for one follower. In base64, they take 8 MiB, which is also the
# limit on the entries in flight to a follower.
MAX_CHUNKS_IN_FLIGHT = 24

# How long an incomplete snapshot is kept without a new chunk. Slightly longer than the sender's
# RESPONSE_TIMEOUT_S.
SILENCE_S = 12.0


_log = Logger(namespace="minicloud.node.snapshot_transfer")  # Users' log filters know this name.


@define(eq=False)
class _OutgoingTransfer:
    source: SnapshotSource
    heard_s: float
    sent_s: float = 0.0
    offset: int = 0  # The follower has everything before this offset.
    sent_offset: int = 0  # Where the next chunk begins.
    # How many chunks may be in flight. The window starts small, and grows by one for each chunk
    # that the follower stores. That way, the leader never has to read many chunks from disk at
    # once.
    window: int = 0
    is_retry_due: bool = True  # Whether to send the chunk at ``offset`` again, even if chunks are in flight.

    @property
    def is_due(self) -> bool:
        end = min(self.source.total_bytes, self.offset + self.window * MAX_CHUNK_BYTES)
        return self.is_retry_due or self.sent_offset < end

    def chunk(self, term: int) -> InstallSnapshot:
        """Raises Damaged."""
        # Once the follower has the whole snapshot, we resend the last byte to ask whether it has
        # installed the snapshot.
        total = self.source.total_bytes
        if self.is_retry_due:
            self.sent_offset = min(self.offset, total - 1)
            self.window = 0
            self.is_retry_due = False
        offset = self.sent_offset
        data = self.source.read(self.sent_offset, MAX_CHUNK_BYTES)
        self.sent_offset += MAX_CHUNK_BYTES
        return InstallSnapshot(term, self.source.meta, offset, data, total)


class SnapshotSender:
    """The snapshot transfers of this leader, with a window of chunks in flight for each follower.

    A follower ignores a chunk unless it begins exactly where the data received so far ends. So if a
    chunk is lost, that chunk and all later ones are sent again.
    """

    def __init__(self, gate: Gate, storage: Storage, now: Callable[[], float]) -> None:
        self._raft = gate.raft
        self._tell = gate.tell
        self._storage = storage
        self._now = now
        self._transfers: dict[str, _OutgoingTransfer] = {}

    def start(self, peer: str) -> None:
        """Send the newest snapshot. If the file cannot be opened, consensus retries later."""
        self._drop(peer)
        try:
            source = self._storage.open_snapshot()
        except DiskUnavailable:  # also raised when too many files are open
            source = None
        if source is None:
            self._tell(self._raft.snapshot_failed, peer)
            return
        _log.info("sending the snapshot at index {index} to node {peer}", index=source.meta.index, peer=peer)
        self._transfers[peer] = _OutgoingTransfer(source, self._now())

    def replied(self, peer: str, reply: InstallSnapshotReply) -> None:
        transfer = self._transfers.get(peer)
        if transfer is None or reply.snapshot_index != transfer.source.meta.index:
            return
        if reply.next_offset == 0 and self._has_newer(transfer):
            self._fail(peer)  # the follower could not use this snapshot, so try the newer one
            return
        transfer.heard_s = self._now()
        total = transfer.source.total_bytes
        # Send the next chunk at once if the follower made progress. If not, wait for RESEND_S, so
        # as not to flood a follower that cannot store chunks.
        if reply.next_offset > transfer.offset:
            transfer.window = min(max(2, transfer.window + 1), MAX_CHUNKS_IN_FLIGHT)
            transfer.sent_s = self._now()
            transfer.is_retry_due = False
        elif reply.next_offset < transfer.offset:
            transfer.window = 0
            transfer.sent_offset = 0
        transfer.offset = min(reply.next_offset, total)
        transfer.sent_offset = max(transfer.sent_offset, transfer.offset)

    def still_arriving(self, peer: str) -> None:
        """Restart both timeouts, so that a chunk that is still arriving is not resent."""
        transfer = self._transfers.get(peer)
        if transfer is not None:
            transfer.heard_s = self._now()
            transfer.sent_s = transfer.heard_s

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
                transfer.is_retry_due = True
        return any(transfer.is_due for transfer in self._transfers.values())

    def _has_newer(self, transfer: _OutgoingTransfer) -> bool:
        newest = self._storage.snapshot
        return newest is not None and newest.index > transfer.source.meta.index

    def link_lost(self, peer: str) -> None:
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
            while peer in self._transfers and transfer.is_due:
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


@define(eq=False)
class _IncomingTransfer:
    sender: str
    incoming: IncomingSnapshot
    heard_s: float = 0.0  # When the last chunk arrived.
    restored: RestoredStore = field(factory=RestoredStore)
    store: Store | None = None  # The new store, once the snapshot is complete.

    def is_of(self, chunk: ReceivedChunk) -> bool:
        """The sender must match, because snapshot files differ between nodes."""
        message = chunk.message
        return (self.sender, self.incoming.meta, self.incoming.total_bytes) == (
            chunk.sender,
            message.snapshot,
            message.total_bytes,
        )


class SnapshotReceiver:
    def __init__(
        self, reactor: IReactorTime, gate: Gate, storage: Storage, guard: Guard, wake: Callable[[], None]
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
        message = chunk.message
        try:
            next_offset = self._store(chunk)
        except (BadSnapshot, DiskUnavailable, ValueError) as error:
            _log.warn("gave up receiving a snapshot from node {sender}: {error}", sender=chunk.sender, error=error)
            self.stop()
            next_offset = 0
        return InstallSnapshotReply(self._raft.current_term, message.snapshot.index, next_offset)

    def _store(self, chunk: ReceivedChunk) -> int:
        message = chunk.message
        transfer = self._transfer
        if transfer is None or not transfer.is_of(chunk):
            if transfer is not None and transfer.store is not None:
                # Ignore the chunk: another snapshot is complete and must be installed first. The
                # sender will retry.
                return message.offset
            self.stop()
            incoming = self._storage.receive_snapshot(message.snapshot, message.total_bytes)
            transfer = _IncomingTransfer(chunk.sender, incoming)
            self._transfer = transfer
        transfer.heard_s = self._reactor.seconds()
        incoming = transfer.incoming
        for payload in incoming.write_chunk(message.offset, message.data):
            transfer.restored.add(payload)
        if incoming.is_complete and transfer.store is None:
            transfer.store = transfer.restored.finish(incoming.meta.index)
            # Tell consensus about the complete snapshot in the next reactor turn: we are called
            # while the driver carries out a Ready, and consensus accepts no input then.
            self._announcement = self._reactor.callLater(0, self._guard, self._announce)
        return incoming.received_bytes

    def _announce(self) -> None:
        assert self._transfer is not None, "stop() should have cancelled this call"
        if not self._tell(self._raft.snapshot_received, self._transfer.incoming.meta):
            self.stop()
        self._wake()

    def install(self, meta: SnapshotMeta) -> Store | None:
        """Durably replace the log on disk with the received snapshot.

        Return the new store, or None if this node already has that snapshot or a newer one.
        """
        transfer = self._transfer
        assert transfer is not None and transfer.incoming.meta == meta, "this snapshot was not received"
        is_installed = self._storage.install_snapshot(transfer.incoming)
        self._transfer = None
        _log.info("installed a snapshot from node {sender} at index {index}", sender=transfer.sender, index=meta.index)
        return transfer.store if is_installed else None

    @property
    def is_abandoned(self) -> bool:
        transfer = self._transfer
        return (
            transfer is not None and transfer.store is None and self._reactor.seconds() - transfer.heard_s > SILENCE_S
        )

    def review(self, applied_index: int) -> None:
        """Give up the transfer if the snapshot is no longer needed, or the sender has stopped."""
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
        if self._announcement is not None and self._announcement.active():
            self._announcement.cancel()
        transfer = self._transfer
        self._transfer = None
        if transfer is not None:
            transfer.incoming.abort()
            SlicedWork(self._reactor, transfer.restored.free_in_steps(), self._guard).start()
