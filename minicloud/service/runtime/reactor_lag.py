"""Measures how late the reactor's timers fire, which shows how long something has blocked it."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

LAG_INTERVAL_S = 0.1  # short enough to detect every stall that matters


async def measure_lag(reactor: IReactorTime, report: Callable[[float], object]) -> None:
    """Set a timer again and again, and report how late it fires, in seconds."""
    while True:
        due_s = reactor.seconds() + LAG_INTERVAL_S
        await deferLater(reactor, LAG_INTERVAL_S)
        report(max(0.0, reactor.seconds() - due_s))
