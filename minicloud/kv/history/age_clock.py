"""The clock by which versions age. It is the sum of the monotonic time that the leaders have logged, so it never runs ahead."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from operator import itemgetter

MAX_MARKS = 8192
"""With this many marks, the clock thins them out. After a hundred years, that still leaves fewer."""

PRECISION = 128
"""Marks that are closer together than 1/PRECISION of their age are merged. That can only make a version seem younger."""


class AgeClock:
    """Tells which revisions have reached an age."""

    def __init__(self, marks: Iterable[tuple[int, int]] = ()) -> None:
        self.marks = list(marks) or [(0, 0)]
        """Pairs ``(ms, revision)``: that revision was written no later than at ``ms``. The last one has the present time."""

    def advance(self, revision: int, elapsed_ms: int) -> None:
        """Let time pass up to the log entry with that revision."""
        now_ms = self.marks[-1][0] + elapsed_ms
        if len(self.marks) >= MAX_MARKS:
            kept = self.marks[-1:]
            for mark in reversed(self.marks[:-1]):
                if (kept[-1][0] - mark[0]) * PRECISION >= now_ms - mark[0]:
                    kept.append(mark)
            self.marks = kept[::-1]
        self.marks.append((now_ms, revision))

    def aged(self, age_ms: int) -> int:
        """Return the newest revision that is certainly that old; 0 if there is none."""
        position = bisect_right(self.marks, self.marks[-1][0] - age_ms, key=itemgetter(0))
        return self.marks[position - 1][1] if position else 0
