"""Watchers of a node get the changes of their keys: all of them, once and in order, or an error."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.logger import capturedLogs

from minicloud.kv.commands import Delete, DeletePrefix, Put, PutMany, Restore, Stage
from minicloud.kv.store import Store
from minicloud.kv.watch import buffer as buffer_module
from minicloud.kv.watch.buffer import Position, WatchedKeys
from minicloud.node import watches as watches_module
from minicloud.node.errors import ChangesCompacted, NodeStopping
from minicloud.node.reads import MAX_COMPLETED
from minicloud.node.watches import MAX_NOTIFIED, Watches
from tests.sim.stage import (
    SMALL,
    Traffic,
    check,
    elect,
    fall_behind,
    leader_of,
    result,
    settle,
    some_follower,
    world_of,
    write,
)

ALL = WatchedKeys("", is_prefix=True)
K = WatchedKeys("k", is_prefix=False)


class WatchConsumer:
    """Takes all changes as soon as it is told of them, unless it is busy."""

    def __init__(self, watch, keys=ALL, after=None):
        self.changes = []
        self.error = None
        self.calls = 0
        self.is_busy = False
        self.watch = watch(keys, self._on_changes, after)
        self.take()

    def _on_changes(self):
        self.calls += 1
        if not self.is_busy:
            self.take()

    def take(self):
        try:
            while self.watch.has_more:
                self.changes += self.watch.take()
        except (ChangesCompacted, NodeStopping) as error:
            self.error = error
            self.watch.stop()

    @property
    def seen(self):
        return [(change.revision, change.number, change.key) for change in self.changes]


class WatchedStore:
    """A store and its watches, without a cluster."""

    def __init__(self):
        self.store = Store()
        self.watches = Watches(self.store)

    def watch(self, keys, on_changes, after):
        return self.watches.add(keys, after, on_changes)

    def apply(self, *commands):
        """Apply commands like the driver, which notifies watchers only at the end of a drain."""
        before = self.store.applied_index
        for index, command in enumerate(commands, start=before + 1):
            self.store.apply(index, command)
        self.watches.take_changes(before)

    def drain(self, *commands):
        self.apply(*commands)
        self.watches.notify()


def test_a_watcher_is_told_once_for_all_changes_of_a_drain():
    stage = WatchedStore()
    reader = WatchConsumer(stage.watch)
    stage.drain(Put("a", b"1"), Put("b", b"1"), Delete("a"))
    assert reader.calls == 1
    assert reader.seen == [(1, 0, "a"), (2, 0, "b"), (3, 0, "a")]


def test_thousands_of_watchers_of_a_key_are_told_a_few_hundred_at_a_time():
    stage = WatchedStore()
    readers = [WatchConsumer(stage.watch, K) for _ in range(2 * MAX_NOTIFIED + 1)]
    stage.apply(Put("k", b"1"))
    assert stage.watches.notify()
    assert sum(reader.calls for reader in readers) == MAX_NOTIFIED
    assert stage.watches.notify()
    assert not stage.watches.notify()
    assert all(reader.seen == [(1, 0, "k")] for reader in readers)


def test_a_node_tells_thousands_of_readers_without_waiting_for_another_write():
    world = world_of(1)
    node = elect(world).node
    watchers = [WatchConsumer(node.watch, K) for _ in range(2 * MAX_NOTIFIED + 1)]
    done = [node.wait_applied(node.store.applied_index + 1, 5.0) for _ in range(3 * MAX_COMPLETED)]
    write(world, "k")
    world.until(lambda: all(read.called for read in done) and all(each.seen for each in watchers), 0.001, "all know")


def test_changes_concern_only_the_watchers_of_their_keys():
    stage = WatchedStore()
    readers = {
        name: WatchConsumer(stage.watch, WatchedKeys(name.rstrip("*"), name.endswith("*")))
        for name in ("a", "a*", "a/*", "a/b", "b*", "*")
    }
    stage.drain(Put("a/b", b"1"))
    stage.drain(Put("a", b"1"))
    assert {name: [key for _, _, key in reader.seen] for name, reader in readers.items()} == {
        "a": ["a"],
        "a*": ["a/b", "a"],
        "a/*": ["a/b"],
        "a/b": ["a/b"],
        "b*": [],
        "*": ["a/b", "a"],
    }
    assert readers["b*"].calls == 0


def lines_executed_by(function):
    """Call a function, and return how many lines of the module ``watches`` it executes."""
    events = []

    def trace(frame, event, argument):
        events.append(event)
        return trace if frame.f_code.co_filename == watches_module.__file__ else None

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(previous)
    return events.count("line")


def test_watchers_of_other_keys_add_nothing_to_the_cost_of_a_write():
    def cost(others):
        stage = WatchedStore()
        WatchConsumer(stage.watch, K)
        for number in range(others):
            for name in ("same", f"{number:04}"):
                WatchConsumer(stage.watch, WatchedKeys(name, is_prefix=False))
                WatchConsumer(stage.watch, WatchedKeys(name, is_prefix=True))
        return lines_executed_by(lambda: stage.drain(Put("k", b"1"), Put("unwatched", b"1")))

    assert cost(others=1000) == cost(others=1) > 0


def test_a_watcher_of_a_prefix_comes_and_goes_without_counting_the_others():
    measured = []

    class Prefix(str):
        def __len__(self):
            measured.append(self)
            return super().__len__()

    stage = WatchedStore()
    watches = [stage.watch(WatchedKeys(Prefix(f"{number}/"), is_prefix=True), None, None) for number in range(1000)]
    for watch in watches:
        watch.stop()
    assert len(measured) == 2 * 1000, "each prefix when it comes and when it goes"


def test_a_slow_watcher_has_no_queue_and_reads_the_watch_buffer():
    stage = WatchedStore()
    reader = WatchConsumer(stage.watch, K)
    reader.is_busy = True
    for number in range(5):
        stage.drain(Put("k", b"%d" % number), Put("other", b""))
    assert len(reader.watch._new) <= 1
    assert reader.watch.position == Position(0)
    reader.take()
    assert [change.record.value for change in reader.changes] == [b"0", b"1", b"2", b"3", b"4"]
    assert reader.watch.position == Position(10)


def test_a_watcher_that_is_too_slow_gets_an_error(monkeypatch):
    monkeypatch.setattr(watches_module, "MAX_CHANGES", 3)
    stage = WatchedStore()
    reader, idle = WatchConsumer(stage.watch, K), WatchConsumer(stage.watch, WatchedKeys("idle", is_prefix=False))
    reader.is_busy = True
    for _ in range(6):
        stage.drain(Put("k", b""))
    reader.take()
    assert isinstance(reader.error, ChangesCompacted)
    stage.drain(Put("idle", b""))
    assert idle.seen == [(7, 0, "idle")]


def test_a_restore_ends_all_watches_and_begins_a_new_watch_buffer():
    stage = WatchedStore()
    stage.drain(Put("k", b"1"), Stage("r", 0, (("a", b"", 0), ("k", b"2", 0))))
    reader, other = WatchConsumer(stage.watch), WatchConsumer(stage.watch, WatchedKeys("other", is_prefix=False))
    stage.drain(Put("k", b"3"), Restore("r", 2), Put("k", b"4"))
    assert isinstance(reader.error, ChangesCompacted)
    assert isinstance(other.error, ChangesCompacted), "it may have had a key that is gone now"
    assert reader.error.revision == 4
    assert reader.seen == []
    assert isinstance(WatchConsumer(stage.watch, after=Position(3)).error, ChangesCompacted)
    resumed = WatchConsumer(stage.watch, after=Position(4))
    assert resumed.seen == [(5, 0, "k")]
    assert resumed.changes[0].previous_revision == 4
    stage.drain(Delete("a"))
    assert resumed.seen == [(5, 0, "k"), (6, 0, "a")]


def test_many_changes_at_once_are_taken_in_parts():
    stage = WatchedStore()
    sizes = []
    watch = stage.watch(ALL, lambda: None, None)
    stage.drain(PutMany(tuple((f"k{number}", b"", 0) for number in range(2500))), DeletePrefix("k"))
    while watch.has_more:
        sizes.append(len(watch.take()))
    assert sum(sizes) == 5000
    assert max(sizes) <= buffer_module.MAX_PART_CHANGES


@pytest.mark.logs_failure(of=[ZeroDivisionError])
def test_a_failing_watcher_harms_nobody_else():
    stage = WatchedStore()
    stage.watch(ALL, lambda: 1 / 0, None)
    reader = WatchConsumer(stage.watch)
    with capturedLogs() as logged:
        stage.drain(Put("k", b""))
    assert len(reader.seen) == 1
    assert [event["log_failure"].type for event in logged] == [ZeroDivisionError]


def test_a_watcher_that_stops_is_told_nothing_more():
    stage = WatchedStore()
    reader = WatchConsumer(stage.watch)
    stage.apply(Put("k", b""))
    reader.watch.stop()
    reader.watch.stop()
    stage.watches.notify()
    assert (reader.calls, len(stage.watches)) == (0, 0)


@given(
    st.lists(
        st.one_of(
            st.lists(st.sampled_from([Put("a", b"1"), Put("b", b""), Delete("a"), DeletePrefix("")]), max_size=4),
            st.sampled_from(["notify", "take", "new", "resume"]),
        ),
        max_size=25,
    )
)
def test_whenever_a_watcher_begins_reads_or_resumes_it_misses_nothing_and_gets_nothing_twice(steps):
    stage, readers, everything = WatchedStore(), [], []
    for step in steps:
        if step == "notify":
            stage.watches.notify()
        elif step == "take":
            for reader, _ in readers:
                reader.take()
        elif step == "new":
            readers.append((WatchConsumer(stage.watch), len(everything)))
            readers[-1][0].is_busy = len(readers) % 2 == 0
        elif step == "resume":
            for reader, _ in readers:
                position = reader.watch.position
                reader.watch.stop()
                reader.watch = stage.watch(ALL, reader._on_changes, position)
        else:
            old = stage.watches.watch_buffer
            stage.apply(*step)
            everything = list(old.after(Position(0), ALL)[0])
    stage.watches.notify()
    for reader, begun in readers:
        reader.take()
        assert reader.changes == everything[begun:]


# With a cluster


def watch_on(world, node_id, **options):
    return WatchConsumer(world.process(node_id).node.watch, **options)


def test_watchers_on_all_nodes_get_the_same():
    world = world_of()
    elect(world, "n1")
    readers = [watch_on(world, node_id) for node_id in ("n1", "n2", "n3")]
    for key in "abc":
        write(world, key)
    result(world, leader_of(world).node.propose(DeletePrefix(""), 5.0))
    settle(world)
    assert [key for _, _, key in readers[0].seen] == list("abcabc")
    assert readers[0].changes == readers[1].changes == readers[2].changes
    assert [change.kind for change in readers[0].changes[3:]] == ["delete"] * 3
    check(world)


def test_after_a_failover_a_watcher_resumes_on_another_node():
    world = world_of()
    old = elect(world, "n1")
    reader = watch_on(world, "n1")
    write(world, "a")
    settle(world)
    position = reader.watch.position
    world.kill(old.node_id)
    elect(world)
    write(world, "b")
    resumed = watch_on(world, leader_of(world).node_id, after=position)
    write(world, "c")
    assert [key for _, _, key in reader.seen + resumed.seen] == ["a", "b", "c"]


def test_own_snapshots_do_not_shorten_the_watch_buffer():
    world = world_of(1, snapshot_entries=2, snapshot_trailing_entries=0)
    elect(world)
    start = Position(leader_of(world).node.store.applied_index)
    for _ in range(10):
        write(world)
    world.run(1.0)
    assert leader_of(world).node.status().snapshot_index > start.revision
    assert len(watch_on(world, "n1", after=start).seen) == 10


def test_after_a_restart_the_watch_buffer_begins_at_the_newest_snapshot():
    world = world_of(1, snapshot_entries=5, snapshot_trailing_entries=0)
    node = elect(world).node
    for _ in range(5):
        write(world)
    world.until(lambda: node.status().snapshot_index, 1.0, "there is a snapshot")
    snapshot_index = node.status().snapshot_index
    last = write(world).revision
    world.restart("n1")
    elect(world)
    seen = watch_on(world, "n1", after=Position(snapshot_index)).seen
    assert [revision for revision, _, _ in seen] == list(range(snapshot_index + 1, last + 1))
    too_old = watch_on(world, "n1", after=Position(snapshot_index - 1))
    assert isinstance(too_old.error, ChangesCompacted)


def test_a_received_snapshot_ends_watches_because_the_changes_before_it_are_unknown():
    world = world_of(**SMALL)
    elect(world)
    node_id = some_follower(world)
    reader = watch_on(world, node_id)
    fall_behind(world, Traffic(world), node_id)
    settle(world)
    assert isinstance(reader.error, ChangesCompacted)
    assert reader.error.revision == world.process(node_id).node.watch_buffer.start.revision
    assert world.process(node_id).node.watchers == 0


def test_watches_end_when_the_node_stops():
    world = world_of(1)
    leader = elect(world)
    reader = watch_on(world, "n1")
    leader.runner.stop()
    assert isinstance(reader.error, NodeStopping)
    late = watch_on(world, "n1")
    assert isinstance(late.error, NodeStopping)


def test_watchers_learn_that_a_key_has_expired():
    world = world_of()
    elect(world, "n1")
    reader = watch_on(world, "n2", keys=K)
    result(world, leader_of(world).node.propose(Put("k", b"1", ttl_ms=500), 5.0))
    world.until(lambda: len(reader.changes) == 2, 2.0, "the key expires")
    assert [change.kind for change in reader.changes] == ["put", "expire"]
    assert reader.changes[1].previous_revision == reader.changes[0].revision
