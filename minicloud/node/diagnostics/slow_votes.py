"""Warns if the disk is so slow that elections can fail.

A voter must sync its vote before it replies. If that takes longer than the election timeout, the
candidate has given up by then, and begins another election. That looks like a network failure.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from minicloud.common.throttle import Throttle

_log = Logger(namespace="minicloud.node.slow_votes")  # Users' log filters know this name.


class SlowVoteWarning:
    """Compares the time for saving a vote with the shortest election timeout."""

    def __init__(self, election_timeout_ms: tuple[int, int], now: Callable[[], float]) -> None:
        self._timeout_ms = election_timeout_ms
        self._warnings = Throttle(now)

    def vote_saved(self, took_s: float) -> None:
        took_ms = round(took_s * 1000)
        if took_ms >= min(self._timeout_ms) and self._warnings.admits():
            _log.warn(
                "the disk took {took_ms} ms to sync a vote, and election_timeout_ms is {timeout_ms}, so elections "
                "can fail. Use a faster disk, or raise election_timeout_ms well above that time on every node",
                took_ms=took_ms,
                timeout_ms=list(self._timeout_ms),
            )
