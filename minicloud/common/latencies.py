"""Latency statistics in bounded memory."""

from __future__ import annotations

import math
from collections.abc import Sequence


def percentile(ordered: Sequence[float], rank: float) -> float:
    """``ordered`` must not be empty. ``rank`` is in (0, 1]: 0.99 gives the 99th percentile."""
    return ordered[math.ceil(rank * len(ordered)) - 1]


class Latencies:
    """Keeps the request count, the longest latency, and an evenly spread sample of the latencies.

    When the sample exceeds ``limit``, half of it is dropped, and the sampling rate is halved.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._stride = 1
        self._selected: list[float] = []
        self.count = 0
        self.longest_s = 0.0

    def add(self, *seconds: float) -> None:
        self._selected += seconds[-self.count % self._stride :: self._stride]
        while len(self._selected) > self._limit:
            del self._selected[1::2]
            self._stride *= 2
        self.count += len(seconds)
        self.longest_s = max((self.longest_s, *seconds))

    def percentiles_ms(self, *ranks: float) -> Sequence[float | None]:
        """If there were no requests, return None for each rank."""
        ordered = sorted(self._selected)
        if not ordered:
            return [None] * len(ranks)
        return [round(percentile(ordered, rank) * 1000, 3) for rank in ranks]
