"""Compares stores."""

from __future__ import annotations

from minicloud.kv.ranges import KeyRange
from minicloud.kv.store import Store


def state_of(store: Store) -> object:
    """Return the whole state of a store. Only equal stores have equal states."""
    staged = store.staged
    restore = None if staged is None else (staged.restore_id, staged.records.count, *staged.records.items(KeyRange()))
    starts = [store.clock.start_ms(record.ttl_revision) for _, record in store.items(KeyRange()) if record.ttl_ms]
    others = store.freeze().others
    starts += [store.clock.start_ms(other.ttl_revision) for other in others if getattr(other, "ttl_ms", 0)]
    keys_of_leases = tuple(tuple(store.leases.keys_of(lease.id)) for lease in store.leases)
    clock = (store.clock.revision, store.clock.now_ms, store.clock.covered, *starts)
    return (
        store.applied_index,
        store.revision,
        clock,
        restore,
        (*store.items(KeyRange()),),
        (*store.outcomes,),
        (*others,),
        keys_of_leases,
    )
