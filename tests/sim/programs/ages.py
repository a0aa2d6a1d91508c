"""What an age such as ``300ms`` may mean. It is counted on the leader's clock, which a follower knows roughly."""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from minicloud.client import ErrorResponse
from minicloud.kv.history.versions import CLOCK_TOLERANCE_MS
from tests.sim.programs.program import HAS_REASON, MethodCall, Program, expect

AGES_MS = (20, 100, 300, 1000)

WRONG_CLOCK = "bad_parameter"
"""The code of the refusal of an age. See ``Age.check_refusal``."""


class TimeSpan(NamedTuple):
    """Unix times in milliseconds. Both are included."""

    earliest_ms: float
    latest_ms: float


class Age:
    """An age for one call. Make it just before the call, and ask it just after."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._age_ms = program.random.choice(AGES_MS)
        machines = program.fleet.world.machines.values()
        self._running = [machine.process for machine in machines if machine.process is not None]
        self._slowest_s = min((process.wall_s() for process in self._running), default=0.0)
        self._port_count = len(program.fleet.servers.ports)

    def __str__(self) -> str:
        return f"{self._age_ms}ms"

    def times(self) -> TimeSpan:
        """Return the times that it may have meant."""
        started = list(self._program.fleet.servers.ports)[self._port_count :]
        slowest_s = 0.0 if started else self._slowest_s  # A clock begins anew when its machine boots.
        fastest_s = max((process.wall_s() for process in self._running + started), default=inf)
        return TimeSpan(slowest_s * 1000 - self._age_ms - 1, fastest_s * 1000 - self._age_ms)

    def check_refusal(self, call: MethodCall) -> None:
        """Check that the age was refused only if the times have fallen, or a clock is behind them."""
        if isinstance(call.error, ErrorResponse) and call.error.problem.code == WRONG_CLOCK:
            history = self._program.log.model.history
            slowest_ms = self.times().earliest_ms + self._age_ms
            is_behind = history.highest_time_ms > slowest_ms + CLOCK_TOLERANCE_MS
            expect(call, "pass a revision" in call.error.problem.detail, True, HAS_REASON)
            expect(call, history.have_times_fallen or is_behind, True, HAS_REASON)

    def revisions(self, call: MethodCall, prefix: str) -> range:
        """Return the revisions that it may have meant for the keys with a prefix."""
        model = self._program.log.model
        history = model.history.states[-1]
        times = self.times()
        certainly_before = [
            each.revision
            for key, versions in history.promised.items()
            for each in versions
            if key.startswith(prefix)
            and each.revision <= model.revisions[call.began]
            and 0 < each.time_ms < times.earliest_ms
        ]
        # After a change of leader, a later revision may have an earlier time.
        possibly_before = [
            each.revision
            for versions in history.versions.values()
            for each in versions
            if each.time_ms <= times.latest_ms
        ]
        last_possible = max(possibly_before, default=0)
        after = [each.revision for versions in history.versions.values() for each in versions]
        end = min((revision for revision in after if revision > last_possible), default=model.revisions[-1] + 1)
        return range(max(certainly_before, default=0), end)
