"""Bugs in the history of the keys, in reading it, and in undoing."""

from __future__ import annotations

import functools

from msgspec.structs import replace

from minicloud.kv import rewrites
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.history.age_clock import AgeClock
from minicloud.kv.history.reads import KnownKey
from minicloud.kv.history.recording import StoreHistory
from minicloud.kv.history.versions import SavedKeyHistories
from minicloud.kv.store import Store
from minicloud.node.stamps import Stamps
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher

bug = functools.partial(patchers.bug, needs_all_operations=True)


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
def batch_has_one_signature(patcher: Patcher) -> None:
    original = Stamps.stamp
    patcher.set(Stamps, "stamp", lambda stamps, commands, attributions: original(stamps, commands, attributions[:1]))


@bug("Versions are dropped at each CompactHistory, whatever their age.")
def versions_age_at_once(patcher: Patcher) -> None:
    patcher.set(AgeClock, "aged", lambda clock, age_ms: clock.marks[-1][1])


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
