"""Programs that apply a directory of settings, as one merge with ``folders``. They share the folders of ``copying``.

The checks share no code with the planner.
"""

from __future__ import annotations

from collections.abc import Awaitable
from functools import partial
from typing import Any

from attrs import frozen

from minicloud.client import Conflict, RewriteResult
from minicloud.kv import commands
from tests.sim.history_model import is_kept
from tests.sim.programs.copying import FOLDERS, NAMES, RARE_NAMES, check_only_shown, race
from tests.sim.programs.log import State, permanent_values_of
from tests.sim.programs.program import HAS_REASON, PREFIX, UPLOAD_S, MethodCall, Program, expect
from tests.sim.programs.reviewing import take_time
from tests.sim.programs.undoing import NO_MIX, check_counts, edits_of

ONLY_ITS_FOLDERS = "a directory changes only the permanent keys of its folders"


@frozen
class Directory:
    """One version of a directory. Its folders and keys include the prefix."""

    folders: tuple[str, ...]
    values: dict[str, bytes]

    def send(self, program: Program, **options: Any) -> Awaitable[RewriteResult]:
        """Call the client."""
        values = {key.removeprefix(PREFIX): value for key, value in self.values.items()}
        folders = [folder.removeprefix(PREFIX) for folder in self.folders]
        return program.kv.apply(PREFIX, values, merge=True, folders=folders, **options)

    def stored_in(self, state: State) -> dict[str, bytes]:
        """Return the permanent keys that its folders have in a state."""
        return {key: value for folder in self.folders for key, value in permanent_values_of(state, folder).items()}

    def differences_from(self, state: State) -> set[str]:
        """Return the keys that would need an edit in a state."""
        return {key for key, _ in self.stored_in(state).items() ^ self.values.items()}


async def apply_directory(program: Program) -> None:
    """Change or remove a few settings, as ``cloudctl`` does: with a dry run, and later with its plan."""
    random = program.random
    present = _present_version(program)
    values = {key: value for key, value in present.values.items() if random.random() < 0.8}
    values[random.choice(present.folders) + random.choice(NAMES)] = program.new_value()
    await _review_and_write(program, Directory(present.folders, values), takes_time=True)


async def apply_directories_at_once(program: Program) -> None:
    """Race two versions of a directory, each of which has a key that the other lacks.

    If both keys are new, the two plans have no edit in common, so only the leader's check prevents a mix.
    """
    present = _present_version(program)
    folder = program.random.choice(present.folders)
    rare_keys = [folder + name for name in RARE_NAMES]
    own_keys = sorted(rare_keys, key=lambda key: key in present.values)[:2]
    shared = {key: value for key, value in present.values.items() if key not in own_keys}
    versions = [Directory(present.folders, shared | {key: program.new_value()}) for key in own_keys]
    send = program.random.choice((_write, partial(_review_and_write, takes_time=False)))
    await race(program, *(partial(send, program, version) for version in versions))


def _present_version(program: Program) -> Directory:
    folders = tuple(program.random.sample(FOLDERS, 2))
    return Directory(folders, Directory(folders, {}).stored_in(program.log.state))


async def _review_and_write(program: Program, version: Directory, *, takes_time: bool) -> MethodCall:
    sending = version.send(program, dry_run=True)
    dry_run = await program.call(f"dry run of {version}", sending, refusals=(Conflict,), extra_s=UPLOAD_S)
    if dry_run.has_failed:
        _check_refusal(program, version, dry_run, since=dry_run.began)
        return dry_run
    if takes_time:
        await take_time(program)
    call = await _write(program, version, dry_run)
    program.fleet.final_checks.append(partial(check_only_shown, program, dry_run.result, call))
    if not call.has_failed:
        program.fleet.world.reached.add("directories with a plan")
    return call


async def _write(program: Program, version: Directory, dry_run: MethodCall | None = None) -> MethodCall:
    plan = dry_run and dry_run.result.plan
    call = await program.write(
        f"{version} with the plan {plan}",
        lambda note: version.send(program, if_plan=plan, note=note),
        refusals=(Conflict,),
        extra_s=UPLOAD_S,
    )
    program.fleet.final_checks.append(partial(_check_entries, program, version, call))
    if call.has_failed:
        _check_refusal(program, version, call, since=(dry_run or call).began)
    else:
        check_counts(call, edits_of(program, call), ONLY_ITS_FOLDERS)
        expect(call, version.stored_in(program.state_at(call, call.result.revision)), version.values, NO_MIX)
    return call


# Checks


def _check_entries(program: Program, version: Directory, call: MethodCall) -> None:
    """Check what a write has done by the end of the run, even if its program never learnt that."""
    for entry in program.log.effects_of(call.note):
        expect(call, version.stored_in(entry.after), version.values, NO_MIX)
        owned = version.stored_in(entry.before).keys() | version.values.keys() - entry.before.keys()
        expect(call, sorted(entry.changes.keys() - owned), [], ONLY_ITS_FOLDERS)
        if None in entry.changes.values():
            program.fleet.world.reached.add("directories that delete")


def _check_refusal(program: Program, version: Directory, call: MethodCall, *, since: int) -> None:
    """A refusal needs a reason in the directory's folders. A write to another key is not a reason."""
    if not isinstance(call.error, Conflict):
        return
    log = program.log
    if call.error.problem.code == "too_many":
        differing = {key for state in program.states_during(call) for key in version.differences_from(state)}
        expect(call, len(differing) > commands.MAX_EDITS, True, HAS_REASON)
    elif log.has_restore_after(since) or any(each.key.startswith(version.folders) for each in log.changes_after(since)):
        program.fleet.world.reached.add("directories that lose a race")
    else:
        is_in_the_way = any(key in log.state and not is_kept(log.state[key]) for key in version.values)
        expect(call, is_in_the_way, True, HAS_REASON)
