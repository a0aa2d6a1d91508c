"""Estimates how long a restart would take to replay the log, and detects when a write burst ends.

The cost of a replay is counted in bytes of log. Some entries change many keys, such as a part of
an import or the deletion of a prefix. They take longer to replay than their size suggests, so we
add the cost of one small entry for each key.

A snapshot replaces the log, and so resets the cost to zero. But it also slows down the writes. So a
busy node waits until the cost is a sizeable fraction of the size of its store.

When the writes end, the long log could stay for months, and be replayed at each
start. So a node takes a snapshot once a *burst*, a period of heavy writing, is over. Each burst is
measured separately. A slow trickle of writes therefore never causes such a snapshot, however long
the trickle lasts and however large its values are.

An example, with a store of 320 MiB:

=====================================  ==================================================
the log grows by                       the next snapshot comes
=====================================  ==================================================
10 MiB a second, without an end        after 80 MiB, see ``snapshots.LOG_SHARE``
10 MiB a second, for three seconds     five seconds later
1 KiB a second                         after 80 MiB, which takes a day
1 MiB at once, each minute             after 80 MiB
=====================================  ==================================================
"""

from __future__ import annotations

from minicloud.raft.log import ENTRY_OVERHEAD_BYTES, RaftLog

SAMPLE_S = 1.0  # How often the growth of the cost is sampled.

# If the cost grows faster than this, the node is in a burst. That is about 250 small writes a
# second.
BURST_BYTES_PER_S = 64 * 1024

# A burst is over when the cost has grown slowly for this long. The pauses between the parts of a
# long import are shorter.
QUIET_S = 5.0


class ReplayCost:
    """Tracks the replay cost of all entries that a node applies, even those of a replay."""

    def __init__(self, log: RaftLog, applied_index: int, now: float) -> None:
        self._log = log
        # The *extra cost* of all entries so far. That is what they cost beyond their size, because
        # they change several keys.
        self._extra_bytes = 0
        self._covered_extra_bytes = 0  # The part of ``_extra_bytes`` that a snapshot covers.
        self._sampled_at = now
        self._sampled_index = applied_index
        self._sampled_extra_bytes = 0
        self._busy_at = now
        self._burst_bytes = 0  # The part of the current burst's cost that no snapshot covers.

    @property
    def extra_bytes(self) -> int:
        """The extra cost of the entries since the last snapshot."""
        return self._extra_bytes - self._covered_extra_bytes

    @property
    def extra_keys(self) -> int:
        return self.extra_bytes // ENTRY_OVERHEAD_BYTES

    def add_keys(self, count: int) -> None:
        """``count`` is the number of additional keys: 99 for an entry that changes 100 keys."""
        self._extra_bytes += count * ENTRY_OVERHEAD_BYTES

    def cover(self, applied_index: int) -> None:
        """Record that this node has begun or received a snapshot of all applied entries."""
        self._covered_extra_bytes = self._extra_bytes
        self._sampled_extra_bytes = self._extra_bytes
        self._sampled_index = applied_index
        self._burst_bytes = 0

    def sample(self, applied_index: int, now: float) -> None:
        """Check whether the node is in a burst, at most once in SAMPLE_S."""
        elapsed_s = now - self._sampled_at
        if elapsed_s < SAMPLE_S:
            return
        entry_bytes = self._log.bytes_after(self._sampled_index) - self._log.bytes_after(applied_index)
        growth_bytes = entry_bytes + self._extra_bytes - self._sampled_extra_bytes
        if growth_bytes > BURST_BYTES_PER_S * elapsed_s:
            self._burst_bytes += growth_bytes
            self._busy_at = now
        self._sampled_at = now
        self._sampled_index = applied_index
        self._sampled_extra_bytes = self._extra_bytes

    def is_quiet(self, now: float) -> bool:
        return now >= self._busy_at + QUIET_S

    def end_burst(self) -> int:
        burst_bytes = self._burst_bytes
        self._burst_bytes = 0
        return burst_bytes
