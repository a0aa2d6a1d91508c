"""Compares stores."""

from __future__ import annotations

from minicloud.kv.ranges import KeyRange
from minicloud.kv.store import Store


def state_of(store: Store) -> object:
    """Return the whole state of a store. Only equal stores have equal states."""
    staged = store.staged
    restore = None if staged is None else (staged.restore_id, staged.records.count, *staged.records.items(KeyRange()))
    starts = [store.clock.start_ms(record.ttl_revision) for _, record in store.items(KeyRange()) if record.ttl_ms]
    clock = (store.clock.revision, store.clock.now_ms, store.clock.covered, *starts)
    return store.applied_index, store.revision, clock, restore, (*store.items(KeyRange()),), (*store.outcomes,)
