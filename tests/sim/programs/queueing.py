"""A program whose tasks ask for one lock, one after the other.

The model checks the order of a queue in the store. This checks that clients and leaders keep a
waiter in that queue, over several requests.
"""

from __future__ import annotations

from minicloud.client import ClientError
from tests.sim.programs.holding import LOCKS, check_error
from tests.sim.programs.program import Program, expect

IN_ORDER = "waiters get a lock in the order in which they came"

TASKS = 4

APART_S = 0.15
"""Without a fault, a task has joined the queue by the time the next one asks."""

HOLD_S = (0.6, 1.2)
"""How long the first task keeps the lock. Meanwhile, the others have to repeat their requests."""

WAIT_S = 5.0


async def queue_for_lock(program: Program) -> None:
    """Check the order of the holders. According to the manual, a fault may cost a waiter its place."""
    fleet = program.fleet
    key = LOCKS + fleet.new_name("queue")
    began = program.log.newest
    began_s = fleet.world.clock.rightNow
    holders: list[int] = []
    running = set(range(TASKS))

    async def take(number: int) -> None:
        asked_s = fleet.world.clock.rightNow
        try:
            async with program.kv.lock(key, program.ttl_s, value=str(number), timeout_s=WAIT_S):
                holders.append(number)
                await program.pause(program.random.uniform(*HOLD_S) if number == 0 else 0.0)
        except ClientError as error:
            check_error(program, error, began, asked_s)
        running.remove(number)

    for number in range(TASKS):
        program.start(take(number))
        await program.pause(APART_S)
    while running:
        await program.pause(APART_S)
    if fleet.health.has_served_everywhere(program.host, began_s) and not program.log.has_restore_after(began):
        fleet.world.reached.add("queues for a lock")
        expect(f"the holders of {key}", holders, sorted(holders), IN_ORDER)
