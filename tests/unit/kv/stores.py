"""Stores for tests."""

from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import Put
from minicloud.kv.store import Store


def store_of(*commands):
    """Apply each command, from index 1 on. Text stands for a Put of a key with that name and an equal value."""
    store = Store()
    for index, command in enumerate(commands, start=1):
        store.apply(index, Put(command, command.encode()) if isinstance(command, str) else command)
    return store


def restored(store):
    """Return a copy of the store, made as from a snapshot."""
    view, builder = store.freeze(), StoreBuilder()
    while others := view.next_others():
        builder.add_others(others)
    while records := view.next_records():
        builder.add(records)
    while remembered := view.next_outcomes():
        builder.remember(remembered)
    return builder.finish(view.applied_index)
