"""Notices when this node has stalled, and works out where the time went.

A *stall* is a gap between two ticks of at least half the shortest election timeout. The time in
which an idle node meant to rest is no part of that gap.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable

from attrs import frozen
from twisted.logger import Logger

from minicloud.common.status import StallDocument
from minicloud.common.throttle import Throttle

MAX_STALLS = 10  # How many stalls a node remembers. They are part of each status, which should stay small.

CLEAR_SHARE = 2 / 3  # A stall has a kind only if that kind has taken this share of the time.

_ADVICE = {
    "disk": "it waited for its disk. Move data_dir and any log file to a faster disk, "
    "or look for other busy programs that use the disk or the processor",
    "busy": "it was busy with its own work. Send fewer or smaller requests, or use a faster processor",
    "paused": "it was paused. Find out whether it was stopped, swapped out or throttled, "
    "or whether other programs had the processor",
    None: "no single cause took most of that time. Check the load of its machine and of its disk",
}

_log = Logger(namespace="minicloud.node.incidents.stalls")  # Users' log filters know this name.


@frozen
class TimeMeters:
    """The times that the process measures for its node, in seconds."""

    # The total time in file operations, without pauses and waits for the processor.
    disk_s: Callable[[], float] = lambda: 0.0
    busy_s: Callable[[], float] = lambda: 0.0  # The total processor time of the reactor's thread.
    # The longest time that work for a client has waited for its turn, since the previous call.
    queue_s: Callable[[], float] = lambda: 0.0


@frozen
class Stall:
    kind: str | None
    length_ms: int
    ended_s: float


class Stalls:
    def __init__(
        self,
        election_timeout_s: float,
        meters: TimeMeters,
        now: Callable[[], float],
        rest_ends_s: Callable[[], float] = lambda: -math.inf,
    ) -> None:
        self._rest_ends_s = rest_ends_s
        self._shortest_s = election_timeout_s / 2
        self._meters = meters
        self._now = now
        self._checked_s = math.inf  # the time before the first tick is no stall
        self._disk_s = 0.0
        self._busy_s = 0.0
        self._stalls: deque[Stall] = deque(maxlen=MAX_STALLS)
        self._warnings = Throttle(now)

    def check(self) -> None:
        """Record a stall if the previous call was long ago. Called on each tick."""
        now_s = self._now()
        disk_s = self._meters.disk_s()
        busy_s = self._meters.busy_s()
        length_s = now_s - self._checked_s
        if length_s >= self._shortest_s:
            # A request may have begun to stall the node in the middle of a rest.
            unused_s = length_s - (disk_s - self._disk_s) - (busy_s - self._busy_s)
            length_s -= max(0.0, min(self._rest_ends_s() - self._checked_s, unused_s))
        if length_s >= self._shortest_s:
            kind = _kind_of(length_s, disk_s - self._disk_s, busy_s - self._busy_s)
            self._record(Stall(kind, round(length_s * 1000), now_s))
        self._checked_s = now_s
        self._disk_s = disk_s
        self._busy_s = busy_s

    def _record(self, stall: Stall) -> None:
        self._stalls.append(stall)
        if self._warnings.admits(stall.kind):
            _log.warn(
                "this node stalled for {stall_ms} ms: {advice}",
                stall_ms=stall.length_ms,
                kind=stall.kind,
                advice=_ADVICE[stall.kind],
            )

    def longest_since(self, since_s: float) -> Stall | None:
        return max(self._since(since_s), key=lambda stall: stall.length_ms, default=None)

    def total_since(self, since_s: float) -> float:
        """Return how many of the seconds since then belong to stalls."""
        return sum(min(stall.length_ms / 1000, stall.ended_s - since_s) for stall in self._since(since_s))

    def _since(self, since_s: float) -> list[Stall]:
        self.check()  # after a pause, the reactor may read the sockets before it runs the tick
        return [stall for stall in self._stalls if stall.ended_s >= since_s]

    def documents(self) -> list[StallDocument]:
        return [
            StallDocument(kind=stall.kind, length_ms=stall.length_ms, seconds_ago=round(self._now() - stall.ended_s, 3))
            for stall in self._stalls
        ]


def _kind_of(length_s: float, disk_s: float, busy_s: float) -> str | None:
    parts_s = {"disk": disk_s, "busy": busy_s, "paused": length_s - disk_s - busy_s}
    return next((kind for kind, part_s in parts_s.items() if part_s >= length_s * CLEAR_SHARE), None)
