"""Adds up the time that some functions take."""

from __future__ import annotations

from collections.abc import Callable
from typing import ParamSpec, TypeVar

from minicloud.common.system.run_queue import RunQueue

P = ParamSpec("P")
T = TypeVar("T")


class Stopwatch:
    """Runs only while one of its timed functions runs.

    These must not call each other. With an open ``run_queue``, it leaves out the waits for the
    processor.
    """

    def __init__(self, now: Callable[[], float], run_queue: RunQueue | None = None) -> None:
        self._now = now
        self._run_queue = run_queue or RunQueue()
        self._total_s = 0.0

    def total_s(self) -> float:
        """Return the time of all calls so far, including those that have raised an error."""
        return self._total_s

    def timed(self, function: Callable[P, T]) -> Callable[P, T]:
        def call(*args: P.args, **kwargs: P.kwargs) -> T:
            self._run_queue.mark()
            started_s = self._now()
            try:
                return function(*args, **kwargs)
            finally:
                self._total_s += self._run_queue.without_wait(self._now() - started_s)

        return call
