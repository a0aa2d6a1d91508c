"""Commands for many keys are applied as a whole or not at all."""

import pytest

from minicloud.kv import operations
from minicloud.kv import store as store_module
from minicloud.kv.commands import (
    Acquire,
    Add,
    Condition,
    Delete,
    DeletePrefix,
    Fence,
    Get,
    Precondition,
    Put,
    PutMany,
    Stamped,
    Transaction,
)
from minicloud.kv.outcomes import (
    AddDone,
    DeleteDone,
    DeletePrefixDone,
    FenceLost,
    GetDone,
    NotANumber,
    PreconditionNotMet,
    PutDone,
    PutManyDone,
    ResultsTooLarge,
    TransactionDone,
    TransactionFailed,
)
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record
from minicloud.wire.handshake import OLDEST_PEER_FORMAT
from tests.support.stores import state_of
from tests.unit.kv.stores import store_of


def contents(store):
    return {key: record.value for key, record in store.items(KeyRange())}


def test_many_puts_have_the_same_revision_and_the_last_one_for_a_key_wins():
    store = store_of(Put("a", b"0"))
    assert store.apply(2, PutMany((("a", b"1", 0), ("b", b"2", 0), ("b", b"3", 500)))) == PutManyDone(2, 3)
    assert store.get("a") == Record(b"1", 2, 1, 2)
    assert store.get("b") == Record(b"3", 2, 2, 1, 500, 2)


def test_a_step_passes_a_limited_number_of_locks(monkeypatch):
    monkeypatch.setattr(store_module, "MAX_DELETED_KEYS", 2)
    locks = [Acquire(f"b/{number}", b"", 1000, "ticket") for number in range(3)]
    store = store_of(Stamped(Put("b/z", b""), time_ms=1, format=OLDEST_PEER_FORMAT), *locks)
    assert store.apply(7, DeletePrefix("b/", spares_locks=True)) == DeletePrefixDone(7, 0, True, 2, after="b/1")
    assert store.apply(8, DeletePrefix("b/", spares_locks=True, after="b/1")) == DeletePrefixDone(8, 1, False, 1)


def test_a_prefix_is_deleted_in_steps(monkeypatch):
    monkeypatch.setattr(store_module, "MAX_DELETED_KEYS", 3)
    store = store_of(*(Put(key, b"") for key in ("a", "b/1", "b/2", "b/3", "b/4", "c")))
    assert store.apply(7, DeletePrefix("b/")) == DeletePrefixDone(7, 3, more=True)
    assert list(contents(store)) == ["a", "b/4", "c"]
    assert store.apply(8, DeletePrefix("b/")) == DeletePrefixDone(8, 1, more=False)
    assert store.apply(9, DeletePrefix("b/")) == DeletePrefixDone(9, 0, more=False)
    assert store.apply(10, DeletePrefix("")) == DeletePrefixDone(10, 2, more=False)
    assert (len(store), store.bytes_used) == (0, 0)


@pytest.mark.parametrize(
    "command", [PutMany((("k", b"2", 0),)), DeletePrefix(""), Transaction(then=(Delete("k"),))], ids=repr
)
def test_commands_for_many_keys_can_have_a_fence(command):
    fields = {name: getattr(command, name) for name in command.__struct_fields__}
    store = store_of(Put("k", b"1"), Put("lock", b""))
    assert store.apply(3, type(command)(**fields | {"fence": Fence("lock", 1)})) == FenceLost("lock", 2)
    assert contents(store) == {"k": b"1", "lock": b""}
    assert not isinstance(store.apply(4, type(command)(**fields | {"fence": Fence("lock", 2)})), FenceLost)


# Transactions


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        (Condition("k"), True),
        (Condition("k", exists=True), True),
        (Condition("k", exists=False), False),
        (Condition("k", revision=3), True),
        (Condition("k", revision=1), False),
        (Condition("k", create_revision=1), True),
        (Condition("k", create_revision=3), False),
        (Condition("k", value=b"v"), True),
        (Condition("k", value=b""), False),
        (Condition("k", True, 3, 1, b"v"), True),
        (Condition("k", True, 3, 1, b"w"), False),
        (Condition("none"), True),
        (Condition("none", exists=False), True),
        (Condition("none", exists=True), False),
        (Condition("none", revision=0), False),
        (Condition("none", create_revision=0), False),
        (Condition("none", value=b""), False),
    ],
)
def test_conditions_choose_the_branch(condition, holds):
    store = store_of(Put("k", b""), Delete("other"), Put("k", b"v"))
    command = Transaction((Condition("k"), condition), (Get("k"),), (Get("none"),))
    result = GetDone(store.get("k")) if holds else GetDone(None)
    assert store.apply(4, command) == TransactionDone(4, holds, (result,))


def test_operations_see_earlier_ones():
    store = store_of(Put("a", b"1"))
    operations = (Add("a", 1), Get("a"), Delete("a"), Put("a", b"5", Precondition(exists=False)), Add("a", 1), Get("b"))
    assert store.apply(2, Transaction(then=operations)) == TransactionDone(
        2,
        True,
        (
            AddDone(2, 2, created=False),
            GetDone(Record(b"2", 2, 1, 2)),
            DeleteDone(2, deleted=True),
            PutDone(2, created=True),
            AddDone(2, 6, created=False),
            GetDone(None),
        ),
    )
    assert store.get("a") == Record(b"6", 2, 2, 2)


@pytest.mark.parametrize(
    ("last", "reason"),
    [
        (Put("a", b"", Precondition(exists=False)), PreconditionNotMet(4)),
        (Add("text", 1), NotANumber(2, overflows=False)),
        (Delete("a", fence=Fence("a", 9)), FenceLost("a", 1)),
    ],
)
def test_a_transaction_with_a_failed_operation_changes_nothing(last, reason):
    commands = Put("a", b"1", ttl_ms=5), Put("text", b"x"), Put("b", b"2")
    store, untouched = store_of(*commands), store_of(*commands)
    store.changes = []
    changes = Put("a", b"new"), Delete("b"), Put("c", b"new"), Delete("c"), Put("d", b""), Put("b", b"again")
    outcome = store.apply(4, Transaction((Condition("none", exists=True),), (), (*changes, last)))
    assert outcome == TransactionFailed(6, False, reason)
    untouched.skip(4)
    assert state_of(store) == state_of(untouched)
    assert store.bytes_used == untouched.bytes_used
    assert store.changes == []


def test_a_transaction_fails_if_its_results_are_too_large(monkeypatch):
    monkeypatch.setattr(operations, "MAX_RESULT_BYTES", 10)
    store = store_of(Put("k", b"12345"))
    assert store.apply(2, Transaction(then=(Get("k"), Get("k")))).succeeded
    failed = store.apply(3, Transaction(then=(Get("k"), Get("k"), Delete("k"), Get("k"), Put("k", b"1"), Get("k"))))
    assert failed == TransactionFailed(5, True, ResultsTooLarge(10))
    assert contents(store) == {"k": b"12345"}
