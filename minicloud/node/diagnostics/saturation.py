"""Measures how well this node keeps up, so that ``health.slowness`` can say why it is slow."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from statistics import median_high

from attrs import frozen

from minicloud.common.status import PaceDocument
from minicloud.node.diagnostics.stalls import TimeMeters

WINDOW_SECONDS = 15

# A time is reported only if it was reached in this many of the last WINDOW_SECONDS, so that a short
# burst raises no warning.
LASTING_SECONDS = 10


@frozen(kw_only=True)
class _Second:
    number: int
    queue_s: float
    busy_share: float
    commit_s: float


class SaturationMeter:
    """The last seconds of one node. For ``take_commit_s``, see Proposals.take_fastest_commit_s."""

    def __init__(self, meters: TimeMeters, take_commit_s: Callable[[], float], now: Callable[[], float]) -> None:
        self._meters = meters
        self._take_commit_s = take_commit_s
        self._now = now
        self._seconds: deque[_Second] = deque(maxlen=WINDOW_SECONDS)
        self._begin_second(now())

    def tick(self) -> None:
        """Sample the queue. Called on each tick, unless the node is halted."""
        self._queue_samples_s.append(self._meters.queue_s())
        now_s = self._now()
        if now_s >= self._number + 1:
            self._end_second(now_s)
            self._begin_second(now_s)

    def _begin_second(self, now_s: float) -> None:
        self._number = int(now_s)
        self._begun_s = now_s
        self._busy_before_s = self._meters.busy_s()
        self._queue_samples_s: list[float] = []

    def _end_second(self, now_s: float) -> None:
        second = _Second(
            number=self._number,
            queue_s=median_high(self._queue_samples_s),
            busy_share=(self._meters.busy_s() - self._busy_before_s) / (now_s - self._begun_s),
            commit_s=self._take_commit_s(),
        )
        self._seconds.append(second)

    def document(self) -> PaceDocument | None:
        # A node that is halted or paused adds no seconds, so the newest ones may be old.
        first_number = int(self._now()) - WINDOW_SECONDS
        recent = [second for second in self._seconds if second.number >= first_number]
        if len(recent) < LASTING_SECONDS:
            return None
        most_queued = sorted(recent, key=lambda second: second.queue_s)[-LASTING_SECONDS:]
        commits_s = sorted(second.commit_s for second in recent)
        return PaceDocument(
            queue_ms=int(1000 * most_queued[0].queue_s),
            # With the idle seconds before it, a new overload would look like a CPU limit.
            busy_percent=min(100, round(100 * median_high([second.busy_share for second in most_queued]))),
            commit_ms=int(1000 * commits_s[-LASTING_SECONDS]),
        )
