"""The clock for the uses of tokens: this node's, but corrected if most members disagree with it."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from minicloud.common.limits import MAX_CLOCK_OFFSET_S
from minicloud.web.member_clocks import MemberClocks

TRUST_S = 60.0  # How long a comparison holds if it has found this node's clock right.

DOUBT_S = 3.0  # The same otherwise. Somebody may be setting the clocks one after another.


class UseClock:
    """``now`` returns a monotonic time in seconds, and ``wall_s`` returns Unix time."""

    def __init__(self, members: MemberClocks, now: Callable[[], float], wall_s: Callable[[], float]) -> None:
        self._members = members
        self._now = now
        self._wall_s = wall_s
        self._error_s: float | None = None
        self._holds_until_s = -inf
        self._epoch_s = 0.0  # The difference of our two clocks at the comparison. It changes if one is set.

    async def compare(self) -> None:
        """Compare the clock with the other members', unless the last comparison still holds."""
        if not self._holds:
            epoch_s = self._wall_s() - self._now()
            self._error_s = await self._members.proven_error_s()
            self._holds_until_s = self._now() + (TRUST_S if self._error_s == 0 else DOUBT_S)
            self._epoch_s = epoch_s

    @property
    def _holds(self) -> bool:
        was_set = abs(self._wall_s() - self._now() - self._epoch_s) > MAX_CLOCK_OFFSET_S
        return self._now() < self._holds_until_s and not was_set

    def now_ms(self) -> int:
        error_s = self._error_s if self._error_s and self._holds else 0.0
        return max(1, int((self._wall_s() - error_s) * 1000))

    def seems_future(self, time_ms: int) -> bool:
        return time_ms > self.now_ms() + MAX_CLOCK_OFFSET_S * 1000

    def is_future(self, time_ms: int) -> bool:
        """Return whether the clocks of a majority have just shown that the time is yet to come."""
        return self.seems_future(time_ms) and self._error_s is not None and self._holds
