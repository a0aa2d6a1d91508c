"""Tells how long the main thread has waited for the processor, in the scheduler's *run queue*.

After a sync, a thread must get the processor back. On a crowded machine, that can take much longer
than the sync itself, so the disk would look slow. Only Linux reports this wait.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from contextlib import suppress
from io import FileIO

SCHEDSTAT = "/proc/self/schedstat"  # The second number in this file is the main thread's total wait, in nanoseconds.

# A wait up to this long may go unnoticed. That spares most file operations a read of SCHEDSTAT,
# which costs about as much as a small write.
PRECISION_S = 0.005


class RunQueue:
    """Takes the wait for the processor out of a measured time. Does nothing unless it is open."""

    def __init__(self, now: Callable[[], float] = time.perf_counter) -> None:
        self._now = now
        self._file: FileIO | None = None
        self._marked_s = -math.inf
        self._waited_before_s = 0.0

    def open(self, path: str = SCHEDSTAT) -> None:
        """Begin to measure, if the system allows it. A daemon must call this after its fork."""
        with suppress(OSError):
            self._file = FileIO(path)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    def mark(self) -> None:
        if self._file is not None and self._now() - self._marked_s > PRECISION_S:
            self._waited_before_s = self._waited_s(self._file)
            self._marked_s = self._now()

    def without_wait(self, took_s: float) -> float:
        """Limit the time of the marked operation to the time outside the run queue."""
        # The wait is not subtracted from ``took_s``, whose clock may have stood still during that
        # same wait.
        if self._file is None or took_s <= PRECISION_S:
            return took_s
        elapsed_s = self._now() - self._marked_s
        waited_s = self._waited_s(self._file) - self._waited_before_s
        return min(took_s, max(0.0, elapsed_s - waited_s))

    def _waited_s(self, file: FileIO) -> float:
        try:
            file.seek(0)
            return int(file.read(100).split()[1]) / 1e9
        except (OSError, ValueError, IndexError):  # a sandbox may imitate /proc only in part
            return self._waited_before_s
