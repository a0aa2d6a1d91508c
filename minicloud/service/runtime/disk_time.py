"""Measures how long a node waits for its disks: for its data, its credentials and its log file."""

from __future__ import annotations

from minicloud.common.system.run_queue import RunQueue
from minicloud.common.system.stopwatch import Stopwatch
from minicloud.config import Settings
from minicloud.service.runtime.awake_clock import AwakeClock


class DiskTime(Stopwatch):
    """A stopwatch that leaves out pauses of the process, and waits for the processor."""

    def __init__(self, settings: Settings) -> None:
        self._awake_clock = AwakeClock(settings.election_timeout_ms[0] / 1000)
        super().__init__(self._awake_clock.seconds, RunQueue())

    def start(self) -> None:
        """Call this after twistd has forked."""
        self._awake_clock.start()
        self._run_queue.open()

    def stop(self) -> None:
        self._awake_clock.stop()
        self._run_queue.close()
