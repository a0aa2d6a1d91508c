"""Decides when a node takes a *clean-up*: an extra snapshot that removes the whole old log.

A clean-up follows when the disk is filling up, when the store has shrunk, after a burst of writes,
when the log is damaged, and after a Forget, which is the command that erases old values for good.
"""

from __future__ import annotations

from bisect import bisect_right
from enum import Enum, auto
from operator import attrgetter

from minicloud.kv.store import Store
from minicloud.node.quotas.disk_budget import DiskBudget, snapshot_bytes_of
from minicloud.node.slices import Guard
from minicloud.raft.core import Raft
from minicloud.storage.storage import Storage

# A clean-up is due when the store has shrunk by that share of its size, and by this many bytes.
# Deletes hardly grow the log, so without this rule an idle node would never free the disk space.
SHRINKAGE_SHARE = 1 / 4
MIN_SHRINKAGE_BYTES = 4 * 1024 * 1024

SETTLE_S = 2.0  # After the store has shrunk, the snapshot waits this long, in case more deletes follow.

# After a Forget, a node waits this long before it clears its disk, and again between two attempts.
# The delay gives followers time to fetch the entries, and lets several Forgets share one snapshot.
FORGET_S = 5.0

REPAIR_S = 1.0  # Time between two attempts to get rid of a damaged segment.


class _Phase(Enum):
    """How far a clean-up has got. It goes through the phases in this order."""

    IDLE = auto()
    # The log has begun a new segment, and the store must still apply the entries of the old ones.
    # Otherwise the snapshot would not cover them, and one such entry keeps its whole segment on
    # disk.
    APPLYING = auto()
    WRITING = auto()  # The snapshot is being written.


class CleanUps:
    """The reasons for a clean-up, and its progress. ``SnapshotTaker`` writes the snapshot."""

    def __init__(self, raft: Raft, storage: Storage, budget: DiskBudget, guard: Guard) -> None:
        self._raft = raft
        self._storage = storage
        self._budget = budget
        self._guard = guard
        self._phase = _Phase.IDLE
        # Whether a clean-up is to follow. A request may also arrive while a snapshot is written.
        self._is_requested = False
        self._segment_end = 0  # In the phase APPLYING, the index of the last entry in the old segments.
        # The store's largest size since it last shrank enough for a clean-up. The size is
        # ``snapshot_bytes_of(store)``.
        self._largest_bytes = storage.snapshot_bytes
        # Since when the store has been much smaller than ``_largest_bytes``, if it is.
        self._shrunk_since_s: float | None = None
        # When to next try to remove forgotten values from the disk, if there are any.
        self._clear_forgotten_at_s: float | None = None
        self._repair_at_s = 0.0  # When the next attempt to get rid of a damaged segment may begin.

    # The phases

    def request(self) -> None:
        self._is_requested = True

    def prepare(self, store: Store) -> None:
        """End the log's segment if a clean-up is wanted. No snapshot may be under way."""
        if not self._is_wanted(store):
            self._phase = _Phase.IDLE
        elif self._phase is _Phase.IDLE:
            self._guard(self._end_segment)

    def _end_segment(self) -> None:
        self._storage.begin_segment()
        self._segment_end = self._raft.log.last_index
        self._phase = _Phase.APPLYING

    def can_begin(self, store: Store) -> bool:
        """Return whether a clean-up is wanted, and the store has applied the old segments."""
        if self._phase is not _Phase.APPLYING:
            return False
        return store.applied_index >= min(self._segment_end, self._raft.log.last_index) and self._is_wanted(store)

    def _is_wanted(self, store: Store) -> bool:
        newest = self._raft.snapshot.index if self._raft.snapshot is not None else 0
        return (self._is_requested or self._budget.needs_snapshot) and store.applied_index > newest

    def snapshot_begins(self, is_clean_up: bool) -> None:
        """Record that a snapshot begins. A regular snapshot uses up the request, too."""
        self._is_requested = False
        self._phase = _Phase.WRITING if is_clean_up else _Phase.IDLE

    def snapshot_finished(self) -> None:
        self._phase = _Phase.IDLE

    def snapshot_given_up(self) -> None:
        """If the snapshot was a clean-up, ask for another."""
        if self._phase is _Phase.WRITING:
            self._phase = _Phase.IDLE
            self.request()

    # The reasons

    def request_if_shrunk(self, store: Store, now: float) -> None:
        """Ask for a clean-up if the store has been much smaller than before for SETTLE_S."""
        size_bytes = snapshot_bytes_of(store)
        self._largest_bytes = max(self._largest_bytes, size_bytes)
        if self._largest_bytes - size_bytes <= max(MIN_SHRINKAGE_BYTES, self._largest_bytes * SHRINKAGE_SHARE):
            self._shrunk_since_s = None
        elif self._shrunk_since_s is None:
            self._shrunk_since_s = now
        elif now >= self._shrunk_since_s + SETTLE_S:
            self._largest_bytes = size_bytes
            self.request()

    def replace_damaged_log(self, now: float) -> None:
        """Keep cleaning up until the log has no damaged segment. No snapshot may be under way."""
        scrubber = self._storage.scrubber
        if scrubber.is_log_damaged and now >= self._repair_at_s:
            self._repair_at_s = now + REPAIR_S
            self._guard(self._storage.drop_covered_log)
            if scrubber.is_log_damaged:
                self.request()

    def clear_forgotten(self, index: int, now: float) -> None:
        """Keep cleaning up until no file has data from before the Forget at ``index``."""
        # The progress is read from the files themselves, so the work continues after a restart.
        if not self._storage.may_hold_up_to(index):
            self._clear_forgotten_at_s = None
        elif self._clear_forgotten_at_s is None:
            self._clear_forgotten_at_s = now + FORGET_S
        elif now >= self._clear_forgotten_at_s:
            self._clear_forgotten_at_s = now + FORGET_S
            self._guard(self._storage.drop_covered_log)
            if self._storage.may_hold_up_to(index):
                self.request()

    def clear_forgotten_results(self, store: Store) -> None:
        """Clean up again once the outcomes from before a Forget have expired.

        A transaction's remembered results may hold a forgotten value, and the snapshot after the
        Forget includes them. The work continues after a restart, because replaying the log drops
        the results again.
        """
        outcomes = store.outcomes
        if not outcomes.oldest_dropped_results:
            return
        forgettings = store.history.forgettings
        following = bisect_right(forgettings, outcomes.oldest_dropped_results, key=attrgetter("revision"))
        if following < len(forgettings):
            if 0 < outcomes.oldest_revision < forgettings[following].revision:
                return  # Wait for the other outcomes, so that one snapshot is enough.
            self.request()
        outcomes.oldest_dropped_results = 0
