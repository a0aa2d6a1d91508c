"""Stores with a history, for tests."""

from minicloud.kv.commands import REPEATS_FORMAT, CompactHistory, Put, Stamped
from minicloud.kv.history.reads import versions_of
from minicloud.kv.store import Store
from minicloud.node.snapshots.snapshot_payloads import RestoredStore, payloads_of

DAY_MS = 86_400_000


def new_store(limit_bytes=0, format=REPEATS_FORMAT):
    """Return the store of a new cluster. With the format 0, it applies entries as format 6 does."""
    store = Store(applied_index=1)
    store.history.enable()
    run(store, CompactHistory(), limit_bytes=limit_bytes, format=format)
    return store


def run(store, command, time_ms=1, **stamp):
    return store.apply(store.applied_index + 1, Stamped(command, time_ms, **stamp))


def put(store, key, *texts, **stamp):
    """Write each text to a key, and return the last revision."""
    return [run(store, Put(key, text.encode()), **stamp).revision for text in texts][-1]


def values(store, key):
    """Return the values of a key's versions, the newest first."""
    return [version.value for version in versions_of(store, key)]


def reloaded(store):
    """Return a copy of a store, made from its snapshot."""
    restored = RestoredStore()
    for payload in payloads_of(store.freeze()):
        restored.add(payload)
    return restored.finish(store.applied_index)
