"""The replicated clock of the ttls. It stands still between the checkpoints that the leader puts into the log.

Records do not store when their ttl began. The clock has a table of *starts* instead: a start ``(revision, ms)`` says that all ttls up
to that ``ttl_revision`` began no later than at ``ms``. A key uses the first start that covers it. So dropping a start can only delay an
expiry. Each snapshot drops the starts that no key uses.

For example, the starts are (10, 500 ms) and (20, 1,500 ms). A ttl with ``ttl_revision`` 14 then counts from 1,500 ms. One with 25 has no
start until the next checkpoint gives it one.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import compress

from msgspec import Struct

MAX_SLICE_STARTS = 10_000
"""Limit on the starts in one part of a snapshot. Encoding them takes about 2 ms."""


class Checkpoint(Struct, frozen=True, gc=False, omit_defaults=True, forbid_unknown_fields=True):
    """A reading of the clock."""

    revision: int
    """In a command: the ``TtlClock.revision`` that the leader counted on from. In a snapshot: the clock's revision."""
    now_ms: int
    starts: tuple[tuple[int, int], ...] = ()
    """Further starts, in the order of their revisions."""


class TtlClock:
    """The time of the newest checkpoint, and the starts."""

    def __init__(self) -> None:
        self.revision = 0
        """Revision of the log entry with the newest checkpoint; 0 before the first."""
        self.now_ms = 0
        self._revisions = array("q")
        self._starts_ms = array("q")

    def __len__(self) -> int:
        """Return the number of starts."""
        return len(self._revisions)

    @property
    def covered(self) -> int:
        """The highest revision that has a start; 0 if none has."""
        return self._revisions[-1] if self._revisions else 0

    def start_ms(self, ttl_revision: int) -> int | None:
        """Return when a ttl began, or None if no checkpoint has recorded that yet."""
        position = bisect_left(self._revisions, ttl_revision)
        return self._starts_ms[position] if position < len(self._revisions) else None

    def advance(self, revision: int, checkpoint: Checkpoint) -> None:
        """Apply the checkpoint of the log entry at ``revision``.

        It is ignored if its leader had not seen the previous one. Two leaders would otherwise mix their readings, and the clock could
        advance by more than the time that has passed.
        """
        if checkpoint.revision == self.revision:
            self.load(Checkpoint(revision, checkpoint.now_ms, checkpoint.starts))

    def load(self, part: Checkpoint) -> None:
        """Take the next part of a snapshot."""
        self.revision = part.revision
        self.now_ms = part.now_ms
        for revision, start_ms in part.starts:
            if self.covered < revision < part.revision:
                self._revisions.append(revision)
                self._starts_ms.append(start_ms)

    def freeze(self) -> FrozenClock:
        """Return a copy for a snapshot. This takes 1 µs per 500 starts."""
        return FrozenClock(self, self._revisions[:], self._starts_ms[:])

    def thin_out(self, revisions: array[int], starts_ms: array[int]) -> None:
        """Keep only these starts, and those after the last of them."""
        end = bisect_right(self._revisions, revisions[-1])
        self._revisions[:end] = revisions
        self._starts_ms[:end] = starts_ms


class FrozenClock:
    """The clock as it was at one moment. Pass it the ttls of all keys at that moment, then read :meth:`parts`."""

    def __init__(self, clock: TtlClock, revisions: array[int], starts_ms: array[int]) -> None:
        self._clock = clock
        self._revision = clock.revision
        self._now_ms = clock.now_ms
        self._revisions = revisions
        self._starts_ms = starts_ms
        self._is_used = bytearray(len(revisions) + 1)
        """For each start. The spare item is for the keys that have none yet."""

    def use(self, ttl_revisions: Iterable[int]) -> None:
        """Keep the starts of these ttls. 0 stands for a permanent key."""
        for ttl_revision in set(filter(None, ttl_revisions)):
            self._is_used[bisect_left(self._revisions, ttl_revision)] = True

    def parts(self) -> Iterator[Checkpoint]:
        """Yield the clock with the starts that are in use. At the end, the store's clock drops the others, too."""
        if not self._revisions:
            yield Checkpoint(self._revision, self._now_ms)
            return
        self._is_used[len(self._revisions) - 1] = True  # ``covered`` must not go back
        kept_revisions = array("q")
        kept_ms = array("q")
        for begin in range(0, len(self._revisions), MAX_SLICE_STARTS):
            part = slice(begin, begin + MAX_SLICE_STARTS)
            revisions = list(compress(self._revisions[part], self._is_used[part]))
            starts_ms = list(compress(self._starts_ms[part], self._is_used[part]))
            kept_revisions.extend(revisions)
            kept_ms.extend(starts_ms)
            yield Checkpoint(self._revision, self._now_ms, tuple(zip(revisions, starts_ms, strict=True)))
        self._clock.thin_out(kept_revisions, kept_ms)
