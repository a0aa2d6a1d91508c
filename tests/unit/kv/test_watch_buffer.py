"""The watch buffer, against a plain list of all changes."""

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from minicloud.kv.records import Author, Change, ExtraRecord, Record, RecordExtras
from minicloud.kv.watch import buffer as buffer_module
from minicloud.kv.watch.buffer import Position, WatchBuffer, WatchedKeys
from minicloud.kv.watch.packed_changes import MAX_VALUE_BYTES, PackedChanges

ALL = WatchedKeys("", is_prefix=True)


def change(revision, number=0, key="k", value=b"1"):
    record = None if value is None else Record(value, revision, 1, version=revision)
    return Change(revision, number, key, "delete" if value is None else "put", record, None)


def read(buffer, position, keys=ALL):
    """Return everything after a position, as a watcher reads it: part by part."""
    found = []
    while position is not None:
        part, position = buffer.after(position, keys)
        found += part
    return found


@pytest.fixture
def small_parts(monkeypatch):
    monkeypatch.setattr(buffer_module, "MAX_PART_CHANGES", 4)
    monkeypatch.setattr(buffer_module, "MAX_PART_BYTES", 20)
    monkeypatch.setattr(buffer_module, "UNPACKED_PARTS", 1)


keys = st.sampled_from(["a", "a/b", "a/c", "b", "ä"])
values = st.none() | st.binary(max_size=30)
entries = st.lists(st.tuples(keys, values), max_size=9)
watched = st.builds(WatchedKeys, st.sampled_from(["", "a", "a/", "b", "c"]), st.booleans())


@pytest.mark.usefixtures("small_parts")
@given(
    st.lists(st.lists(entries, max_size=4), max_size=8),
    watched,
    st.integers(1, 12),
    st.integers(1, 60),
    st.integers(0, 5),
)
def test_a_watcher_gets_every_change_of_its_keys_once_and_in_order_or_learns_that_some_are_gone(
    turns, wanted, max_changes, max_bytes, first
):
    buffer = WatchBuffer(first, max_changes, max_bytes)
    everything = []
    revision = first
    for turn in turns:
        changes = []
        for entry in turn:
            revision += 1
            numbers = [0] if len(entry) == 1 else range(1, len(entry) + 1)
            changes += [change(revision, n, *each) for n, each in zip(numbers, entry, strict=True)]
        if changes:
            buffer.add(changes)
        everything += changes
    assert len(buffer) <= max_changes
    assert (
        sum(len(each.key) + len(each.record.value if each.record else b"") for each in read(buffer, buffer.start))
        <= max_bytes
    )
    positions = [Position(first), *(Position(each.revision, each.number) for each in everything), Position(revision)]
    for position in positions:
        after = [each for each in everything if (each.revision, each.number) > position]
        assert buffer.covers(position) == (len(after) <= len(buffer))
        if buffer.covers(position):
            expected = [
                each
                for each in after
                if each.key == wanted.name or (wanted.is_prefix and each.key.startswith(wanted.name))
            ]
            assert read(buffer, position, wanted) == expected


def test_a_new_buffer_covers_only_what_follows():
    buffer = WatchBuffer(7)
    assert not buffer.covers(Position(6))
    assert not buffer.covers(Position(7, 2))
    assert buffer.covers(Position(7))
    assert read(buffer, Position(7)) == []


def test_a_position_without_a_number_is_after_all_changes_of_its_revision():
    buffer = WatchBuffer(0)
    buffer.add([change(3, 1, "a"), change(3, 2, "b"), change(4)])
    assert [each.revision for each in read(buffer, Position(3))] == [4]
    assert [each.key for each in read(buffer, Position(3, 1))] == ["b", "k"]
    assert [Position(3).ends_revision, Position(4, 0).ends_revision] == [True, True]
    assert not Position(3, 1).ends_revision


def test_one_part_has_a_few_changes_of_limited_size_or_a_single_large_one():
    buffer = WatchBuffer(0)
    large = bytes(buffer_module.MAX_PART_BYTES)
    buffer.add([change(n, value=b"") for n in range(1, 2500)] + [change(2500, value=large), change(2501, value=large)])
    sizes, position = [], Position(0)
    while position is not None:
        part, position = buffer.after(position, ALL)
        sizes.append(len(part))
    assert sum(sizes) == 2501
    assert max(sizes) <= buffer_module.MAX_PART_CHANGES
    assert sizes[-2:] == [1, 1]


