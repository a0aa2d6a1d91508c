"""The conditions of a Rewrite."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from minicloud.kv.commands import MAX_DELETED_KEYS, Guard, Rewrite
from minicloud.kv.outcomes import Conflict, TooMany
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record, extras_of, is_permanent

if TYPE_CHECKING:
    from minicloud.kv.store import Store

MAX_GUARDED_KEYS = 100_000
"""Limit on the keys under the prefix of a Guard. Reading their revisions takes as long as deleting MAX_DELETED_KEYS."""


def conflict_of(store: Store, command: Rewrite) -> Conflict | TooMany | None:
    """Return why a Rewrite must not be carried out, or None."""
    for edit in command.edits:
        if (conflict := obstacle(store, edit.key, store.get(edit.key), edit.revision)) is not None:
            return conflict
    return None if command.guard is None else _breach(store, command.guard)


def obstacle(store: Store, key: str, record: Record | None, revision: int) -> Conflict | None:
    """Return why a key with this record must not be edited, or None. For ``revision``, see Edit."""
    if record is None:
        if store.leases.is_delayed(key) or store.queues.first(key) is not None:
            return Conflict(key, "held", None)
        return Conflict(key, "changed", None) if revision else None
    if not is_permanent(record):
        extras = extras_of(record)
        return Conflict(key, "held" if extras.ticket or extras.hold else "expires", record.revision)
    return None if record.revision == revision else Conflict(key, "changed", record.revision)


def _breach(store: Store, guard: Guard) -> Conflict | TooMany | None:
    """A key that was written has a newer revision. If none has, fewer keys mean that one was deleted. Neither needs the past."""
    keys, count = KeyRange(guard.prefix), 0
    if store.count(keys) > MAX_GUARDED_KEYS:
        return TooMany("keys under the prefix", MAX_GUARDED_KEYS)
    for key, record in store.items(keys):
        if is_permanent(record):
            if record.revision > guard.revision:
                return Conflict(key, "changed", record.revision)
            count += 1
    if count == guard.keys:
        return None
    trails = islice(store.history.trails.by_key.items(keys), MAX_DELETED_KEYS)
    gone = next((key for key, trail in trails if trail.versions[-1].revision > guard.revision), guard.prefix)
    return Conflict(gone, "changed", None)
