"""Applies a log entry to a store, for a running node and for ``cloudctl recover``."""

from __future__ import annotations

from minicloud.kv.outcomes import Outcome
from minicloud.kv.store import Store
from minicloud.raft.entries import Entry
from minicloud.wire.handshake import HISTORY_FORMAT


def apply_entry(store: Store, entry: Entry) -> Outcome | None:
    """Apply a committed entry of any kind, and return the outcome of its command."""
    if entry.data is not None:
        return store.apply(entry.index, entry.data)
    store.skip(entry.index)
    if entry.index == 1 and entry.configuration is not None and entry.configuration.format >= HISTORY_FORMAT:
        # Only a new, empty cluster has this entry. A cluster that is created from a backup begins
        # with a snapshot instead.
        store.history.enable()
    return None
