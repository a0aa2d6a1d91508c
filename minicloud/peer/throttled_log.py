"""Logs a repeated problem with a peer only once a minute."""

from __future__ import annotations

from attrs import define, field
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

INTERVAL_S = 60.0
"""Shortest time between log lines about the same problem. An unreachable peer would otherwise be logged every two seconds."""

MAX_REMEMBERED = 1024
"""How many problems are remembered: enough for every cause and every member. At this limit, all of them are forgotten."""


@define
class _Logged:
    at_s: float
    suppressed: int = 0


@define
class ThrottledLog:
    """Logs the same problem at most once per INTERVAL_S."""

    clock: IReactorTime
    log: Logger
    _logged: dict[tuple[str, str], _Logged] = field(factory=dict, init=False)

    def warn(self, cause: str, about: str, text: str) -> None:
        """Log a warning, unless this cause was logged about the same peer less than INTERVAL_S ago.

        Args:
            cause: stable name of the problem.
            about: the peer, or empty if it is unknown.
            text: the line to log.
        """
        now_s = self.clock.seconds()
        previous = self._logged.get((cause, about))
        if previous is not None and now_s - previous.at_s < INTERVAL_S:
            previous.suppressed += 1
            return
        if len(self._logged) >= MAX_REMEMBERED:
            self._logged.clear()
        self._logged[cause, about] = _Logged(now_s)
        again = (
            f" (and {previous.suppressed} more times since the last such line)"
            if previous and previous.suppressed
            else ""
        )
        self.log.warn("{text}", text=text + again, cause=cause, peer=about)
