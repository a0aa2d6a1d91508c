"""Tells whether a wrong clock keeps a time from being converted to a revision.

Each leader stamps the writes with its own wall clock, so the times in the history rise only as long
as those clocks agree. For example, revision 7 is stamped 09:30, and revision 8 is stamped 09:10 by
a leader whose clock is behind. Revision 8 was written after 09:30, but nobody knows how much later.
So the state at 09:50 is not known, although both stamps are earlier than that.
"""

from __future__ import annotations

from math import inf

from attrs import define

from minicloud.kv.history.reads import Steps, complete_since, slices_of
from minicloud.kv.history.versions import CLOCK_TOLERANCE_MS, DroppedRepeats, RevisionTime, Version
from minicloud.kv.store import Store

# How long a stamp may lie in the future before we blame the stamp. A stamp in the future may mean
# that the leader's clock is behind. If the stamp is still in the future this long after it was
# written, we blame the stamp instead. Otherwise, one write with a wrong year would make ages
# unusable for good.
SETTLED_MS = 3600 * 1000

DRIFT = 1.1  # How much faster than the wall clock we allow the monotonic clock to run.

_NO_WRITE = RevisionTime(0, 0)


def has_misleading_times(
    store: Store, name: str, *, is_prefix: bool, time_ms: int, now_ms: int, is_age: bool
) -> Steps[bool]:
    """Return whether the stamps may put a write on the wrong side of the Unix time ``time_ms``.

    ``now_ms`` is the leader's clock. ``is_age`` says that ``time_ms`` was counted back from it.
    """
    history = store.history
    age_ms = max(0, now_ms - time_ms)
    stamps = _Stamps(
        time_ms=time_ms,
        now_ms=now_ms,
        settled_revision=history.aged(SETTLED_MS),
        older_revision=history.aged(int(age_ms * DRIFT) + CLOCK_TOLERANCE_MS),
    )
    for found in slices_of(store, name, is_prefix):
        for known in found:
            writes: tuple[Version | DroppedRepeats, ...] = (*known.versions, *known.dropped_repeats)
            for write in writes:
                stamps.add(write.revision, write.time_ms)
        yield
    since = complete_since(store, name, is_prefix)
    stamps.add(since.revision, since.time_ms)
    # The writes of other keys can show that a clock was set back, too.
    others = [*history.before_setbacks, RevisionTime(store.revision, history.time_ms)]
    others = [each for each in others if stamps.is_credible(each.revision, each.time_ms)]
    if stamps.last_before.revision > history.aged(age_ms) and stamps.has_fallen(others):
        return True
    return is_age and stamps.shows_slow_leader(others)


@define(kw_only=True)
class _Stamps:
    """A summary of the stamps of some writes, before and after the moment ``time_ms``."""

    time_ms: int
    now_ms: int
    settled_revision: int  # The newest revision that is certainly SETTLED_MS old.
    older_revision: int  # The newest revision that is certainly older than the moment, by the monotonic clock.

    last_before: RevisionTime = _NO_WRITE  # The newest write that is stamped no later than the moment.
    highest_before_ms: int = 0
    first_after: float = inf  # The lowest revision with a credible stamp after the moment.
    last_after: int = 0  # The highest revision with a stamp after the moment.
    highest_after_ms: int = 0
    last_misplaced: int = 0  # The highest revision that is stamped after the moment, but is certainly older.

    def is_credible(self, revision: int, time_ms: int) -> bool:
        """Return whether a stamp counts as evidence against other clocks, see SETTLED_MS."""
        return time_ms <= self.now_ms + CLOCK_TOLERANCE_MS or revision > self.settled_revision

    def add(self, revision: int, time_ms: int) -> None:
        """A time of 0 is unknown."""
        if time_ms > self.time_ms:
            self.last_after = max(self.last_after, revision)
            if revision <= self.older_revision:
                self.last_misplaced = max(self.last_misplaced, revision)
            if self.is_credible(revision, time_ms):
                self.first_after = min(self.first_after, revision)
                self.highest_after_ms = max(self.highest_after_ms, time_ms)
        elif time_ms:
            self.highest_before_ms = max(self.highest_before_ms, time_ms)
            if revision > self.last_before.revision:
                self.last_before = RevisionTime(revision, time_ms)

    def has_fallen(self, others: list[RevisionTime]) -> bool:
        """Return whether an earlier write has a later stamp than ``last_before``."""
        last = self.last_before
        earlier_ms = [self.highest_before_ms, *(each.time_ms for each in others if each.revision < last.revision)]
        return self.first_after < last.revision or max(earlier_ms) > last.time_ms + CLOCK_TOLERANCE_MS

    def shows_slow_leader(self, others: list[RevisionTime]) -> bool:
        """If the leader's clock is behind the stamps, an age may reach too far back."""
        highest_ms = max([self.highest_after_ms, *(each.time_ms for each in others)])
        is_behind = highest_ms > self.now_ms + CLOCK_TOLERANCE_MS
        return (self.last_after if is_behind else self.last_misplaced) > self.last_before.revision
