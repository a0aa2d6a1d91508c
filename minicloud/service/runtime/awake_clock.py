"""A clock that stands still while the whole process is paused.

A process that is stopped during a sync sees only a sync that took long, and would blame its disk.
A second thread tells the two cases apart: it keeps running while the node waits for its disk, but
not while the process is stopped. The thread only sleeps and reads the time.
"""

from __future__ import annotations

import threading
import time

LONGEST_SLEEP_S = 0.1  # Up to one sleep of each pause goes unnoticed. That part alone must not count as a slow sync.

# The thread wakes at least this often within an election timeout. A stall lasts at least half a
# timeout, so the unnoticed part of a pause is never most of a stall.
SLEEPS_PER_TIMEOUT = 5


class AwakeClock:
    """Advances by at most one sleep after each time that its thread has woken up."""

    def __init__(self, election_timeout_s: float) -> None:
        self._sleep_s = min(LONGEST_SLEEP_S, election_timeout_s / SLEEPS_PER_TIMEOUT)
        # When the thread last woke up, by this clock and by the real one. The thread replaces the
        # whole tuple, so no lock is needed.
        self._last_wake = (0.0, time.perf_counter())
        self._is_running = False

    def start(self) -> None:
        self._is_running = True
        threading.Thread(target=self._run, name="awake clock", daemon=True).start()

    def stop(self) -> None:
        """Let the thread end after its current sleep."""
        self._is_running = False

    def seconds(self) -> float:
        """Return for how long this process has been awake."""
        awake_s, real_s = self._last_wake
        return awake_s + min(time.perf_counter() - real_s, self._sleep_s)

    def _run(self) -> None:
        while self._is_running:
            self._last_wake = (self.seconds(), time.perf_counter())
            time.sleep(self._sleep_s)
