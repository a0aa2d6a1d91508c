"""Bugs in watches. The first eight are modelled on bugs in etcd, which are listed in its ``tests/robustness/README.md``."""

from __future__ import annotations

import functools

from twisted.internet.defer import succeed

from minicloud.kv import keyspace, store
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Change
from minicloud.kv.watch.buffer import Position, WatchBuffer, _end_of, _position_of
from minicloud.node import watches
from minicloud.node.node import Node
from minicloud.node.watches import Watch, Watches
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher

bug = functools.partial(patchers.bug, needs_all_operations=True)


@bug("A heartbeat has the node's revision, although the watcher does not have all changes up to it (etcd 15220).")
def heartbeats_ahead_of_changes(patcher: Patcher) -> None:
    patcher.set(Watch, "position", property(lambda watch: watch._watches.position))


@bug("After a snapshot, watchers get its keys as changes, including old ones, but no deletions (etcd 15271).")
def snapshot_reported_as_changes(patcher: Patcher) -> None:
    def replaced(self, held):
        position = self.position
        self._read_from(held)
        self._begin_buffer(0, position)
        records = sorted(held.items(KeyRange()), key=lambda item: item[1].revision)
        self.watch_buffer.add([Change(record.revision, 0, key, "put", record, None) for key, record in records])

    patcher.set(Watches, "replaced", replaced)


@bug("A transaction that writes a key twice gives two changes (etcd 17247).")
def changes_of_a_transaction_repeated(patcher: Patcher) -> None:
    patcher.set(keyspace, "merged", lambda changes: changes)


@bug("A busy watcher loses older changes when new ones arrive (etcd 17529).")
def busy_watchers_lose_changes(patcher: Patcher) -> None:
    def offer(watch, changes, before):
        watch._new = changes
        watch._next = before

    patcher.set(Watch, "offer", offer)


@bug("If the watch buffer drops several changes at once, it only reports the oldest as missing (etcd 18089).")
def dropped_changes_not_reported(patcher: Patcher) -> None:
    original = WatchBuffer._drop

    def drop(self, oldest):
        original(self, oldest)
        self.start = _position_of(oldest.changes[0])

    patcher.set(WatchBuffer, "_drop", drop)


@bug("A watcher that resumes in the middle of a revision misses the rest of it (etcd 19179).")
def rest_of_a_revision_missing(patcher: Patcher) -> None:
    original = WatchBuffer.after
    patcher.set(WatchBuffer, "after", lambda self, position, keys: original(self, Position(position.revision), keys))


def _never_wait(patcher: Patcher) -> None:
    """Let watchers resume on a node that lags behind them."""
    patcher.set(Node, "wait_applied", lambda node, revision, timeout_s: succeed(None))


@bug("If a node lags behind its watcher, heartbeats have the node's revision (etcd 20221).")
def heartbeats_go_back(patcher: Patcher) -> None:
    original_add = Watches.add
    original_take = Watch.take

    def add(self, keys, after, on_changes):
        watch = original_add(self, keys, None if after is None else min(after, self.position), on_changes)
        watch.seen = after or Position(0)
        return watch

    def take(watch):
        return [change for change in original_take(watch) if (change.revision, change.number) > watch.seen]

    _never_wait(patcher)
    patcher.set(Watches, "add", add)
    patcher.set(Watch, "take", take)


@bug("A node that lags behind its watcher repeats old changes (etcd 20221).")
def old_changes_again(patcher: Patcher) -> None:
    original = Watches.add

    def add(self, keys, after, on_changes):
        return original(self, keys, None if after is None else min(after, self.position), on_changes)

    _never_wait(patcher)
    patcher.set(Watches, "add", add)


# Other bugs


@bug("Watchers do not notice that a snapshot has skipped changes.")
def snapshot_skips_changes(patcher: Patcher) -> None:
    patcher.set(Watches, "replaced", Watches._read_from)


@bug("A slow watcher does not notice that the watch buffer has dropped changes.")
def lost_changes_not_reported(patcher: Patcher) -> None:
    patcher.set(WatchBuffer, "covers", lambda buffer, position: True)


@bug("A watcher only gets the first part of the missed changes.")
def only_one_part_is_read(patcher: Patcher) -> None:
    original = Watches.read
    patcher.set(Watches, "read", lambda self, position, keys: (original(self, position, keys)[0], None))


@bug("Watchers of a prefix do not see the key that equals the prefix.")
def key_that_is_the_prefix_missing(patcher: Patcher) -> None:
    original = Watches._groups_of

    def groups_of(self, key):
        return (group for group in original(self, key) if group is not self._by_prefix.get(key))

    patcher.set(Watches, "_groups_of", groups_of)


@bug("Expired keys are reported as deleted.")
def expired_keys_reported_as_deleted(patcher: Patcher) -> None:
    original = store.Store._replace

    def replace(self, kind, key, old, new):
        original(self, "delete" if kind == "expire" else kind, key, old, new)

    patcher.set(keyspace.Keyspace, "_replace", replace)


@bug("If there are many changes at once, watchers are not notified.")
def many_changes_at_once_missing(patcher: Patcher) -> None:
    original = watches.Watch.offer

    def offer(watch, changes, before):
        if changes:
            original(watch, changes, before)

    patcher.set(Watch, "offer", offer)


@bug("Stopped watches are still served.")
def ended_watches_stay(patcher: Patcher) -> None:
    patcher.set(Watches, "remove", lambda self, watch: None)


@bug("A watcher that has missed any change must start over.")
def watchers_never_resume(patcher: Patcher) -> None:
    patcher.set(
        WatchBuffer, "covers", lambda buffer, position: not buffer._parts or position >= _end_of(buffer._parts[-1])
    )
