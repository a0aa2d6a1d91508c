"""Limits the share of a node's time that goes to TLS handshakes.

A handshake costs as much as many requests. If handshakes took most of the time, the clients that
are already connected would time out and reconnect, which would cause even more handshakes.

A fixed number for each reactor turn cannot be the limit. A turn may include a sync, so on a slow
disk there are few turns in a second, although the processor is idle. Processor time cannot be the
measure either: a node in a throttled container is overloaded while it uses little of it. So we
measure how long the handshakes take on the clock.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ContextDecorator

from minicloud.http.limits import ACCEPTED_PER_TURN, MIN_TLS_ACCEPTED_PER_TURN, TLS_HANDSHAKE_SHARE

# The limit on both savings and debt: the share of one second. So an idle hour does not pay for a
# flood of handshakes, and a flood does not slow down new clients for long after it has ended.
MAX_BALANCE_S = 1.0 * TLS_HANDSHAKE_SHARE


class Stopwatch(ContextDecorator):
    """Reports how long a block takes.

    Most steps of a handshake end with SSLWantReadError. ``contextmanager`` would throw each of
    these into a generator, which makes a new connection measurably slower.
    """

    def __init__(self, now: Callable[[], float], report: Callable[[float], None]) -> None:
        self._now = now
        self._report = report

    def __enter__(self) -> None:
        self._began_at = self._now()

    def __exit__(self, *error: object) -> None:
        self._report(self._now() - self._began_at)


class HandshakeBudget:
    """An account of seconds. It grows as time passes, and handshakes are paid from it."""

    def __init__(self, now: Callable[[], float] = time.perf_counter) -> None:
        self._now = now
        self._balance_s = 0.0
        self._updated_at = now()

    def spending(self) -> Stopwatch:
        """Charge the time that a ``with`` block, or each call of a decorated function, takes."""
        return Stopwatch(self._now, self._charge)

    def _charge(self, seconds: float) -> None:
        self._balance_s -= seconds

    def accepts_per_turn(self) -> int:
        """Return how many connections the port may accept in this turn."""
        now = self._now()
        balance_s = self._balance_s + (now - self._updated_at) * TLS_HANDSHAKE_SHARE
        self._balance_s = max(-MAX_BALANCE_S, min(balance_s, MAX_BALANCE_S))
        self._updated_at = now
        return ACCEPTED_PER_TURN if self._balance_s > 0 else MIN_TLS_ACCEPTED_PER_TURN
