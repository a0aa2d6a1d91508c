"""Programs whose first attempt is stuck in a proxy's kernel, and arrives at the worst moment.

The proxy closes the client's connection, so the client retries at once. Each program then removes
whatever would stop the first attempt by chance, and lets that attempt arrive.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from minicloud.client import ClientError, Conflict, LockTaken, NotFound
from tests.sim.programs.holding import LOCKS, check_error
from tests.sim.programs.program import PREFIX, UPLOAD_S, Program, expect

REFUSED_LOCK = "a refused lock is not taken later"
RELEASED_LOCK = "a released lock is not taken again"


@contextmanager
def first_attempt_delayed(program: Program, name: str) -> Iterator[None]:
    """Delay the next request that contains ``name``, until the end of the block."""
    program.fleet.health.disturb()
    with program.fleet.servers.tcp.delaying(program.host.node_id, name.encode("ascii")):
        yield


def unique_name(program: Program) -> str:
    """Return a name that is not a part of any other."""
    return f"{program.fleet.new_name('late')}-key"


async def refused_move(program: Program) -> None:
    """Move a key onto one that exists. Then delete the obstacle."""
    kv = program.kv
    name = unique_name(program)
    source = f"{PREFIX}{name}-source"
    target = f"{PREFIX}{name}-target"
    puts = [{"put": {"key": key, "value": program.new_value()}} for key in (source, target)]
    if (await program.write(f"put {source} and {target}", lambda note: kv.txn(then=puts, note=note))).has_failed:
        return
    with first_attempt_delayed(program, name):
        moved = await program.write(
            f"move {source}",
            lambda note: kv.move(source, target, note=note),
            refusals=(Conflict, NotFound),
            extra_s=UPLOAD_S,
        )
        # With the same token, this write would use up the move's Idempotency-Key: both are in one series.
        await program.write(f"delete {target}", lambda note: program.admin.delete(target, note=note))
    if isinstance(moved.error, Conflict):
        program.fleet.world.reached.add("late refused writes")


async def refused_lock(program: Program) -> None:
    """Try a lock that is taken. Then free it."""
    kv = program.kv
    name = unique_name(program)
    key = LOCKS + name
    taken = await program.write(f"put {key}", lambda note: kv.put(key, b"", ttl=program.ttl_s, note=note))
    if taken.has_failed:
        return
    with first_attempt_delayed(program, name):
        if isinstance(await _take_and_release(program, key), LockTaken):
            program.fleet.world.reached.add("late refused locks")
            _expect_no_holder(program, key, REFUSED_LOCK)
            await program.write(f"delete {key}", lambda note: kv.delete(key, note=note))


async def released_lock(program: Program) -> None:
    """Take a lock, and release it."""
    name = unique_name(program)
    key = LOCKS + name
    began = program.log.newest
    with first_attempt_delayed(program, name):
        await _take_and_release(program, key)
        # A client does not report that its release has failed, so ask the log.
        if any((change.key, change.kind) == (key, "delete") for change in program.log.changes_after(began)):
            program.fleet.world.reached.add("late released locks")
            _expect_no_holder(program, key, RELEASED_LOCK)


async def _take_and_release(program: Program, key: str) -> ClientError | None:
    began = program.log.newest
    began_s = program.fleet.world.clock.rightNow
    try:
        async with program.kv.lock(key, program.ttl_s, value=program.host.node_id, timeout_s=0):
            pass
    except ClientError as error:
        check_error(program, error, began, began_s)
        return error
    return None


def _expect_no_holder(program: Program, key: str, promise: str) -> None:
    """Check that nobody takes the lock from now on. The manual allows that after an election."""
    log = program.log
    entries = program.fleet.world.invariants.state_machine_safety.applied
    since = log.newest

    def check() -> None:
        puts = [log.index_of(each.revision) for each in log.changes_after(0) if each.key == key and each.record]
        late = [index for index in puts if index > since and entries[index].term == entries[puts[0]].term]
        expect(f"the entries that take {key}", late, [], promise)

    program.fleet.final_checks.append(check)
