"""The time by which ttls run out. It passes only while the cluster has a leader, and it outlasts elections and restarts.

Each node counts *local time*: the time of its own clock, without the spans from its last contact with a leader to the next leader.
Local time never runs faster than the clock, so an age in local time is never too high. It carries the ttls across an election.

A node that restarts or falls behind has missed some time. So now and then, the leader puts a *checkpoint* into the log
(:mod:`minicloud.kv.ttl_clock`): the *cluster time*, and when the newest ttls began in that time. Every node counts on from the newest
checkpoint, beginning when it applies it. That is later than the leader took it, so cluster time never runs too fast either.

A checkpoint can make a node's cluster time leap. So an age is always measured within one of the two times: in cluster time if a checkpoint
has the start of the ttl, otherwise in local time.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from operator import itemgetter

from minicloud.kv.store import Store
from minicloud.kv.ttl_clock import Checkpoint, TtlClock
from minicloud.node.contact import LeaderContact
from minicloud.raft.core import Raft
from minicloud.raft.role import Role
from minicloud.wire.handshake import CHECKPOINT_FORMAT

CHECKPOINT_S = (0.5, 30.0)
"""Shortest and longest time between regular checkpoints. If all nodes restart, the time since the last one is lost."""

CHECKPOINT_SHARE = 0.25
"""Within these limits, checkpoints are apart by this share of the time until the next key expires."""

CATCH_UP_S = 0.2
"""Shortest time before a checkpoint for a member that has caught up. Under heavy load, members do that all the time."""

MAX_SAMPLES = 4000
"""Limit on the samples, and so on the starts in a checkpoint. With a sample at every tick, they last longer than CHECKPOINT_S."""

_revision_of = itemgetter(0)


class TtlTime:
    """Keeps local time and cluster time, both in seconds, and makes the leader's checkpoints."""

    def __init__(self, raft: Raft, contact: LeaderContact, now: Callable[[], float]) -> None:
        self._raft = raft
        self._contact = contact
        self._now = now
        self._term = 0
        self._counted_s = now()
        """Up to this time of our clock, it is settled what counts as local time."""
        self._lost_s = 0.0
        """How far local time is behind our clock."""
        self._followed = -1
        """``TtlClock.revision`` of the checkpoint that we count on from."""
        self.offset_s = 0.0
        """How far cluster time is ahead of local time."""
        self._samples: list[tuple[int, float]] = []
        """Revisions of the store that have no start yet, each with a local time at which it was applied."""
        self._saved_s = 0.0
        """Local time of the newest checkpoint, or of the last moment without any ttl."""
        self._up_to_date: set[str] = set()
        """On the leader: the members that had all committed entries at the previous tick."""
        self._commit_index = 0
        self._is_wanted = False
        """Whether a member has caught up since the last checkpoint. Its time may lag."""

    def local_s(self) -> float:
        """Return the local time."""
        return self._now() - self._lost_s

    def cluster_s(self, clock: TtlClock) -> float:
        """Return the cluster time."""
        return self.local_s() + self.offset_s if clock.revision == self._followed else clock.now_ms / 1000

    def applied_s(self, revision: int) -> float:
        """Return a local time by which the write of a ttl was applied."""
        position = bisect_left(self._samples, revision, key=_revision_of)
        return self._samples[position][1] if position < len(self._samples) else self.local_s()

    def tick(self, store: Store, has_ttls: bool) -> bool:
        """Count the time. Return whether there is a new checkpoint that this node has not made."""
        raft = self._raft
        now = self._now()
        if raft.leader_id is None or raft.current_term != self._term:
            self._lost_s += now - self._counted_s
            self._counted_s = now
            self._term = raft.current_term
        else:
            self._counted_s = max(self._counted_s, self._contact.contact_s)
        self._notice_members()
        local_s = now - self._lost_s
        clock = store.clock
        is_new = clock.revision != self._followed
        if is_new:
            self.offset_s = clock.now_ms / 1000 - local_s
            self.follow(clock)
        if not has_ttls:
            self._saved_s = local_s
            self._is_wanted = False
            self._samples.clear()
        elif store.ttl_changes and (not self._samples or self._samples[-1][0] < store.revision):
            if len(self._samples) >= MAX_SAMPLES:  # there are no checkpoints while a member runs version 0.2
                del self._samples[::2]
            self._samples.append((store.revision, local_s))
        return is_new

    def follow(self, clock: TtlClock) -> None:
        """Count on from the newest checkpoint with the present offset. The leader calls this for its own: committing it costs no time."""
        self._followed = clock.revision
        self._saved_s = self.local_s()
        del self._samples[: bisect_right(self._samples, clock.covered, key=_revision_of)]

    def link_up(self, node_id: str) -> None:
        """Note that a member may have restarted."""
        self._up_to_date.discard(node_id)

    def _notice_members(self) -> None:
        raft = self._raft
        if raft.role is not Role.LEADER:
            self._up_to_date.clear()
            return
        up_to_date = {
            node_id
            for node_id, progress in raft.progress.items()
            if progress.match_index >= self._commit_index and raft.is_active(node_id)
        }
        self._is_wanted |= not up_to_date <= self._up_to_date
        self._up_to_date = up_to_date
        self._commit_index = raft.commit_index

    def checkpoint(self, next_expiry_s: Callable[[], float]) -> Checkpoint | None:
        """On the leader, return a checkpoint to propose if one is due. ``next_expiry_s`` returns the cluster time of the next expiry."""
        local_s = self.local_s()
        now_s = local_s + self.offset_s
        age_s = local_s - self._saved_s
        if age_s < CATCH_UP_S or self._raft.configuration.format < CHECKPOINT_FORMAT:
            return None
        shortest_s, longest_s = CHECKPOINT_S
        if not self._is_wanted and age_s < min(
            max(shortest_s, CHECKPOINT_SHARE * (next_expiry_s() - now_s)), longest_s
        ):
            return None
        self._is_wanted = False
        # Round the starts up and the time down, so that no age is too high.
        starts = [
            (revision, math.ceil((min(at_s, local_s) + self.offset_s) * 1000)) for revision, at_s in self._samples
        ]
        now_ms = max(0, math.floor(now_s * 1000))
        return Checkpoint(self._followed, now_ms, tuple((revision, max(0, at_ms)) for revision, at_ms in starts))
