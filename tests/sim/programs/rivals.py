"""Programs that wait for a lock without a limit, and hold it for longer than its TTL."""

from __future__ import annotations

from attrs import Factory, define

from minicloud.client import ClientError
from minicloud.client.renewals import RENEW_AFTER
from tests.sim.programs.health import RECOVERY_S, RESPONSE_S
from tests.sim.programs.holding import LOCKS, check_error
from tests.sim.programs.program import AVAILABLE, Program
from tests.sim.violation import Violation

GIVES_UP_FIRST = "a holder gives its lock up before another gets it"

HELD_TTLS = 2
"""For how many TTLs the first holder keeps the lock. Its successor releases it at once."""

WAIT_ON_A_SERVER_S = 7.0
"""According to the reference, the wait for a lock tries another server within this time."""

LOOK_S = 0.5


@define(eq=False)
class Holder:
    """A program in the block of a lock, which its client has not yet told of a loss."""

    program: Program
    began: int
    """The newest index of the log before it asked for the lock."""


@define
class Rivalry:
    """What the programs believe about one lock."""

    holders: list[Holder] = Factory(list)
    turns: int = 0
    given_up_s: float = 0.0
    """When the last holder has left, by the world's clock."""


async def take_turn(program: Program) -> None:
    """Wait for a lock, and work until the client says that it is lost."""
    world = program.fleet.world
    name = f"{LOCKS}turns/{program.request.key}"
    rivalry = program.fleet.rivalries[name]
    holder = Holder(program, began=program.log.newest)
    began_s = world.clock.rightNow
    is_waiting = True

    def look() -> None:
        if is_waiting:
            _check_wait(program, rivalry, began_s)
            world.clock.call_in(LOOK_S, look)

    look()
    try:
        async with program.kv.lock(name, program.ttl_s, value=program.host.node_id) as held:
            is_waiting = False
            await _work(holder, rivalry, held)
    except ClientError as error:
        is_waiting = False
        check_error(program, error, holder.began, began_s)


async def _work(holder: Holder, rivalry: Rivalry, held) -> None:
    program = holder.program
    world = program.fleet.world

    def give_up(_loss: object = None) -> None:
        if holder in rivalry.holders:
            rivalry.holders.remove(holder)
            rivalry.given_up_s = world.clock.rightNow
            if held.is_lost and not program.log.has_restore_after(holder.began):
                _check_loss(program)

    for other in rivalry.holders:
        # A frozen holder needs a fence, and so does one whose lock a restore has deleted.
        if not (other.program.host.is_frozen or program.log.has_restore_after(min(other.began, holder.began))):
            detail = f"{program.host.node_id} gets {held.fence} while {other.program.host.node_id} still works"
            raise Violation(GIVES_UP_FIRST, detail)
    rivalry.holders.append(holder)
    rivalry.turns += 1
    if not program.host.uses_asyncio:  # AsyncClient cancels the block instead.
        held.lost.addBoth(give_up)
    try:
        if rivalry.turns == 1:
            await program.pause(HELD_TTLS * program.ttl_s)
        elif world.failed_minority:
            world.reached.add("locks passed on in a fault")
    finally:
        give_up()


def _check_loss(program: Program) -> None:
    """Check that the faults explain why no renewal has succeeded since one was due."""
    world = program.fleet.world
    each_server_s = program.ttl_s / 6  # according to the reference
    due_s = world.clock.rightNow - program.ttl_s * (1 - RENEW_AFTER)
    why = program.fleet.health.why_overdue(
        program.host, due_s, each_server_s=each_server_s, extra_s=each_server_s + RESPONSE_S
    )
    if why:
        world.violated(AVAILABLE, f"{why}: {program.host.node_id} loses a lock with a TTL of {program.ttl_s} s")


def _check_wait(program: Program, rivalry: Rivalry, began_s: float) -> None:
    """Check that a program does not wait for a lock that nobody uses.

    The lock can outlast its holder by one TTL, and a delayed request can block it for another.
    """
    if rivalry.holders:
        return
    why = program.fleet.health.why_overdue(
        program.host,
        max(began_s, rivalry.given_up_s),
        each_server_s=WAIT_ON_A_SERVER_S,
        extra_s=2 * program.ttl_s + RECOVERY_S,
    )
    if why:
        program.fleet.world.violated(AVAILABLE, f"{why}: {program.host.node_id} waits for a lock that nobody uses")
