"""Requests with an Idempotency-Key, and the outcomes that the store remembers."""

import pytest

from minicloud.kv import idempotency as remembered
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import (
    OPERATION_OVERHEAD_BYTES,
    Add,
    Condition,
    Delete,
    Expire,
    Get,
    IdempotentRequest,
    Precondition,
    Put,
    Stamped,
    Transaction,
)
from minicloud.kv.outcomes import AddDone, ExpireDone, KeyReused, PreconditionNotMet
from minicloud.kv.store import Store
from minicloud.kv.views import MAX_SLICE_BYTES, MAX_SLICE_OUTCOMES
from tests.support.stores import state_of
from tests.unit.kv.stores import restored, store_of


@pytest.mark.parametrize("between", [lambda store: store, restored], ids=["at once", "after a snapshot"])
def test_a_repeated_request_gets_the_first_outcome_and_changes_nothing(between):
    store = Store()
    add, create = (
        IdempotentRequest("one", b"1", Add("n", 5)),
        IdempotentRequest("two", b"2", Put("n", b"", Precondition(exists=False))),
    )
    assert store.apply(1, add) == AddDone(1, 5, created=True)
    assert store.apply(2, create) == PreconditionNotMet(1)
    store.apply(3, Delete("n"))
    store = between(store)
    assert store.apply(4, add) == AddDone(1, 5, created=True)
    assert store.apply(5, create) == PreconditionNotMet(1)
    assert store.get("n") is None


def test_another_request_with_the_same_id_is_rejected():
    store = Store()
    store.apply(3, IdempotentRequest("one", b"1", Add("n", 5)))
    assert store.apply(4, IdempotentRequest("one", b"2", Add("n", 6))) == KeyReused(3)
    assert store.get("n").value == b"5"
    assert store.apply(5, IdempotentRequest("one", b"1", Add("n", 5))) == AddDone(3, 5, created=True)


def test_an_expire_forgets_the_oldest_outcomes_in_steps(monkeypatch):
    monkeypatch.setattr(remembered, "MAX_FORGOTTEN_OUTCOMES", 2)
    store = Store()
    for index in range(1, 6):
        store.apply(index, IdempotentRequest(str(index), b"", Add("n", 1)))
    assert store.apply(6, Expire(outcomes_through=3)) == ExpireDone(6, 0, 2)
    assert store.apply(7, Expire(outcomes_through=3)) == ExpireDone(7, 0, 1)
    assert store.apply(8, Expire(outcomes_through=3)) == ExpireDone(8, 0, 0)
    assert store.outcomes.oldest_revision == 4
    assert store.apply(9, IdempotentRequest("3", b"", Add("n", 1))) == AddDone(9, 6, created=False)
    assert store.apply(10, IdempotentRequest("4", b"", Add("n", 1))) == AddDone(4, 4, created=False)


def test_the_state_of_a_store_includes_ttls_and_outcomes():
    commands = [
        Put("k", b"1"),
        Put("k", b"1", ttl_ms=5),
        Put("k", b"1", ttl_ms=6),
        IdempotentRequest("a", b"", Put("k", b"1")),
        IdempotentRequest("b", b"", Put("k", b"1")),
        IdempotentRequest("b", b"1", Put("k", b"1")),
    ]
    states = set()
    for command in commands:
        store = store_of(command)
        assert state_of(restored(store)) == state_of(store)
        states.add(state_of(store))
    assert len(states) == len(commands)


def test_a_restored_store_tells_the_node_which_keys_have_a_ttl():
    store = store_of(Put("a", b"", ttl_ms=5), Put("b", b""), Put("c", b"", ttl_ms=5))
    assert restored(store).ttl_changes == ["a", "c"]


