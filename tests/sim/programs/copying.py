"""Programs that copy and move between a few folders, and programs that change those folders meanwhile.

``copy_model`` knows what is right.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve

from minicloud.client import ClientError, Conflict, LockLost, NotFound, RewriteResult
from minicloud.kv import commands
from tests.sim.history_model import is_kept
from tests.sim.programs.copy_model import CopyModel
from tests.sim.programs.holding import check_error
from tests.sim.programs.keys import REPEATED_VALUE
from tests.sim.programs.program import HAS_REASON, PREFIX, UPLOAD_S, MethodCall, Program, Unverifiable, expect
from tests.sim.programs.reviewing import ONLY_SHOWN, listed_edits, take_time
from tests.sim.programs.undoing import NO_MIX, Edits, check_counts, edits_of
from tests.sim.violation import Violation

TRUE_COPY = "a copy has its source's keys, and a move loses none"

FOLDERS = (f"{PREFIX}shop/", f"{PREFIX}shop2/", f"{PREFIX}staging/")

NAMES = ("a", "b", "db/host", "z")
"""The keys in each folder. A search pauses after two keys."""

RARE_NAMES = ("new1", "new2", "new3")
"""Keys that a folder often lacks. There are only a few, so that the folders stay small."""

MARKER = "db/"
"""An empty key, as Consul's tools create for a folder."""

COPY_MODES = (None, "only_new", "overwrite", "exact")
MOVE_MODES = (None, "overwrite")
CHOSEN_MODES = (None, "only_new", "overwrite")

REFUSALS = (Conflict, NotFound)


# Programs that change the folders


async def fill_folder(program: Program) -> None:
    """Import some keys into a folder. Some have flags, are not UTF-8, expire, or equal other keys."""
    random = program.random
    folder = random.choice(FOLDERS)
    names = random.sample((*NAMES, MARKER), random.randint(1, len(NAMES)))
    lines = b"".join(_import_line(program, folder + name) for name in names)
    await program.write(
        f"import {names} into {folder}",
        lambda note: program.kv.import_lines(lines, note=note),
        extra_s=UPLOAD_S,
        has_steps=True,
    )


def _import_line(program: Program, key: str) -> bytes:
    random = program.random
    values = (REPEATED_VALUE, program.new_value(), b"\xff\x00" + program.new_value())
    value = b"" if key.endswith(MARKER) else random.choice(values)
    fields = {"key": key, "value_base64": b64encode(value).decode(), "flags": random.choice((0, 0, 7, 2**64 - 1))}
    if random.random() < 0.1:
        fields["expires_in"] = f"{program.request.ttl_ms}ms"
    return json.dumps(fields).encode() + b"\n"


async def edit_folder(program: Program) -> None:
    """Change a folder several times. Each revision changes several keys, so a torn read shows."""
    random = program.random
    folder = random.choice(FOLDERS)
    for _ in range(3):
        deleted, *written = random.sample([folder + name for name in NAMES], 3)
        puts = [{"put": {"key": key, "value": program.new_value()}} for key in written]
        send = partial(program.kv.txn, then=[*puts, {"delete": {"key": deleted}}])
        await program.write(f"put {written}, delete {deleted}", lambda note, send=send: send(note=note))


async def lock_in_folder(program: Program) -> None:
    """Hold a lock in a folder. Its name may be that of an ordinary key in another folder."""
    name = program.random.choice(FOLDERS) + program.random.choice(("lock", NAMES[0]))
    began = program.log.newest
    began_s = program.fleet.world.clock.rightNow
    try:
        async with program.kv.lock(name, program.ttl_s, value=program.host.node_id, timeout_s=0):
            await program.pause(program.ttl_s)
    except ClientError as error:
        # The other programs may delete this lock.
        is_touched = any(
            name in effect.changes and effect.index > began
            for write in program.fleet.writes
            for effect in program.log.effects_of(write.note)
        )
        if not (isinstance(error, LockLost) and is_touched):
            check_error(program, error, began, began_s)


