"""Programs that change a few keys at once. They share the folders of ``copying``.

The checks share no code with the planner.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from functools import partial
from typing import Any

from attrs import frozen

from minicloud.client import Conflict, RewriteResult
from minicloud.kv import commands
from minicloud.kv.records import extras_of
from tests.sim.history_model import is_kept
from tests.sim.programs.copying import FOLDERS, NAMES, RARE_NAMES, check_only_shown, race
from tests.sim.programs.log import State
from tests.sim.programs.program import HAS_REASON, UPLOAD_S, MethodCall, Program, expect
from tests.sim.programs.reviewing import ONLY_SHOWN, listed_edits, take_time
from tests.sim.programs.undoing import NO_MIX, Edits, check_counts, edits_of

TRUE_MERGE = "a merge changes only its keys, and only if its conditions hold"


@frozen
class Merge:
    """One merge. All its keys include the prefix."""

    prefix: str
    wanted: Edits
    """The new values; None deletes a key."""
    revisions: dict[str, int]

    def send(self, program: Program, **options: Any) -> Awaitable[RewriteResult]:
        """Call the client."""
        named = {key.removeprefix(self.prefix): value for key, value in self.wanted.items()}
        return program.kv.apply(
            self.prefix,
            {name: value for name, value in named.items() if value is not None},
            merge=True,
            raw_prefix=not self.prefix,
            delete=[name for name, value in named.items() if value is None],
            if_revisions={key.removeprefix(self.prefix): seen for key, seen in self.revisions.items()},
            **options,
        )

    def is_in_the_way(self, key: str, state: State) -> bool:
        """Return whether a key fails its condition, expires, or is a lock."""
        if key in state and not is_kept(state[key]):
            return True
        return key in self.revisions and self.revisions[key] != _revision(key, state)

    def changes(self, key: str, state: State) -> bool:
        """Return whether the key must be written or deleted."""
        if key not in state:
            return self.wanted[key] is not None
        return key in self.revisions or state[key].value != self.wanted[key]


def _revision(key: str, state: State) -> int:
    return state[key].revision if key in state else 0


async def merge(program: Program) -> None:
    """Write and delete some keys. The conditions may be outdated by then."""
    drawn = _draw(program)
    await take_time(program)
    await _write(program, drawn)


async def review_merge(program: Program) -> None:
    """Make a dry run of a merge, and later write with its plan."""
    drawn = _draw(program)
    sending = drawn.send(program, dry_run=True)
    dry_run = await program.call(f"dry run of {drawn}", sending, refusals=(Conflict,), extra_s=UPLOAD_S)
    if dry_run.has_failed:
        _check_refusal(program, drawn, dry_run, since=dry_run.began)
        return
    shown = listed_edits(dry_run.result)
    _check_edits(drawn, dry_run, shown, program.states_during(dry_run))
    check_counts(dry_run, shown, TRUE_MERGE)
    await take_time(program)
    call = await _write(program, drawn, dry_run)
    program.fleet.final_checks.append(partial(check_only_shown, program, dry_run.result, call))
    if not call.has_failed:
        expect(call, edits_of(program, call), shown, ONLY_SHOWN)
        program.fleet.world.reached.add("merges with a plan")


async def merge_against_each_other(program: Program) -> None:
    """Race two merges, each of which changes a key that the other one expects to stay as it is.

    With conditions, one of them must fail. Without, they must take effect one after the other.
    """
    state = program.log.state
    folder = program.random.choice(FOLDERS)
    keys = [folder + name for name in program.random.sample((*NAMES, *RARE_NAMES), 2)]
    present = {key: state[key].value if key in state else None for key in keys}
    revisions = {key: _revision(key, state) for key in keys} if program.random.random() < 0.5 else {}
    rivals = [Merge(folder, present | {key: program.new_value()}, revisions) for key in keys]
    await race(program, *(partial(_write, program, rival) for rival in rivals))


def _draw(program: Program) -> Merge:
    random = program.random
    state = program.log.state
    folder = random.choice(FOLDERS)
    wanted: Edits = {}
    for name in random.sample((*NAMES, RARE_NAMES[0]), random.randint(1, 3)):
        record = state.get(folder + name)
        wanted[folder + name] = random.choice((program.new_value(), program.new_value(), record and record.value, None))
    revisions = {key: _revision(key, state) for key in wanted if random.random() < 0.5}
    return Merge(random.choice((folder, "")), wanted, revisions)


async def _write(program: Program, drawn: Merge, dry_run: MethodCall | None = None) -> MethodCall:
    plan = dry_run and dry_run.result.plan
    call = await program.write(
        f"{drawn} with the plan {plan}",
        lambda note: drawn.send(program, if_plan=plan, note=note),
        refusals=(Conflict,),
        extra_s=UPLOAD_S,
    )
    program.fleet.final_checks.append(partial(_check_entries, program, drawn, call))
    if call.has_failed:
        _check_refusal(program, drawn, call, since=(dry_run or call).began)
    else:
        edits = edits_of(program, call)
        _check_edits(drawn, call, edits, program.states_during(call))
        check_counts(call, edits, TRUE_MERGE)
        _check_no_mix(drawn, call, program.state_at(call, call.result.revision))
    return call


# Checks


def _check_edits(drawn: Merge, call: MethodCall, edits: Edits, states: Sequence[State]) -> None:
    """Only named keys are edited. Each is edited or left alone as one of the states requires."""
    expect(call, edits, {key: value for key, value in drawn.wanted.items() if key in edits}, TRUE_MERGE)
    for key in drawn.wanted:
        possible = {drawn.changes(key, state) for state in states if not drawn.is_in_the_way(key, state)}
        expect(call, (key in edits) in possible, True, TRUE_MERGE)


def _check_no_mix(drawn: Merge, call: MethodCall, state: State) -> None:
    """At the merge's revision, all its keys are as wanted, even those that needed no edit."""
    values = {key: state[key].value if key in state else None for key in drawn.wanted}
    expect(call, values, drawn.wanted, NO_MIX)


def _check_entries(program: Program, drawn: Merge, call: MethodCall) -> None:
    """Check what a write has done by the end of the run, even if its program never learnt that."""
    reached = program.fleet.world.reached
    for entry in program.log.effects_of(call.note):
        _check_edits(drawn, call, entry.changes, program.log.model.states[call.began : entry.index])
        in_the_way = [key for key in (*drawn.revisions, *entry.changes) if drawn.is_in_the_way(key, entry.before)]
        expect(call, in_the_way, [], TRUE_MERGE)
        _check_no_mix(drawn, call, entry.after)
        for key, value in entry.changes.items():
            if value is None:
                reached.add("merges that delete")
            else:
                expect(call, extras_of(entry.after[key]).flags, extras_of(entry.before.get(key)).flags, TRUE_MERGE)
        if drawn.revisions:
            reached.add("merges with conditions")


def _check_refusal(program: Program, drawn: Merge, call: MethodCall, *, since: int) -> None:
    """A refusal needs a reason in the named keys. A write to another key is no reason."""
    if not isinstance(call.error, Conflict):
        return
    log = program.log
    if call.error.problem.code == "too_many":
        expect(call, len(drawn.wanted) > commands.MAX_EDITS, True, HAS_REASON)
        return
    named = call.error.problem.document["key"]
    suspects = [key for key in drawn.wanted if named in (key, None)]
    if log.has_restore_after(since) or any(change.key in suspects for change in log.changes_after(since)):
        program.fleet.world.reached.add("merges that lose a race")
    else:
        expect(call, any(drawn.is_in_the_way(key, log.state) for key in suspects), True, HAS_REASON)
