"""Remembers how long the last syncs of the log took."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

MAX_SYNCS = 9  # Enough to tell a slow disk from one slow sync, and few enough to show a recovery soon.

MAX_AGE_S = 60.0  # Older syncs are left out. Otherwise, an idle node would report a slow disk for ever.


class RecentSyncs:
    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._syncs: deque[tuple[float, float]] = deque(maxlen=MAX_SYNCS)

    def add(self, took_s: float) -> None:
        self._syncs.append((self._now(), took_s))

    def lengths_ms(self) -> list[float]:
        since_s = self._now() - MAX_AGE_S
        return [round(took_s * 1000, 1) for ended_s, took_s in self._syncs if ended_s >= since_s]