# Programs that copy and move


async def copy(program: Program) -> None:
    """Copy a key or a folder, in any mode."""
    await _write(program, _draw(program, is_move=False))


async def move(program: Program) -> None:
    """Move a key or a folder, in any mode."""
    await _write(program, _draw(program, is_move=True))


async def move_both_ways(program: Program) -> None:
    """Make two keys or folders equal, and then move each onto the other at the same time."""
    forth = _draw(program, is_move=True)
    back = evolve(forth, source=forth.target, target=forth.source)
    await _write(program, evolve(forth, mode="exact", is_move=False))
    await race(program, partial(_write, program, forth), partial(_write, program, back))


async def copy_during_a_put(program: Program) -> None:
    """Add a key to the source of a move, or to the target of an exact copy. No edit names that key."""
    source, target = program.random.sample(FOLDERS, 2)
    is_move = program.random.random() < 0.5
    model = CopyModel(source, target, "overwrite" if is_move else "exact", is_move)
    key = (source if is_move else target) + program.random.choice(RARE_NAMES)
    send = partial(program.kv.put, key, program.new_value())
    put = partial(program.write, f"put {key}", lambda note: send(note=note))
    await race(program, put, partial(_write, program, model))


async def copy_chosen(program: Program) -> None:
    """Copy one or two keys of a folder, at once or after a dry run."""
    random = program.random
    source, target = random.sample(FOLDERS, 2)
    names = tuple(random.sample(NAMES, random.randint(1, 2)))
    model = CopyModel(source, target, random.choice(CHOSEN_MODES), is_move=False, names=names)
    await random.choice((_write, _review))(program, model)


async def review_copy(program: Program) -> None:
    """Make a dry run of a copy or a move, and later write with its plan."""
    await _review(program, _draw(program, is_move=program.random.random() < 0.5))


async def _review(program: Program, model: CopyModel) -> None:
    sending = _send(program, model, dry_run=True)
    dry_run = await program.call(f"dry run of {model}", sending, refusals=REFUSALS)
    if dry_run.has_failed:
        _check_refusal(program, model, dry_run, since=dry_run.began)
        return
    _check_result(program, model, dry_run, listed_edits(dry_run.result))
    await take_time(program)
    call = await _write(program, model, dry_run)
    program.fleet.final_checks.append(partial(check_only_shown, program, dry_run.result, call))
    if not call.has_failed:
        expect(call, edits_of(program, call), listed_edits(dry_run.result), ONLY_SHOWN)
        if call.result.revisions:
            program.fleet.world.reached.add("copies with a plan")


async def race(program: Program, *rivals: Callable[[], Awaitable[MethodCall]]) -> None:
    """Begin some calls at the same time, and wait until all have ended."""
    running = list(rivals)

    async def run(rival: Callable[[], Awaitable[MethodCall]]) -> None:
        with suppress(Unverifiable):
            await rival()
        running.remove(rival)

    for rival in rivals:
        program.start(run(rival))
    while running:
        await program.pause(program.ttl_s)


def _draw(program: Program, *, is_move: bool) -> CopyModel:
    random = program.random
    source, target = random.sample(FOLDERS, 2)
    shape = random.choice(("folder", "folder", "excluding", "subfolder", "key", "key"))
    if shape == "subfolder":
        source += MARKER
        target += MARKER
    elif shape == "key":
        source += random.choice(NAMES)
        target += random.choice(NAMES)
    mode = random.choice(MOVE_MODES if is_move else COPY_MODES)
    return CopyModel(source, target, mode, is_move, excluded=(MARKER,) if shape == "excluding" and not is_move else ())


def _send(program: Program, model: CopyModel, **options: Any) -> Awaitable[RewriteResult]:
    method = program.kv.move if model.is_move else partial(program.kv.copy, keys=model.names, exclude=model.excluded)
    return method(model.source, model.target, mode=model.mode, **options)