def test_a_view_returns_its_outcomes_in_slices_and_does_not_change():
    store = Store()
    store.apply(1, Put("large", bytes(MAX_SLICE_BYTES)))
    reads = Transaction((Condition("large", exists=True),), (Get("large"),))
    count = MAX_SLICE_OUTCOMES + 2
    for index in range(2, count):
        store.apply(index, IdempotentRequest(str(index), b"", Delete("k")))
    store.apply(count, IdempotentRequest("large", b"", reads))
    store.apply(count + 1, IdempotentRequest("larger", b"", reads))
    assert store.outcomes.result_bytes == 2 * (MAX_SLICE_BYTES + OPERATION_OVERHEAD_BYTES)
    view = store.freeze()
    store.apply(count + 2, Expire(outcomes_through=count + 1))
    assert (len(store.outcomes), store.outcomes.result_bytes) == (0, 0)
    sizes = []
    while part := view.next_outcomes():
        sizes.append(len(part))
    assert sizes == [MAX_SLICE_OUTCOMES, 1, 1]


def test_the_outcomes_of_an_old_store_are_freed_in_steps():
    store = store_of(*(IdempotentRequest(str(index), b"", Delete("k")) for index in range(MAX_SLICE_OUTCOMES + 1)))
    assert sum(1 for _ in store.freeze().free_in_steps()) == 3


def test_repeated_outcomes_and_outcomes_out_of_order_are_rejected():
    first, second = store_of(
        IdempotentRequest("1", b"", Delete("k")), IdempotentRequest("2", b"", Delete("k"))
    ).outcomes
    for wrong in ([second, first], [first, first]):
        with pytest.raises(ValueError, match="follows"):
            StoreBuilder().remember(wrong)
    builder = StoreBuilder()
    builder.remember([first, second])
    with pytest.raises(ValueError, match="ends at entry 1, but contains revision 2"):
        builder.finish(1)


# Series


def numbered(number, command=None, name="a", owner=""):
    return IdempotentRequest(f"{owner}minicloud:{name * 32}:{number:024x}", b"", command or Add("n", 1))


@pytest.mark.parametrize("between", [lambda store: store, restored], ids=["at once", "after a snapshot"])
def test_a_series_has_one_outcome_and_rejects_lower_numbers(between):
    store = between(store_of(Stamped(numbered(9), 1), numbered(10), numbered(16)))
    assert len(store.outcomes) == 1
    assert store.apply(4, numbered(16)) == AddDone(3, 3, created=False)
    assert [store.apply(index, numbered(index + 4)) for index in (5, 6, 7)] == [KeyReused(3)] * 3
    assert store.apply(8, Stamped(numbered(17), 1)) == AddDone(8, 4, created=False)
    assert len(store.outcomes) == 1


def test_a_series_replaces_no_outcome_of_another_series_or_token():
    slow = [numbered(1, name="b"), numbered(1, owner="7\t"), IdempotentRequest(numbered(1).id[:-24], b"", Add("n", 1))]
    store = store_of(Stamped(Delete("n"), 1), *slow, *map(numbered, range(1, 100)))
    assert [store.apply(200 + place, each).value for place, each in enumerate(slow)] == [1, 2, 3]
    assert store.outcomes.counts == {"": 3, "7\t": 1}


def test_before_format_6_each_id_has_its_own_outcome_and_keeps_it_afterwards():
    store = restored(store_of(numbered(2), numbered(1)))
    assert (store.get("n").value, len(store.outcomes)) == (b"2", 2)
    store.apply(3, Stamped(numbered(3), 1))
    assert store.apply(4, numbered(2)) == AddDone(1, 1, created=True)
    assert store.get("n").value == b"3"


def test_a_series_is_as_old_as_its_newest_request_and_frees_the_results_that_it_replaces():
    store = store_of(Stamped(numbered(1, Transaction(then=(Get("n"),))), 1), numbered(1, name="b"), numbered(2))
    assert store.outcomes.result_bytes == 0
    assert store.apply(4, Expire(outcomes_through=2)) == ExpireDone(4, 0, 1)
    assert store.apply(5, numbered(1)) == KeyReused(3)
    store.apply(6, Expire(outcomes_through=3))
    assert (len(store.outcomes), store.outcomes.counts) == (0, {})
