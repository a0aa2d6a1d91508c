"""The clock of nodes and clients. It never goes back, and goes on while the machine sleeps."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any


def _find_clock() -> Callable[[], float]:
    """Return the clock of this system that also counts the time in which the machine was suspended.

    ``time.monotonic`` is not good enough. On Linux and macOS, it stops while the machine is suspended. A client would then believe that
    it still holds its lock, or retry a request after the cluster has forgotten its outcome.

    On Windows before Python 3.13, ``time.monotonic`` advances in steps of 16 ms, so a key could expire one step too early.
    """
    if sys.platform == "win32":
        return time.perf_counter
    return partial(time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


monotonic = _find_clock()
"""Returns the time in seconds."""


def make_monotonic(reactor: Any, monotonic: Callable[[], float] = monotonic) -> None:
    """Make ``reactor.seconds`` return the time of ``monotonic``, in seconds, and adjust pending delayed calls.

    Twisted's reactors use ``time.time`` for delayed calls (``twisted.internet.base.ReactorBase.seconds``). If the wall clock
    were set back, all timers would be late. If it were set forward, they would all fire at once and start needless elections.
    Call this before anything measures time.
    """
    now = reactor.seconds()
    waiting = [(call, call.getTime() - now) for call in reactor.getDelayedCalls()]
    # The type checker does not allow an assignment to a method.
    vars(reactor)["seconds"] = monotonic
    for call, remaining_s in waiting:
        call.seconds = monotonic
        call.reset(max(0.0, remaining_s))
