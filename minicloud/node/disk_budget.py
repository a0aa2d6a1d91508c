"""How much of the disk is left for the log.

The log shrinks only after a snapshot, and a snapshot is written beside the old one. A log that took the room for it could never shrink
again, and not even a delete could be written. So that room is never spent on other writes.

Followers tell the leader how much room they have. Writes end when the leader, or every majority, is short of it. A minority may fill up:
otherwise one disk, filled by anything, would stop the whole cluster.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from minicloud.kv.history.key_histories import TRAIL_OVERHEAD_BYTES
from minicloud.kv.store import Store
from minicloud.peer.interface import Network
from minicloud.raft.core import Raft
from minicloud.storage.storage import Storage
from minicloud.wire.handshake import DiskReport
from minicloud.wire.limits import base64_bytes

RESERVE_SHARE = 16
"""1/RESERVE_SHARE of the disk, but at most MAX_RESERVE_BYTES, is kept for deletes and expiry. Locks and renewals may use half of it."""

MAX_RESERVE_BYTES = 32 * 1024 * 1024
"""Enough for 300,000 deletes of single keys."""

ITEM_BYTES = 128
"""Size of a key or an outcome in a snapshot, without its texts and values."""

FRESH_S = 1.0
"""How long a measurement is used, unless the log has grown by an eighth of the reserve."""


def snapshot_bytes_of(store: Store) -> int:
    """Return about how large a snapshot of the store would be."""
    count = len(store) + len(store.outcomes)
    size = store.bytes_used + store.outcomes.result_bytes
    size += store.history.bytes_used - TRAIL_OVERHEAD_BYTES * store.history.trails.by_key.count
    if store.staged is not None:
        count += store.staged.records.count
        size += store.staged.bytes_used
    return base64_bytes(size) + count * ITEM_BYTES + store.leases.size_bytes


class DiskBudget:
    """Measures the free space. If ``disk_bytes``, the size of the disk, is 0 for unknown, there is always room."""

    def __init__(self, storage: Storage, store: Callable[[], Store], disk_bytes: int, now: Callable[[], float]) -> None:
        self._storage = storage
        self._store = store
        self._now = now
        self.reserve_bytes = min(MAX_RESERVE_BYTES, disk_bytes // RESERVE_SHARE)
        self.written_bytes = 0
        """Size of the snapshot under way so far. It has taken that much of its room already."""
        self._spare_bytes = math.inf
        self._measured = -math.inf, 0
        """When ``_spare_bytes`` was measured, and ``Storage.appended_bytes`` then."""
        self._told: object = None
        self.followers: tuple[float, str, DiskReport | None] = math.inf, "", None
        """On the leader: the spare bytes of the tightest follower that a majority needs, its id, and what it has told."""

    def exchange(self, raft: Raft, network: Network, frees_space: Callable[[], bool]) -> None:
        """Tell the leader of a new measurement, or update ``followers``. Called at each tick."""
        self.followers = math.inf, "", None
        if raft.lead is not None:
            configuration = raft.log.configuration
            rooms: list[tuple[float, str, DiskReport | None]] = []
            for voter in filter(raft.is_active, configuration.voters):
                room = network.room_of(voter)  # None for this node, too
                rooms.append((math.inf if room is None else room.spare_bytes, voter, room))
            if len(rooms) >= configuration.quorum > 0:
                self.followers = sorted(rooms)[-configuration.quorum]
        elif raft.leader_id is not None and self.reserve_bytes:
            spare = self.spare_bytes()
            if spare < math.inf and self._told != (raft.leader_id, self._measured):
                self._told = raft.leader_id, self._measured
                network.tell_room(raft.leader_id, DiskReport(int(spare), self.reserve_bytes, frees_space()))

    def spare_bytes(self, is_exact: bool = False) -> float:
        """Return the free space beyond the next snapshot and the reserve. It may be negative."""
        if self.reserve_bytes:
            (at_s, appended), storage = self._measured, self._storage
            if is_exact or self._now() > at_s + FRESH_S or storage.appended_bytes > appended + self.reserve_bytes // 8:
                self._measured = -math.inf if storage.has_garbage else self._now(), storage.appended_bytes
                needed = max(0, snapshot_bytes_of(self._store()) - self.written_bytes) + self.reserve_bytes
                self._spare_bytes = storage.room() - needed
        return self._spare_bytes

    def fits_snapshot(self) -> bool:
        """Return whether a snapshot would fit now. One that does not would fill the disk for a moment, and deletes would fail."""
        return self.spare_bytes(is_exact=True) + self.reserve_bytes >= 0

    @property
    def needs_snapshot(self) -> bool:
        """Whether the disk is getting tight, and a snapshot can free a good part of the reserve. The log grows on meanwhile."""
        spare, reserve = self.spare_bytes(), self.reserve_bytes
        if spare == math.inf or not -reserve <= spare < 2 * reserve + self._storage.snapshot_bytes / 2:
            return False
        shrinkage = max(0, self._storage.snapshot_bytes - snapshot_bytes_of(self._store()))
        return self._storage.log_bytes + shrinkage > max(reserve / 2, spare)
