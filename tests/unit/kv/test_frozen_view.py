import sys

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from minicloud.kv import ordered
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import (
    Add,
    Delete,
    DeletePrefix,
    Expire,
    Precondition,
    Put,
    PutMany,
    Restore,
    Stage,
    Transaction,
)
from minicloud.kv.outcomes import NotANumber, TransactionFailed
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record
from minicloud.kv.store import Store
from minicloud.kv.views import MAX_SLICE_BYTES
from minicloud.wire.limits import MAX_LINE_BYTES
from minicloud.wire.snapshots import encode_items
from tests.support.stores import state_of
from tests.unit.kv.stores import store_of


def rest_of(view):
    """Return the records that are still to be read."""
    found = {}
    while records := view.next_records():
        assert not records.keys() & found.keys()
        found |= records
    return found


def test_a_view_does_not_change_with_the_store():
    store = store_of(*"bdfh")
    view = store.freeze()
    index = 10
    for command in [Put("a", b"x"), Put("b", b"x"), Delete("d"), Put("e", b"x"), Delete("h"), Put("z", b"x")]:
        store.apply(index := index + 1, command)
    assert rest_of(view) == {key: Record(key.encode(), index, index, 1) for index, key in enumerate("bdfh", start=1)}
    assert view.applied_index == view.count == 4
    assert [key for key, _ in store.items(KeyRange())] == list("abefz")


def test_each_view_shows_the_store_at_its_own_time():
    store = store_of(*"ab")
    first = store.freeze()
    store.apply(3, Put("c", b"new"))
    second = store.freeze()
    store.apply(4, Delete("a"))
    third = store.freeze()
    assert ["".join(rest_of(view)) for view in (third, first, second)] == ["bc", "ab", "abc"]


def test_a_write_beside_a_view_copies_at_most_one_block(small_blocks):
    store = store_of(*"abcdefghijklmnop")
    blocks = list(store._records._blocks)
    view = store.freeze()
    for index in range(17, 50):
        store.apply(index, Put("a", b"x"))
    after = store._records._blocks
    assert after[0] is not blocks[0]
    assert all(one is other for one, other in zip(blocks[1:], after[1:], strict=True))
    assert all(one is other for one, other in zip(blocks, reversed(view._blocks), strict=True))


def test_a_view_frees_the_records_that_it_has_returned(small_blocks):
    store = store_of(*"abcdefgh")
    view = store.freeze()
    store.apply(9, Delete("a"))
    record, unshared = view.next_records()["a"], Record(b"", 1, 1, 1)
    assert sys.getrefcount(record) == sys.getrefcount(unshared)
    while view.next_records():
        pass
    assert view._blocks == []
    assert view.next_records() == {}


def test_a_view_can_be_freed_in_steps(small_blocks):
    view = store_of(*"abcdefgh").freeze()
    steps = len(view._blocks)
    assert steps > 2
    assert sum(1 for _ in view.free_in_steps()) == steps
    assert view.next_records() == {}


