"""Simulated time. There is one clock for the world. Each process has its own clock, which may run fast or slow, or leap."""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.error import AlreadyCalled, AlreadyCancelled
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import Clock
from zope.interface import implementer

if TYPE_CHECKING:
    from tests.sim.process import AnyProcess

TICK = "tick"
"""The kind of call for a node's tick. Its effects follow in another call at the same moment, the driver's drain."""


class WorldClock(Clock):
    """Twisted's Clock with a heap. The original sorts a list at each call.

    Calls that are due at the same moment run in the order in which they were scheduled.
    """

    def __init__(self) -> None:
        super().__init__()
        self._heap: list[tuple[float, int, Callable[..., Any], tuple[Any, ...]]] = []
        self._count = 0

    def call_at(self, when: float, function: Callable[..., Any], *args: Any) -> None:
        """Schedule a call for a time in seconds. It cannot be cancelled."""
        self._count += 1
        now = self.rightNow
        heapq.heappush(self._heap, (when if when > now else now, self._count, function, args))

    def call_in(self, delay_s: float, function: Callable[..., Any], *args: Any) -> None:
        """Schedule a call after a delay in seconds. It cannot be cancelled."""
        self.call_at(self.rightNow + delay_s, function, *args)

    def run_next(self, until: float = math.inf) -> bool:
        """Advance to the next call, and make it. Return False if no call is due before ``until``."""
        if not self._heap or self._heap[0][0] > until:
            return False
        self.rightNow, _, function, args = heapq.heappop(self._heap)
        function(*args)
        return True


@implementer(IDelayedCall)
class ProcessCall:
    """A scheduled call of a process. Its time is that of the process's own clock."""

    __slots__ = ("_args", "_clock", "_function", "_kw", "_state", "due", "name", "version")

    def __init__(self, clock: ProcessClock, due: float, function: Callable[..., Any], args: Any, kw: Any) -> None:
        self.due = due
        self.name: str = getattr(function, "__name__", "")
        self.version = 0
        """Number of times that the call was scheduled. Older entries in the heap of the world's clock are ignored."""
        self._clock = clock
        self._function = function
        self._args = args
        self._kw = kw
        self._state = ""

    def __str__(self) -> str:
        """Describe the call for a report. A LoopingCall has no name, but shows its function."""
        return self.name or str(self._function)

    def run(self) -> None:
        """Make the call, unless it was cancelled while the process was paused."""
        if not self._state:
            self._state = "called"
            self._function(*self._args, **self._kw)

    def active(self) -> bool:
        return not self._state

    def cancel(self) -> None:
        self._check_active()
        self._state = "cancelled"
        self._clock.forget(self)

    def getTime(self) -> float:
        return self.due

    def reset(self, seconds_from_now: float) -> None:
        self._check_active()
        self._clock.move(self, self._clock.seconds() + seconds_from_now)

    def delay(self, seconds_later: float) -> None:
        self._check_active()
        self._clock.move(self, self.due + seconds_later)

    def _check_active(self) -> None:
        if self._state:
            raise AlreadyCalled() if self._state == "called" else AlreadyCancelled()


@implementer(IReactorTime)
class ProcessClock:
    """The monotonic clock of a process, which runs ``rate`` times as fast as the world's clock."""

    def __init__(self, world_clock: WorldClock, process: AnyProcess, rate: float, booted_at_s: float) -> None:
        self._world = world_clock
        self._process = process
        self._rate = rate
        self._offset = 1000.0 + world_clock.rightNow - booted_at_s  # like Linux, count from the machine's boot
        self._since = world_clock.rightNow
        self._pending: dict[ProcessCall, None] = {}

    def seconds(self) -> float:
        """Return the time of this clock. It also advances while the process waits for its disk."""
        now = self._world.rightNow
        busy_until = self._process.busy_until
        return self._offset + ((now if now > busy_until else busy_until) - self._since) * self._rate

    def callLater(self, delay: float, function: Callable[..., Any], *args: Any, **kw: Any) -> ProcessCall:
        call = ProcessCall(self, self.seconds() + delay, function, args, kw)
        self._pending[call] = None
        self._set(call)
        return call

    def getDelayedCalls(self) -> list[ProcessCall]:
        return list(self._pending)

    def leap(self, seconds: float) -> None:
        """Advance the clock at once, as when a suspended machine resumes. Timers that were due in between are due now."""
        self._offset += seconds
        for call in list(self._pending):
            self._set(call)

    def move(self, call: ProcessCall, due: float) -> None:
        """Schedule a call for another time."""
        call.due = due
        self._set(call)

    def forget(self, call: ProcessCall) -> None:
        """Remove a cancelled call."""
        self._pending.pop(call, None)

    def _set(self, call: ProcessCall) -> None:
        call.version += 1
        when = self._since + (call.due - self._offset) / self._rate
        self._world.call_at(when, self._fire, call, call.version)

    def _fire(self, call: ProcessCall, version: int) -> None:
        if call.version == version and call in self._pending:
            del self._pending[call]
            self._process.run(TICK if call.name == "_tick" else "timer", call.run)
