"""Restoring a backup: its keys are staged beside the store, and replace it all at once."""

import pytest

from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import (
    Abandon,
    Add,
    Delete,
    Expire,
    Fence,
    IdempotentRequest,
    Precondition,
    Put,
    Restore,
    Stage,
    Transaction,
)
from minicloud.kv.outcomes import (
    AddDone,
    ExpireDone,
    FenceLost,
    NotANumber,
    PreconditionNotMet,
    PutDone,
    RestoreDone,
    RestoreLost,
    StageDone,
    TransactionFailed,
)
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record
from tests.support.stores import state_of
from tests.unit.kv.stores import store_of


def staged(*puts, restore_id="r"):
    """Return the commands that restore those keys, one by one."""
    stages = [Stage(restore_id, begin, (put,)) for begin, put in enumerate(puts)]
    return [*stages, Restore(restore_id, len(puts))]


def contents(store):
    return dict(store.items(KeyRange()))


def loaded(store):
    """Return the store as a snapshot brings it back."""
    view, builder = store.freeze(), StoreBuilder()
    while records := view.next_records():
        builder.add(records)
    if view.staged is not None:
        builder.stage(view.restore_id, {})
        while records := view.staged.next_records():
            builder.stage(view.restore_id, records)
    return builder.finish(view.applied_index)


def test_a_restore_replaces_all_keys_at_once_and_gives_them_its_revision():
    store = store_of(Put("a", b"old"), Put("z", b"old"))
    assert store.apply(3, Stage("r", 0, (("a", b"1", 0), ("b", b"", 500)))) == StageDone(3, 2)
    assert store.apply(4, Put("a", b"newer")) == PutDone(4, created=False)
    assert [record.value for record in contents(store).values()] == [b"newer", b"old"]
    assert store.apply(5, Restore("r", 2)) == RestoreDone(5, 2)
    expected = {"a": Record(b"1", 5, 5, 1), "b": Record(b"", 5, 5, 1, 500, 5)}
    assert contents(store) == expected == {key: store.get(key) for key in "ab"}
    assert store.freeze().next_records() == store.freeze_range(KeyRange()).next_records() == expected
    assert (len(store), store.bytes_used, store.ttl_changes, store.staged) == (2, 3, ["b"], None)


def test_an_empty_backup_empties_the_store():
    store = store_of(Put("a", b"old"))
    store.apply(2, Stage("r", 0, ()))
    assert store.apply(3, Restore("r", 0)) == RestoreDone(3, 0)
    assert contents(store) == {}


def test_restored_keys_can_be_changed_like_any_others():
    store = store_of(*staged(("a", b"1", 0), ("b", b"text", 0), ("c", b"", 500)))
    assert store.apply(5, Put("a", b"", Precondition(revisions=(3,)))) == PreconditionNotMet(4)
    assert store.apply(6, Put("a", b"2", Precondition(revisions=(4,)), fence=Fence("b", 4))) == PutDone(6, False)
    assert store.apply(7, Add("a", 1)) == AddDone(7, 3, created=False)
    assert store.get("a") == Record(b"3", 7, 4, 3)
    before = state_of(store)
    failing = Transaction(then=(Delete("a"), Delete("b"), Put("c", b""), Add("c", 1)))
    assert store.apply(8, failing) == TransactionFailed(3, True, NotANumber(8, overflows=False))
    store.applied_index = 7
    assert state_of(store) == before
    assert store.apply(8, Expire((("c", 3),))) == ExpireDone(8, 0, 0)
    assert store.apply(9, Expire((("c", 4),))) == ExpireDone(9, 1, 0)


def test_a_lock_is_lost_even_if_the_backup_has_it():
    store = store_of(Put("lock", b"me"), *staged(("lock", b"me", 0)))
    assert store.apply(4, Put("k", b"", fence=Fence("lock", 1))) == FenceLost("lock", 3)


def test_a_repeated_request_gets_its_first_outcome_also_after_a_restore():
    once = IdempotentRequest("one", b"", Add("n", 1))
    store = store_of(once, *staged(("n", b"7", 0)))
    assert store.apply(4, once) == AddDone(1, 1, created=True)
    assert store.get("n").value == b"7"


@pytest.mark.parametrize(
    "commands",
    [
        [Restore("r", 0)],
        [Stage("r", 1, (("b", b"", 0),))],
        [Stage("r", 0, (("b", b"", 0),)), Restore("r", 2)],
        [Stage("r", 0, (("b", b"", 0),)), Restore("other", 1)],
        [Stage("r", 0, (("b", b"", 0),)), Stage("r", 1, (("a", b"", 0),))],
        [Stage("r", 0, (("b", b"", 0),)), Stage("other", 0, ()), Stage("r", 1, (("c", b"", 0),))],
        [Stage("r", 0, (("b", b"", 0),)), Abandon("r"), Restore("r", 1)],
    ],
    ids=["nothing staged", "a gap", "too few", "another one", "out of order", "a newer restore", "abandoned"],
)
def test_a_restore_without_all_its_keys_changes_nothing(commands):
    store = store_of(Put("k", b"1"), *commands[:-1])
    assert store.apply(len(commands) + 1, commands[-1]) == RestoreLost()
    assert contents(store) == {"k": Record(b"1", 1, 1, 1)}


def test_abandoning_an_older_restore_does_not_disturb_a_newer_one():
    store = store_of(Stage("old", 0, ()), Stage("new", 0, (("a", b"", 0),)))
    assert store.apply(3, Abandon("old")) == StageDone(3, 1)
    assert store.apply(4, Restore("new", 1)) == RestoreDone(4, 1)


@pytest.mark.parametrize("puts", [(), (("a", b"1", 0), ("b", b"2", 500))], ids=["no key yet", "two keys"])
def test_a_snapshot_in_the_middle_of_a_restore_keeps_what_is_staged(puts):
    store = store_of(Put("k", b"old"), Stage("r", 0, puts))
    copy = loaded(store)
    assert state_of(copy) == state_of(store)
    for each in (store, copy):
        each.apply(3, Stage("r", len(puts), (("c", b"3", 0),)))
        assert each.apply(4, Restore("r", len(puts) + 1)) == RestoreDone(4, len(puts) + 1)
    assert state_of(copy) == state_of(store) == state_of(loaded(store))
    assert copy.ttl_changes == store.ttl_changes


def test_the_state_of_a_store_includes_staged_keys():
    one, other = store_of(Stage("r", 0, (("a", b"1", 0),))), store_of(Stage("r", 0, (("a", b"2", 0),)))
    assert state_of(one) != state_of(other)


def test_a_view_of_the_old_keys_outlives_the_restore(small_blocks):
    store = store_of(*[Put(key, b"old") for key in "abcdefghijkl"])
    view = store.freeze()
    store.apply(20, Stage("r", 0, ()))
    store.apply(21, Restore("r", 0))
    assert len(store.discarded) == 1
    assert sum(1 for _ in store.discarded.pop()) > 2, "the old keys are freed in steps"
    seen = []
    while records := view.next_records():
        seen += records
    assert "".join(seen) == "abcdefghijkl"


def test_what_a_newer_restore_drops_is_freed_in_steps():
    store = store_of(Stage("r", 0, (("a", b"", 0),)), Stage("other", 0, ()), Abandon("other"))
    assert len(store.discarded) == 2
