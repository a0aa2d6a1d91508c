"""The term of each log entry, stored as runs of equal terms.

The terms of compacted entries are kept, too: they take only two numbers per term.
"""

from __future__ import annotations

from bisect import bisect_right


class TermRuns:
    def __init__(self, first_index: int) -> None:
        self.next_index = first_index
        self._starts: list[int] = []
        self._terms: list[int] = []
        self._first_index = first_index

    def put(self, index: int, term: int, count: int = 1) -> None:
        """Record ``count`` entries of one term. They replace all entries at or after ``index``."""
        assert index <= self.next_index, f"entry {index} after {self.next_index - 1}"
        if index < self.next_index:
            self._cut(index)
        if not self._terms or self._terms[-1] != term:
            self._starts.append(index)
            self._terms.append(term)
        self.next_index = index + count

    def _cut(self, index: int) -> None:
        while self._starts and self._starts[-1] >= index:
            self._starts.pop()
            self._terms.pop()
        self._first_index = min(self._first_index, index)

    def holds(self, index: int, term: int) -> bool:
        """Return whether the log has, or had before compaction, an entry of that index and term."""
        if not self._first_index <= index < self.next_index:
            return False
        return self._terms[bisect_right(self._starts, index) - 1] == term