def test_a_slice_has_a_maximum_size_unless_a_single_record_is_larger():
    store = Store()
    sizes = {"a": 10, "b": MAX_SLICE_BYTES // 2, "c": MAX_SLICE_BYTES // 3, "d": MAX_SLICE_BYTES * 2, "e": 10, "f": 10}
    for index, (key, size) in enumerate(sizes.items(), start=1):
        store.apply(index, Put(key, bytes(size)))
    view, slices = store.freeze(), []
    while records := view.next_records():
        slices.append("".join(records))
        assert len(records) == 1 or sum(sizes[key] + 1 for key in records) <= MAX_SLICE_BYTES
    assert "".join(slices) == "abcdef"
    assert len(slices) < len(sizes)


@pytest.mark.parametrize("key", ['"' * 1019, "k"])
def test_a_slice_of_many_small_records_fits_into_a_line_of_a_snapshot(key):
    largest = Record(b"", 2**63 - 1, 2**63 - 1, 2**63 - 1)
    records = {f"{key}{number:05}": largest for number in range(ordered.MAX_BLOCK_KEYS)}
    assert len(encode_items(records)) < MAX_LINE_BYTES


SOME_KEYS = st.sampled_from([f"{letter}{number}" for letter in "aé" for number in range(12)])
SOME_VALUES = st.binary(max_size=3)


class StoreAgainstDict(RuleBasedStateMachine):
    """Compares the store with a dict, and its views with copies of the dict."""

    def __init__(self):
        super().__init__()
        self.block_keys, ordered.MAX_BLOCK_KEYS = ordered.MAX_BLOCK_KEYS, 4
        self.store = Store(changes=[])
        self.model = {}
        self.watched = {}
        """The keys that a watcher knows from all changes."""
        self.index = 0
        self.views = []

    @rule(key=SOME_KEYS, value=SOME_VALUES, gap=st.integers(1, 3))
    def put(self, key, value, gap):
        self.index += gap
        old = self.model.get(key)
        outcome = self.store.apply(self.index, Put(key, value))
        assert outcome.created == (old is None)
        created, version = (self.index, 1) if old is None else (old.create_revision, old.version + 1)
        self.model[key] = Record(value, self.index, created, version)

    @rule(keys=st.sets(SOME_KEYS))
    def put_many(self, keys):
        for key in sorted(keys, key=hash):
            self.put(key, b"many", 1)

    @rule(key=SOME_KEYS)
    def delete(self, key):
        self.index += 1
        outcome = self.store.apply(self.index, Delete(key))
        assert outcome.deleted == (self.model.pop(key, None) is not None)

    @rule(keys=st.sets(SOME_KEYS))
    def delete_many(self, keys):
        for key in sorted(keys, key=hash):
            self.delete(key)

    @rule(key=SOME_KEYS, value=SOME_VALUES, exists=st.booleans())
    def put_if(self, key, value, exists):
        if exists == (key in self.model):
            self.put(key, value, 1)
            return
        self.index += 1
        old = self.model.get(key)
        outcome = self.store.apply(self.index, Put(key, value, Precondition(exists)))
        assert outcome.current_revision == (None if old is None else old.revision)

    def written(self, key, value, ttl_ms=0):
        """Return the record after a write of the current entry."""
        old = self.model.get(key)
        created, version = (self.index, 1) if old is None else (old.create_revision, old.version + 1)
        return Record(value, self.index, created, version, ttl_ms, self.index if ttl_ms else 0)

    @rule(puts=st.lists(st.tuples(SOME_KEYS, SOME_VALUES, st.integers(0, 1)), max_size=6))
    def import_keys(self, puts):
        self.index += 1
        assert self.store.apply(self.index, PutMany(tuple(puts))).written == len(puts)
        self.model |= {key: self.written(key, value, ttl_ms) for key, value, ttl_ms in puts}

    @rule(prefix=st.sampled_from(["", "a1", "é", "b"]))
    def delete_prefix(self, prefix):
        self.index += 1
        deleted = [key for key in self.model if key.startswith(prefix)]
        assert self.store.apply(self.index, DeletePrefix(prefix)).deleted == len(deleted)
        for key in deleted:
            del self.model[key]

    @rule(keys=st.sets(SOME_KEYS))
    def expire(self, keys):
        self.index += 1
        expired = {key for key in keys if key in self.model and self.model[key].ttl_ms}
        named = tuple((key, self.model[key].ttl_revision if key in self.model else 1) for key in sorted(keys))
        assert self.store.apply(self.index, Expire(named)).expired == len(expired)
        for key in expired:
            del self.model[key]

    @rule(writes=st.lists(st.tuples(SOME_KEYS, st.none() | SOME_VALUES), max_size=6), fails=st.booleans())
    def transact(self, writes, fails):
        self.index += 1
        operations = [Delete(key) if value is None else Put(key, value) for key, value in writes]
        if fails:
            operations += [Put("a0", b"text"), Add("a0", 1)]
        outcome = self.store.apply(self.index, Transaction(then=tuple(operations)))
        if fails:
            assert outcome == TransactionFailed(len(writes) + 1, True, NotANumber(self.index, overflows=False))
            return
        for key, value in writes:
            if value is None:
                self.model.pop(key, None)
            else:
                self.model[key] = self.written(key, value)

    @rule(prefix=st.sampled_from(["", "a", "a1", "é", "b"]), start=st.just("") | SOME_KEYS, after=st.none() | SOME_KEYS)
    def list_a_range(self, prefix, start, after):
        expected = [
            (key, record)
            for key, record in sorted(self.model.items())
            if key.startswith(prefix) and key >= start and (after is None or key > after)
        ]
        keys = KeyRange(prefix, start, after)
        assert list(self.store.items(keys)) == expected
        assert self.store.count(keys) == len(expected)

    @rule()
    def freeze(self):
        self.views.append((self.store.freeze(), sorted(self.model.items()), []))

    @precondition(lambda self: self.views)
    @rule(data=st.data())
    def read_on(self, data):
        number = data.draw(st.integers(0, len(self.views) - 1))
        view, expected, seen = self.views[number]
        records = view.next_records()
        seen += records.items()
        assert seen == expected[: len(seen)]
        if not records:
            assert seen == expected
            del self.views[number]

    @precondition(lambda self: self.views)
    @rule()
    def free_in_steps(self):
        view, _expected, _seen = self.views.pop()
        for _ in view.free_in_steps():
            pass

    @rule(keys=st.sets(SOME_KEYS))
    def restore_a_backup(self, keys):
        """Watchers are not told of every key: they begin again."""
        self.index += 2
        puts = tuple((key, b"restored", len(key) % 2) for key in sorted(keys))
        self.store.apply(self.index - 1, Stage("r", 0, puts))
        assert self.store.apply(self.index, Restore("r", len(puts))).restored == len(keys)
        self.model = {}
        self.model = {key: self.written(key, value, ttl_ms) for key, value, ttl_ms in puts}
        self.watched = self.model.copy()
        for freeing in self.store.discarded:
            next(freeing, None)

    @rule()
    def load_a_snapshot(self):
        view, builder = self.store.freeze(), StoreBuilder()
        while records := view.next_records():
            builder.add(records)
        restored = builder.finish(self.index)
        assert state_of(restored) == state_of(self.store)
        assert restored.bytes_used == self.store.bytes_used

    @rule()
    def continue_from_a_snapshot(self):
        """Replace the store. Views of the old one must not change."""
        builder = StoreBuilder()
        builder.add(dict(sorted(self.model.items())))
        self.store = builder.finish(self.index)
        self.store.changes = []

    @invariant()
    def a_watcher_knows_the_store(self):
        """Each change has the revision that it replaces. An entry changes each key at most once, and its changes are numbered."""
        changes, self.store.changes = self.store.changes, []
        for change in changes:
            old = self.watched.pop(change.key, None)
            assert change.previous_revision == (None if old is None else old.revision)
            assert (change.kind == "put") == (change.record is not None)
            if change.record is not None:
                self.watched[change.key] = change.record
        for index in {change.revision for change in changes}:
            of_entry = [change for change in changes if change.revision == index]
            numbers = [change.number for change in of_entry]
            assert numbers == ([0] if len(numbers) == 1 else list(range(1, len(numbers) + 1)))
            assert len({change.key for change in of_entry}) == len(of_entry)
        assert self.watched == self.model

    @invariant()
    def the_store_equals_the_dict(self):
        assert len(self.store) == len(self.model)
        assert all(self.store.get(key) == record for key, record in self.model.items())
        assert self.store.bytes_used == sum(len(k.encode()) + len(r.value) for k, r in self.model.items())
        assert self.store.applied_index == self.index

    @invariant()
    def blocks_are_neither_too_large_nor_empty(self):
        sizes = [len(block) for block in self.store._records._blocks]
        assert max(sizes) <= ordered.MAX_BLOCK_KEYS
        assert 0 not in sizes or sizes == [0]

    def teardown(self):
        for view, expected, seen in self.views:
            assert dict(seen) | rest_of(view) == dict(expected)
        ordered.MAX_BLOCK_KEYS = self.block_keys


TestStoreAgainstDict = StoreAgainstDict.TestCase
TestStoreAgainstDict.settings = settings(stateful_step_count=40)
