"""The replicated clock of the ttls."""

from minicloud.kv import ttl_clock
from minicloud.kv.commands import Delete, Expire, Put
from minicloud.kv.store import Store
from minicloud.kv.ttl_clock import Checkpoint, TtlClock


def apply(store, *commands):
    for command in commands:
        store.apply(store.applied_index + 1, command)


def store_with_starts():
    store = Store()
    apply(store, *(Put(key, b"", ttl_ms=9000) for key in "abcde"))
    apply(store, Expire(checkpoint=Checkpoint(0, 500, ((1, 10), (2, 20), (4, 40), (5, 50)))))
    return store


def test_a_ttl_has_the_first_start_that_covers_it():
    clock = store_with_starts().clock
    assert [clock.start_ms(revision) for revision in range(1, 7)] == [10, 20, 40, 40, 50, None]


def test_a_checkpoint_of_a_leader_that_missed_the_previous_one_is_ignored():
    store = store_with_starts()
    apply(store, Put("f", b"", ttl_ms=1), Expire(checkpoint=Checkpoint(0, 99_000, ((7, 0),))))
    assert (store.clock.revision, store.clock.now_ms, store.clock.start_ms(7)) == (6, 500, None)


def test_a_start_cannot_cover_later_writes():
    store = store_with_starts()
    apply(store, Expire(checkpoint=Checkpoint(6, 600, ((8, 600),))), Put("f", b"", ttl_ms=1))
    assert (store.clock.now_ms, store.clock.start_ms(8)) == (600, None)


def test_a_snapshot_keeps_the_starts_in_use_and_drops_the_others(monkeypatch):
    monkeypatch.setattr(ttl_clock, "MAX_SLICE_STARTS", 2)
    store = store_with_starts()
    apply(store, Delete("b"), Delete("d"), Delete("e"))
    view = store.freeze()
    apply(store, Put("f", b"", ttl_ms=1), Expire(checkpoint=Checkpoint(6, 700, ((10, 600),))))
    while view.next_records():
        pass
    loaded = TtlClock()
    for part in view.clock_parts():
        loaded.load(part)
    assert (loaded.revision, loaded.now_ms, loaded.covered, len(loaded)) == (6, 500, 5, 3)
    assert [loaded.start_ms(revision) for revision in (1, 3)] == [10, 40]
    assert len(store.clock) == 5
    view.clock.drop_unused_starts()
    assert [store.clock.start_ms(revision) for revision in (1, 3, 10)] == [10, 40, 600]
    assert len(store.clock) == 4
