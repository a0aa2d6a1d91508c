"""Measures how late the reactor's timers fire. A late timer means that something blocked the reactor."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

LAG_INTERVAL_S = 0.1
"""Time between two measurements. It is short enough to detect every stall that matters."""


class ReactorLag:
    """Sets a timer again and again, and reports how late it fires, in seconds."""

    def __init__(self, reactor: IReactorTime, report: Callable[[float], object]) -> None:
        self._reactor = reactor
        self._report = report
        self._call: IDelayedCall | None = None
        self._due_at = 0.0

    def start(self) -> None:
        """Start measuring."""
        self._due_at = self._reactor.seconds() + LAG_INTERVAL_S
        self._call = self._reactor.callLater(LAG_INTERVAL_S, self._measure)

    def stop(self) -> None:
        """Stop measuring. Stopping twice does nothing."""
        call, self._call = self._call, None
        if call is not None:
            call.cancel()

    def _measure(self) -> None:
        self._report(max(0.0, self._reactor.seconds() - self._due_at))
        self.start()
