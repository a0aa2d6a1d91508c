"""Bugs in the history of the keys, in reading it, and in undoing."""

from __future__ import annotations

import functools

from msgspec.structs import replace

from minicloud.kv import rewrites
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.history import key_histories, repeats, undo
from minicloud.kv.history.age_clock import AgeClock
from minicloud.kv.history.plans import EditPlan, LeftOut
from minicloud.kv.history.reads import KnownKey
from minicloud.kv.history.recording import StoreHistory
from minicloud.kv.history.versions import DroppedRepeats, SavedKeyHistories
from minicloud.kv.store import Store
from minicloud.node.writes.timestamps import Timestamper
from minicloud.web.routes.history import HistoryOptions
from minicloud.web.routes.undo import _Undo
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher

bug = functools.partial(patchers.bug, needs_all_operations=True)
bug_for_programs = functools.partial(patchers.bug, needs_programs=True)


@bug("A key whose earlier versions are lost counts as absent before the oldest one.")
def lost_versions_count_as_absent(patcher: Patcher) -> None:
    patcher.set(KnownKey, "first_after_loss", property(lambda known: None))


@bug("A snapshot does not contain the notes of current values.")
def snapshot_forgets_notes(patcher: Patcher) -> None:
    original = StoreBuilder.add_history

    def add_history(builder, part):
        if isinstance(part, SavedKeyHistories):
            part = replace(part, histories=[replace(each, note="") for each in part.histories])
        original(builder, part)

    patcher.set(StoreBuilder, "add_history", add_history)


@bug("All writes of a batch get the author and the note of the first.")
def batch_has_one_attribution(patcher: Patcher) -> None:
    original = Timestamper.stamp
    patcher.set(
        Timestamper, "stamp", lambda stamps, commands, attributions: original(stamps, commands, attributions[:1])
    )


@bug("Versions are dropped at each CompactHistory, whatever their age.")
def versions_age_at_once(patcher: Patcher) -> None:
    patcher.set(AgeClock, "aged", lambda clock, age_ms: clock.marks[-1].revision)


@bug("A Forget leaves the versions.")
def forgotten_versions_stay(patcher: Patcher) -> None:
    original = StoreHistory._purge_key
    patcher.set(
        StoreHistory, "_purge_key", lambda history, key, versions, forgets_at: original(history, key, versions, 0)
    )


@bug("An undo ignores changes of the keys that it does not name.")
def guard_ignored(patcher: Patcher) -> None:
    patcher.set(rewrites, "_guard_conflict", lambda store, guard: None)


@bug("An undo does not delete the keys that were created since.")
def undo_deletes_nothing(patcher: Patcher) -> None:
    original = Store._rewrite

    def rewrite(store, revision, command):
        return original(
            store, revision, replace(command, edits=[each for each in command.edits if each.value is not None])
        )

    patcher.set(Store, "_rewrite", rewrite)


@bug_for_programs("Repeats count against a rule like any version, so they push different values out.")
def repeats_push_out_values(patcher: Patcher) -> None:
    patcher.set(key_histories, "drop_repeats", lambda versions, dropped, count: (versions, dropped))


@bug_for_programs("Dropped repeats all count as writes of the author whose value they repeated.")
def dropped_repeats_hide_authors(patcher: Patcher) -> None:
    def remember(earlier, original, repeat):
        return DroppedRepeats(original.revision, repeat.revision, repeat.time_ms, original.by)

    patcher.set(repeats, "_remember", remember)


@bug_for_programs("An undo by author also takes back what others have written since.")
def undo_by_ignores_others(patcher: Patcher) -> None:
    original = undo._SelectiveUndo.take_back

    def take_back(selective, known, writes):
        is_by_author = selective.is_selected(writes[0]._replace(revision=0))
        original(selective, known, writes[:1] if is_by_author else writes)

    patcher.set(undo._SelectiveUndo, "take_back", take_back)


@bug_for_programs("A partial undo does not name the keys that it leaves out because they have changed.")
def partial_undo_hides_keys(patcher: Patcher) -> None:
    original = undo._SelectiveUndo.finish

    def finish(selective):
        plan = original(selective)
        plan.left_out = [each for each in plan.left_out if each.reason != "changed"]
        return plan

    patcher.set(undo._SelectiveUndo, "finish", finish)


@bug_for_programs("A key of which others have pushed out versions is in the way of any undo by author.")
def busy_key_blocks_undo_by(patcher: Patcher) -> None:
    original = undo._SelectiveUndo.finish

    def finish(selective):
        selective.plan.left_out += [LeftOut(key, "unknown") for key in selective.plan.unchecked]
        return original(selective)

    patcher.set(undo._SelectiveUndo, "finish", finish)


@bug_for_programs("The leader does not check the keys of a merge, a copy or an undo that need no edit.")
def unedited_keys_not_checked(patcher: Patcher) -> None:
    patcher.set(EditPlan, "outdated_key", lambda plan, store: None)


@bug_for_programs(
    "The leader does not look for new keys in the folders of a directory.", needs_kind="apply_directories_at_once"
)
def added_keys_not_checked(patcher: Patcher) -> None:
    patcher.set(EditPlan, "key_added_to_folders", lambda plan, store: None)


@bug_for_programs("The plan of a partial undo is accepted for any other undo.")
def plan_fits_any_undo(patcher: Patcher) -> None:
    patcher.set(_Undo, "_check_shown_selection", lambda rewriter: None)


@bug_for_programs("An age means a later time on each page of a history.")
def age_slides_between_pages(patcher: Patcher) -> None:
    patcher.set(HistoryOptions, "has_age", property(lambda options: False))