async def _write(program: Program, model: CopyModel, dry_run: MethodCall | None = None) -> MethodCall:
    """Copy or move. ``Program.write`` checks that all attempts together write at most one revision."""
    plan = dry_run and dry_run.result.plan
    call = await program.write(
        f"{model} with the plan {plan}",
        lambda note: _send(program, model, if_plan=plan, note=note),
        refusals=REFUSALS,
    )
    program.fleet.final_checks.append(partial(_check_entries, program, model, call))
    if call.has_failed:
        _check_refusal(program, model, call, since=(dry_run or call).began)
    else:
        _check_result(program, model, call, edits_of(program, call))
        if not call.result.revisions:
            reported = program.state_at(call, call.result.revision)
            expect(call, model.is_done_in(reported, program.states_during(call)), True, NO_MIX)
    return call


# Checks


def _check_result(program: Program, model: CopyModel, call: MethodCall, edits: Edits) -> None:
    """Check the response to a write or a dry run that has just succeeded."""
    states = program.states_during(call)
    if not model.allows_plan(edits, states):
        raise Violation(TRUE_COPY, f"no state of the source leads to {edits}: {call}")
    check_counts(call, edits, TRUE_COPY)
    skipped = set(call.result.skipped)
    always_in_use = set.intersection(*map(model.keys_in_use, states))
    ever_in_use = {key for state in states for key in state if model.concerns(key) and not is_kept(state[key])}
    unlisted = always_in_use - skipped
    if len(call.result.skipped) == commands.MAX_EDITS and all(key.startswith(model.source) for key in skipped):
        # The list is full. The source's keys are in order, so only later ones may be missing.
        unlisted = {key for key in unlisted if key < max(skipped)}
    expect(call, unlisted, set(), TRUE_COPY)
    expect(call, skipped - ever_in_use, set(), TRUE_COPY)
    if skipped:
        program.fleet.world.reached.add("copies that skip keys")


def _check_refusal(program: Program, model: CopyModel, call: MethodCall, *, since: int) -> None:
    """A refusal needs a reason in the keys, or a race with a write after the entry ``since``."""
    log = program.log
    has_raced = log.has_restore_after(since) or any(model.concerns(each.key) for each in log.changes_after(since))
    if isinstance(call.error, NotFound):
        program.expect_sometime(call, model.is_missing)
    elif isinstance(call.error, Conflict) and call.error.problem.code == "too_many":
        expect(call, has_raced or model.count_edits(log.state) > commands.MAX_EDITS, True, HAS_REASON)
    elif isinstance(call.error, Conflict):
        expect(call, has_raced or model.has_conflict(log.state), True, HAS_REASON)


def _check_entries(program: Program, model: CopyModel, call: MethodCall) -> None:
    """Check what a write has done by the end of the run, even if its program never learnt that."""
    for entry in program.log.effects_of(call.note):
        if not model.allows_entry(entry, program.log.model.states[call.began : entry.index]):
            before = {key: record for key, record in entry.before.items() if model.concerns(key)}
            raise Violation(TRUE_COPY, f"entry {entry.index} has written {entry.changes} over {before}: {call}")
        verb = "moves" if model.is_move else "copies"
        program.fleet.world.reached.add(f"{verb} with mode {model.mode or 'default'}")
        if model.excluded:
            program.fleet.world.reached.add("copies that exclude keys")
        if model.names is not None:
            program.fleet.world.reached.add("copies of chosen keys")


def check_only_shown(program: Program, shown: RewriteResult, call: MethodCall) -> None:
    """A write with a plan makes the shown edits, and replaces no value that is newer than the plan."""
    for entry in program.log.effects_of(call.note):
        expect(call, entry.changes, listed_edits(shown), ONLY_SHOWN)
        newer = [key for key in entry.changes if key in entry.before and entry.before[key].revision > shown.revision]
        expect(call, newer, [], ONLY_SHOWN)
