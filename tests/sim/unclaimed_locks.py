"""Locks that a waiter gets just after its connection has broken.

No client knows that it holds such a lock, so the leader releases it with a Delete of its own.
``log_order`` checks those Deletes. The connection must break within about one round trip, so other
clients hardly ever bring this about.
"""

from __future__ import annotations

from random import Random

from minicloud.kv.commands import Acquire, Delete, Fence
from minicloud.kv.outcomes import Acquired
from minicloud.node import lock_waiters
from tests.sim.plan import Plan, Request
from tests.sim.scripted import ScriptedClient

HANG_UP = "hang_up"
"""The ``Request.kind`` of HangUpClient."""

HANG_UP_SHARE = 0.4
"""Share of the plans with all operations that have such clients."""

TTL_MS = 2000
"""Longer than the leader waits before it releases a lock."""

QUEUED_S = 0.05
"""Time in which a request usually reaches the queue."""

HANGS_UP_S = (0.002, 0.008)
"""When the waiter's connection breaks, counted from when the holder sends its release."""


class HangUpClient(ScriptedClient):
    """A holder that releases its lock, and a waiter that hangs up at that moment."""

    async def _run(self) -> None:
        key = self._request.key
        held = await self._propose(self._acquire("holder"))
        if not isinstance(held, Acquired):
            return
        waiting = self._clients.write(self._acquire("waiter"), self._via)
        await self._pause(QUEUED_S)
        self._clients.write(Delete(key, fence=Fence(key, held.create_revision)), self._via)
        await self._pause(self._random.uniform(*HANGS_UP_S))
        self._clients.hang_up(waiting)
        if waiting.status != "done":  # It asks again, before or after the leader's release.
            await self._pause(self._random.uniform(0, 2 * (lock_waiters.GRACE_S + lock_waiters.REVIEW_S)))
            await self._propose(self._acquire("waiter"))

    def _acquire(self, ticket: str) -> Acquire:
        return Acquire(self._request.key, self._clients.new_value(), TTL_MS, ticket, "queue")


def with_hang_ups(plan: Plan) -> Plan:
    """Return the plan, or one with a few more clients. The rest of the plan stays as it is."""
    random = Random(f"hang-ups of {plan.seed}")
    if not plan.settings.all_operations or random.random() >= HANG_UP_SHARE:
        return plan
    added = [
        Request(random.uniform(0.5, plan.length_s), HANG_UP, f"k/turn{number}", random.random(), amount=random.random())
        for number in range(random.randint(2, 4))
    ]
    return plan.only(plan.faults, sorted((*plan.requests, *added), key=lambda request: request.at_s))
