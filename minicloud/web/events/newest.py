"""A ring buffer of numbered items."""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import Generic, TypeVar

T = TypeVar("T")


class Newest(Generic[T]):
    """Keeps the newest ``limit`` items that were added."""

    def __init__(self, limit: int) -> None:
        self._items: deque[T] = deque(maxlen=limit)
        self.count = 0
        """How many items were ever added. Items are numbered from 1, so ``count`` is the newest item's number."""

    def add(self, item: T) -> None:
        """Add an item, and drop the oldest if there are too many."""
        self._items.append(item)
        self.count += 1

    def after(self, number: int) -> list[T]:
        """Return the kept items whose number is greater than ``number``, oldest first."""
        oldest = self.count - len(self._items)
        return list(islice(self._items, max(0, number - oldest), None))