def test_the_buffer_shares_values_with_the_store():
    buffer = WatchBuffer(0)
    written = change(1)
    buffer.add([written])
    assert read(buffer, Position(0))[0].record is written.record


@pytest.fixture
def early_packing(monkeypatch):
    monkeypatch.setattr(buffer_module, "MAX_PART_CHANGES", 10)
    monkeypatch.setattr(buffer_module, "UNPACKED_PARTS", 1)


def buffer_of(changes):
    buffer = WatchBuffer(0)
    for each in changes:
        buffer.add([each])
    return buffer


@pytest.mark.usefixtures("early_packing")
@pytest.mark.parametrize(
    ("record", "is_packed"),
    [
        (Record(b"\xff\x00", 2, 1, 3, ttl_ms=4, ttl_revision=5, time_ms=6, author=Author("ä", 7)), True),
        (Record(b"", 2**63, 1, 2, author=Author(None)), True),
        (Record(b"a new key", 2, 2, 1), False),
        (Record(bytes(MAX_VALUE_BYTES + 1), 2, 1, 2), False),
        (Record(b"too large for MessagePack", 2, 1, 2**70), False),
        (ExtraRecord(b"", 2, 1, 2, extras=RecordExtras(flags=7)), False),
    ],
)
def test_an_old_change_comes_back_with_all_its_fields(record, is_packed):
    changes = [change(1), Change(2, 0, "ä/😀", "put", record, 1), *map(change, range(3, 30))]
    found = read(buffer_of(changes), Position(0))
    assert found == changes
    assert (found[1].record is not record) == is_packed


@pytest.mark.usefixtures("early_packing")
@pytest.mark.parametrize("runs_steps", [False, True])
@pytest.mark.parametrize("packed_later", [False, True])
def test_forgotten_values_leave_packed_parts(runs_steps, packed_later):
    changes = [change(n, key="ab"[n % 2], value=b"secret" if n % 2 else b"public") for n in range(1, 51)]
    count = 8 if packed_later else 50
    buffer = buffer_of(changes[:count])
    steps = buffer.forget(WatchedKeys("b", is_prefix=False), lambda each: each.key == "b")
    later = [change(n, key="a") for n in range(count + 1, 80)]
    for each in later:
        buffer.add([each])
    if runs_steps:
        list(steps)
        assert "secret" not in repr(buffer._parts)
    found = read(buffer, Position(0))
    assert [each.record for each in found if each.key == "b"] == [None] * (count // 2)
    assert [each for each in found if each.key == "a"] == changes[1:count:2] + later
    assert "secret" not in repr(buffer._parts)
    assert "public" in repr(buffer._parts[0].packed)


@pytest.mark.usefixtures("early_packing")
def test_a_watcher_far_behind_unpacks_one_part_at_a_time_and_only_for_its_keys(monkeypatch):
    buffer = buffer_of([change(n, key="app/k10") for n in range(1, 100)])
    unpacked = []
    unpack = PackedChanges.unpack
    monkeypatch.setattr(PackedChanges, "unpack", lambda packed: unpacked.append(packed) or unpack(packed))
    for other in (WatchedKeys("app/k1", is_prefix=False), WatchedKeys("k1", is_prefix=True)):
        assert read(buffer, Position(0), other) == []
        list(buffer.forget(other, lambda each: False))
    assert unpacked == []
    buffer.after(Position(0), ALL)
    assert len(unpacked) == 1


def test_packing_halves_the_memory_of_small_overwrites(monkeypatch):
    monkeypatch.setattr(buffer_module, "MAX_PART_CHANGES", 100)

    def bytes_used(unpacked_parts):
        monkeypatch.setattr(buffer_module, "UNPACKED_PARTS", unpacked_parts)
        tracemalloc.start()
        try:
            buffer = buffer_of(change(n, key=f"app/{n % 50}", value=b"%20d" % n) for n in range(1, 3001))
            assert len(buffer) == 3000
            current, _peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        return current

    assert bytes_used(unpacked_parts=1) < bytes_used(unpacked_parts=30) / 2
