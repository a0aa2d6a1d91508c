"""Checks the conditions of a Rewrite.

A Rewrite is an atomic list of edits. Each edited key must be in the state that its edit expects. If
the Rewrite has a Guard, then also no permanent key (one without a ttl or a lease) under the Guard's
prefix may have changed.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import islice
from operator import attrgetter

from minicloud.kv.commands import MAX_DELETED_KEYS, Edit, Guard, Rewrite
from minicloud.kv.keyspace import Keyspace
from minicloud.kv.outcomes import Conflict, TooMany
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import ExtraRecord, Record, extras_of, is_permanent

MAX_GUARDED_KEYS = 100_000  # Limit on the keys under the prefix of a Guard. Checking that many takes about 10 ms.

_revision_of = attrgetter("revision")
_ttl_of = attrgetter("ttl_ms")


def conflict_of(store: Keyspace, command: Rewrite) -> Conflict | TooMany | None:
    for edit in command.edits:
        if (conflict := _edit_conflict(store, edit)) is not None:
            return conflict
    return None if command.guard is None else _guard_conflict(store, command.guard)


def holder_conflict(store: Keyspace, key: str, record: Record | None) -> Conflict | None:
    """No edit may touch a key that expires, or a lock that a client holds or waits for."""
    if record is None:
        is_awaited = store.leases.is_delayed(key) or store.queues.first(key) is not None
        return Conflict(key, "held", None) if is_awaited else None
    if is_permanent(record):
        return None
    extras = extras_of(record)
    return Conflict(key, "held" if extras.ticket or extras.hold else "expires", record.revision)


def _edit_conflict(store: Keyspace, edit: Edit) -> Conflict | None:
    record = store.get(edit.key)
    if (conflict := holder_conflict(store, edit.key, record)) is not None:
        return conflict
    if record is None:
        return Conflict(edit.key, "changed", None) if edit.revision else None
    return None if record.revision == edit.revision else Conflict(edit.key, "changed", record.revision)


def _guard_conflict(store: Keyspace, guard: Guard) -> Conflict | TooMany | None:
    """The check does not need the history.

    A key that was written has a revision above the guard's. If there is no such key, then a smaller
    number of keys means that a key was deleted.

    The check blocks the node. For speed, it handles the keys a block at a time, without sorting
    them, and with built-in functions.
    """
    keys = KeyRange(guard.prefix)
    if store.count(keys) > MAX_GUARDED_KEYS:
        return TooMany("keys under the prefix", MAX_GUARDED_KEYS)
    # After a restore, the blocks show revision 0 for restored records, so the quick check below
    # would miss them.
    is_restored_since = store.restored_at > guard.revision
    permanent_count = 0
    for block in store.blocks(keys):
        permanent = _only_permanent(block.values())
        permanent_count += len(permanent)
        if is_restored_since or max(map(_revision_of, permanent), default=0) > guard.revision:
            for key in sorted(block):
                record = store.get(key)
                if record is not None and is_permanent(record) and record.revision > guard.revision:
                    return Conflict(key, "changed", record.revision)
    if permanent_count == guard.keys:
        return None
    return Conflict(_deleted_key(store, guard), "changed", None)


def _only_permanent(records: Collection[Record]) -> Collection[Record]:
    if any(map(_ttl_of, records)) or ExtraRecord in map(type, records):
        return list(filter(is_permanent, records))
    return records


def _deleted_key(store: Keyspace, guard: Guard) -> str:
    """Return a key that was deleted after the guard's revision, or else the prefix itself.

    Only the first MAX_DELETED_KEYS key histories under the prefix are searched.
    """
    for key, history in islice(store.history.items(KeyRange(guard.prefix)), MAX_DELETED_KEYS):
        if history.versions[-1].revision > guard.revision:
            return key
    return guard.prefix
