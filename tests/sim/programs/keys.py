"""Programs that read and write keys."""

from __future__ import annotations

from functools import partial

from minicloud.client import NotFound, NotModified, PreconditionFailed
from tests.sim.programs.log import State, values_of
from tests.sim.programs.program import PREFIX, Program, expect

COUNTER = f"{PREFIX}sum"

REPEATED_VALUE = b"the usual"
"""A value that programs write again and again, as a nightly job does."""


def revision_of(state: State, key: str) -> int | None:
    """Return the revision of a key, or None if it does not exist."""
    return state[key].revision if key in state else None


async def put(program: Program) -> None:
    """Store a value, which may expire."""
    key = program.key
    value = REPEATED_VALUE if program.random.random() < 0.3 else program.new_value()
    ttl_s = program.ttl_s if program.random.random() < 0.1 else None
    call = await program.write(f"put {key}", lambda note: program.kv.put(key, value, ttl=ttl_s, note=note))
    if not call.has_failed:
        entry = program.entry_of(call)
        expect(call, entry.changes, {key: value})
        expect(call, entry.after[key].ttl_ms, program.request.ttl_ms if ttl_s else 0)
        expect(call, call.result.created, key not in entry.before)


async def repeat(program: Program) -> None:
    """Write the same value several times, with two tokens. The history drops such repeats first."""
    for _ in range(program.random.randint(3, 5)):
        send = partial(program.random.choice((program.kv, program.kv, program.admin)).put, program.key, REPEATED_VALUE)
        await program.write(f"repeat {program.key}", lambda note, send=send: send(note=note))


async def get(program: Program) -> int | None:
    """Read a key. Return its revision, or None if that is not known."""
    key = program.key
    call = await program.call(f"get {key}", program.kv.get(key), refusals=(NotFound,))
    program.expect_room(call)
    if isinstance(call.error, NotFound):
        program.expect_sometime(call, lambda state: key not in state)
    if call.has_failed:
        return None
    found = call.result
    program.expect_sometime(
        call, lambda state: revision_of(state, key) == found.revision and state[key].value == found.value
    )
    return found.revision


async def compare_and_set(program: Program) -> None:
    """Read a key, and write it if it is still the same."""
    key = program.key
    revision = await get(program)
    value = program.new_value()
    send = partial(program.kv.put, key, value, if_revision=revision, if_absent=revision is None)
    call = await program.write(
        f"put {key} if at {revision}", lambda note: send(note=note), refusals=(PreconditionFailed,)
    )
    if isinstance(call.error, PreconditionFailed):
        current = call.error.current_revision
        program.expect_sometime(call, lambda state: revision_of(state, key) == current != revision)
    elif not call.has_failed:
        entry = program.entry_of(call)
        expect(call, revision_of(entry.before, key), revision)
        expect(call, entry.changes, {key: value})


async def wait_for_change(program: Program) -> None:
    """Read a key, and wait for its next change in a long poll."""
    key = program.key
    revision = await get(program)
    if revision is None:
        return
    waiting = program.kv.get(key, unless_revision=revision, wait_s=program.ttl_s)
    call = await program.call(f"wait for {key}", waiting, refusals=(NotFound, NotModified), extra_s=program.ttl_s)
    if isinstance(call.error, NotModified):
        program.expect_sometime(call, lambda state: revision_of(state, key) == revision)
    elif isinstance(call.error, NotFound):
        program.expect_sometime(call, lambda state: key not in state)
    elif not call.has_failed:
        program.expect_sometime(call, lambda state: revision_of(state, key) == call.result.revision)


async def delete(program: Program) -> None:
    """Delete a key."""
    key = program.key
    call = await program.write(f"delete {key}", lambda note: program.kv.delete(key, note=note))
    program.expect_room(call)
    if not call.has_failed:
        entry = program.entry_of(call)
        expect(call, call.result.deleted, key in entry.before)
        expect(call, entry.changes, {key: None} if key in entry.before else {})


async def delete_prefix(program: Program) -> None:
    """Delete the shared keys. That takes several steps if there are more than three."""
    prefix = f"{PREFIX}k"
    call = await program.write(
        f"delete {prefix}*", lambda note: program.kv.delete_prefix(prefix, note=note, raw_prefix=True), has_steps=True
    )
    program.expect_room(call)
    if not call.has_failed:
        program.expect_sometime(call, lambda state: not values_of(state, prefix))
        effects = program.log.effects_of(call.note)
        expect(call, [key for effect in effects for key in effect.changes if not key.startswith(prefix)], [])
        expect(call, list(call.result.revisions), [effect.revision for effect in effects])
        expect(call, call.result.deleted, sum(len(effect.changes) for effect in effects))


async def add(program: Program) -> None:
    """Add to a counter."""
    amount = program.random.randint(1, 1000)
    call = await program.write(f"add {amount}", lambda note: program.kv.add(COUNTER, amount, note=note))
    if not call.has_failed:
        entry = program.entry_of(call)
        total = amount + (int(entry.before[COUNTER].value) if COUNTER in entry.before else 0)
        expect(call, call.result.value, total)
        expect(call, entry.changes, {COUNTER: b"%d" % total})


async def transact(program: Program) -> None:
    """Move a key if it is still the same, and otherwise read it. Watches get two changes in one revision."""
    key = program.key
    target = f"{program.any_key()}/moved"
    revision = await get(program)
    value = program.new_value()
    send = partial(
        program.kv.txn,
        when=[{"key": key, "exists": False} if revision is None else {"key": key, "revision": revision}],
        then=[{"put": {"key": target, "value": value}}, {"delete": {"key": key}}],
        otherwise=[{"get": {"key": key}}],
    )
    call = await program.write(f"move {key} if at {revision}", lambda note: send(note=note))
    if call.has_failed:
        return
    entry = program.entry_of(call)
    expect(call, call.result.succeeded, revision_of(entry.before, key) == revision)
    if call.result.succeeded:
        expect(call, entry.changes, {target: value} if revision is None else {target: value, key: None})
    else:
        item = call.result.results[0]
        expect(call, entry.changes, {})
        expect(call, item and item.revision, revision_of(entry.before, key))


async def list_keys(program: Program) -> None:
    """Read one page with all keys."""
    call = await program.call("list", program.kv.page(PREFIX, limit=1000))
    program.expect_room(call)
    if not call.has_failed:
        listed = {item.key: item.value for item in call.result.items}
        expect(call, listed, values_of(program.state_at(call, call.result.revision), PREFIX))
