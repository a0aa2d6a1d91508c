"""The clock of nodes and clients. It is monotonic and keeps running while the machine sleeps."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any


def _find_clock() -> Callable[[], float]:
    """On Linux and macOS, ``time.monotonic`` stops during a suspend.

    After waking up, a client could believe that it still holds an expired lock. It could also retry
    a request whose outcome the cluster has forgotten.

    On Windows before Python 3.13, ``time.monotonic`` advances in steps of 16 ms, so a key could
    expire one step too early.
    """
    if sys.platform == "win32":
        return time.perf_counter
    return partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


monotonic = _find_clock()  # in seconds


def make_monotonic(reactor: Any, monotonic: Callable[[], float] = monotonic) -> None:
    """Twisted's reactors use ``time.time`` for delayed calls (``ReactorBase.seconds``).

    If the wall clock were set back, all timers would be late. If it were set forward, they would
    all fire at once and start needless elections. Call this before anything measures time. Calls
    that are already scheduled keep their remaining delay.
    """
    now = reactor.seconds()
    waiting = [(call, call.getTime() - now) for call in reactor.getDelayedCalls()]
    # Assign through vars(), because the type checker does not allow an assignment to a method.
    vars(reactor)["seconds"] = monotonic
    for call, remaining_s in waiting:
        call.seconds = monotonic
        call.reset(max(0.0, remaining_s))
