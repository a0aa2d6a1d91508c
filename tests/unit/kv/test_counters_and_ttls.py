"""Counters, ttls and fences."""

import pytest

from minicloud.kv.commands import Add, Delete, Expire, Fence, Precondition, Put
from minicloud.kv.outcomes import AddDone, DeleteDone, ExpireDone, FenceLost, NotANumber, PutDone
from minicloud.kv.records import Record
from minicloud.kv.store import Store
from tests.unit.kv.stores import store_of

LARGEST, SMALLEST = 2**63 - 1, -(2**63)


def test_a_counter_begins_at_zero_and_keeps_its_create_revision():
    store = Store()
    assert store.apply(3, Add("n", 5)) == AddDone(3, 5, created=True)
    assert store.apply(4, Add("n", -7)) == AddDone(4, -2, created=False)
    assert store.get("n") == Record(b"-2", 4, 3, 2)
    assert store.bytes_used == 3


@pytest.mark.parametrize("value", [b"0", b"-0", b"007", b"%d" % (LARGEST - 1), b"%d" % SMALLEST])
def test_a_counter_continues_from_any_decimal_integer_of_64_bits(value):
    store = store_of(Put("n", value))
    assert store.apply(2, Add("n", 1)) == AddDone(2, int(value) + 1, created=False)


@pytest.mark.parametrize(
    "value", [b"", b"x", b"1.0", b"1\n", b" 1", b"+1", b"1_000", "\u0661".encode(), b"%d" % (LARGEST + 1), b"1" * 5000]
)
def test_an_add_to_any_other_value_is_rejected(value):
    store = store_of(Put("n", value))
    assert store.apply(2, Add("n", 1)) == NotANumber(1, overflows=False)
    assert store.get("n") == Record(value, 1, 1, 1)


@pytest.mark.parametrize(("number", "by"), [(LARGEST, 1), (SMALLEST, -1), (1, LARGEST), (-1, SMALLEST)])
def test_a_sum_of_more_than_64_bits_is_rejected(number, by):
    store = store_of(Put("n", b"%d" % number))
    assert store.apply(2, Add("n", by)) == NotANumber(1, overflows=True)
    assert store.get("n").value == b"%d" % number


# Keys with a ttl


def test_a_put_sets_renews_and_ends_the_ttl():
    store = store_of(Put("k", b"1", ttl_ms=500))
    assert store.get("k") == Record(b"1", 1, 1, 1, 500, 1)
    store.apply(2, Put("k", b"2", ttl_ms=900))
    assert store.get("k") == Record(b"2", 2, 1, 2, 900, 2)
    store.apply(3, Put("k", b"3"))
    assert store.get("k") == Record(b"3", 3, 1, 3)


def test_an_add_keeps_the_expiry_and_sets_one_only_for_a_new_key():
    store = store_of(Add("n", 1, ttl_ms=500), Add("n", 1, ttl_ms=900), Put("m", b"1"), Add("m", 1, ttl_ms=900))
    assert store.get("n") == Record(b"2", 2, 1, 2, 500, 1)
    assert store.get("m") == Record(b"2", 4, 3, 2)


def test_an_expired_key_is_removed():
    store = store_of(Put("a", b"1", ttl_ms=5), Put("b", b"1", ttl_ms=5), Put("c", b"1", ttl_ms=5))
    assert store.apply(4, Expire((("a", 1), ("c", 3), ("gone", 2)))) == ExpireDone(4, 2, 0)
    assert [store.get(key) is None for key in "abc"] == [True, False, True]
    assert store.bytes_used == 2


@pytest.mark.parametrize(
    "meanwhile", [Put("k", b"2", ttl_ms=500), Put("k", b"2"), Put("k", b"1", ttl_ms=1)], ids=["renewed", "kept", "same"]
)
def test_a_key_that_was_written_meanwhile_survives_a_late_expire(meanwhile):
    store = store_of(Put("k", b"1", ttl_ms=1), meanwhile)
    assert store.apply(3, Expire((("k", 1), ("k", 0)))) == ExpireDone(3, 0, 0)
    assert store.get("k").revision == 2


def test_a_counter_that_was_changed_meanwhile_still_expires():
    """Otherwise, a counter in constant use would never expire."""
    store = store_of(Add("n", 1, ttl_ms=500), Add("n", 1))
    assert store.apply(3, Expire((("n", 1),))) == ExpireDone(3, 1, 0)
    assert store.get("n") is None


def test_the_node_learns_which_ttls_have_changed():
    store = store_of(Put("a", b"1"), Put("a", b"2"), Delete("a"), Add("n", 1))
    assert store.ttl_changes == []
    for command in (Put("k", b"1", ttl_ms=5), Put("k", b"2"), Put("k", b"3", ttl_ms=5), Delete("k")):
        store.ttl_changes.clear()
        store.apply(store.applied_index + 1, command)
        assert store.ttl_changes == ["k"]


# Fences


@pytest.mark.parametrize(
    "command", [Put("k", b"2"), Delete("k"), Add("k", 1), Put("lock", b"2", ttl_ms=5), Delete("lock")]
)
def test_a_write_with_a_fence_needs_the_lock(command):
    lock = Put("lock", b"me", Precondition(exists=False), 500)
    held = Fence("lock", 2)
    fenced = type(command)(**{name: getattr(command, name) for name in command.__struct_fields__} | {"fence": held})

    store = store_of(Put("k", b"1"), lock, Put("lock", b"still me", ttl_ms=500))
    assert isinstance(store.apply(4, fenced), PutDone | DeleteDone | AddDone)

    store = store_of(Put("k", b"1"), lock, Delete("lock"))
    assert store.apply(4, fenced) == FenceLost("lock", None)
    store.apply(5, lock)
    before = store.get("k"), store.get("lock")
    assert store.apply(6, fenced) == FenceLost("lock", 5)
    assert (store.get("k"), store.get("lock")) == before
