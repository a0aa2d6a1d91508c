"""All that clients can make a store remember counts against its limit, also after a snapshot, and no longer when it is gone."""

import pytest

from minicloud.common.limits import KEY_OVERHEAD_BYTES, TIMER_BYTES
from minicloud.kv.commands import (
    Acquire,
    Add,
    ConsulSteps,
    Delete,
    DeletePrefix,
    Expire,
    GrantLease,
    Put,
    PutMany,
    Restore,
    RevokeLease,
    Session,
    Stage,
    Step,
    Transaction,
)
from minicloud.kv.leases import PART_BYTES
from minicloud.kv.ranges import KeyRange
from minicloud.kv.sizes import stage_bytes, staged_bytes, store_bytes
from minicloud.kv.store import Store
from minicloud.node.snapshots.snapshot_payloads import RestoredStore, payloads_of


def apply(store, *commands):
    """Return the size afterwards, which a copy from a snapshot must have, too."""
    for command in commands:
        store.apply(store.applied_index + 1, command)
    restored = RestoredStore()
    for payload in payloads_of(store.freeze()):
        restored.add(payload)
    copy = restored.finish(store.applied_index)
    assert (store_bytes(copy), copy.leases.counts, copy.leases.names) == (
        store_bytes(store),
        store.leases.counts,
        store.leases.names,
    )
    assert list(copy.queues.held.items(KeyRange())) == list(store.queues.held.items(KeyRange()))
    return store_bytes(store)


@pytest.mark.parametrize(
    "command", [Put("k", b"1", ttl_ms=1), Add("k", 1, 1), PutMany((("k", b"1", 1),)), Acquire("k", b"1", 1, "ticket")]
)
def test_a_timer_counts(command):
    store = Store()
    assert apply(store, command, command) == 2 + KEY_OVERHEAD_BYTES + TIMER_BYTES
    failing = Transaction(then=(Put("k", b"no number"), Put("other", b"", ttl_ms=1), Add("k", 1)))
    assert apply(store, failing) == 2 + KEY_OVERHEAD_BYTES + TIMER_BYTES
    assert apply(store, Put("k", b"1")) == 2 + KEY_OVERHEAD_BYTES
    assert apply(store, Delete("k"), command, Delete("k")) == 0


def test_a_backup_counts_as_much_before_its_restore_as_afterwards():
    store, stage = Store(), Stage("r", 0, (("a", b"1", 1), ("b", b"2", 0)))
    apply(store, Put("old", b"", ttl_ms=1), GrantLease(1), stage)
    assert staged_bytes(store) == stage_bytes(stage) == apply(store, Restore("r", 2))


@pytest.mark.parametrize(("name", "size"), [("", 0), ("n" * 256, 256), ("n" * 255 + "🙂", 1024)])
def test_the_name_of_a_lease_counts(name, size):
    store = Store()
    assert apply(store, GrantLease(0, name, 7, owner_name="app")) == PART_BYTES + size + 3
    assert apply(store, RevokeLease(1)) == 0
    assert not (store.leases.sizes or store.leases.counts or store.leases.names)


def test_an_ended_session_and_its_delays_count_until_they_end():
    store, keys = Store(), ["a" * 1000, "b" * 1000]
    apply(
        store,
        GrantLease(0, session=Session(delay_ms=1000)),
        ConsulSteps(tuple(Step("lock", key, session=1) for key in keys)),
    )
    assert apply(store, RevokeLease(1), DeletePrefix("")) == 3 * PART_BYTES + 2 * (PART_BYTES + 1000)
    assert apply(store, Expire(leases=((1, 3),))) == 0
