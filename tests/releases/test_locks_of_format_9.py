"""Up to format 9, a write replaced a held lock. Such a log gives the same keys for ever."""

import pytest

from minicloud.kv.commands import IdempotentRequest, Put, Stamped, Transaction
from minicloud.kv.keyspace import HELD_LOCKS_FORMAT
from minicloud.kv.outcomes import Conflict, TransactionFailed
from minicloud.kv.ranges import KeyRange
from minicloud.kv.sizes import Trial
from minicloud.kv.store import Store
from minicloud.node.snapshots.snapshot_payloads import RestoredStore, payloads_of
from minicloud.wire.entries import decode_entries

LOG = (
    b'{"type":"stamped","command":{"type":"acquire","key":"put","value":"aG9sZGVy","ttl_ms":60000,"ticket":"t1"},'
    b'"time_ms":1,"format":9}',
    b'{"type":"put","key":"put","value":"cHJlY2lvdXM="}',
    b'{"type":"acquire","key":"txn","value":"aG9sZGVy","ttl_ms":60000,"ticket":"t1"}',
    b'{"type":"transaction","then":[{"type":"put","key":"txn","value":"cHJlY2lvdXM="}]}',
    b'{"type":"acquire","key":"import","value":"aG9sZGVy","ttl_ms":60000,"ticket":"t1"}',
    b'{"type":"put_many","puts":[["import","cHJlY2lvdXM=",0]]}',
    b'{"type":"acquire","key":"consul","value":"aG9sZGVy","ttl_ms":60000,"ticket":"t1"}',
    b'{"type":"steps","steps":[{"verb":"set","key":"consul","value":"cHJlY2lvdXM="}]}',
    b'{"type":"acquire","key":"keep","value":"aG9sZGVy","ttl_ms":60000,"ticket":"t1"}',
    b'{"type":"put","key":"keep","value":"cHJlY2lvdXM=","keep":"all"}',
    b'{"type":"acquire","key":"add","value":"MQ==","ttl_ms":60000,"ticket":"t1"}',
    b'{"type":"add","key":"add","by":1}',
)
"""The commands as 0.21 has encoded them."""

KEYS = dict.fromkeys(("put", "txn", "import", "consul"), (b"precious", 0)) | {
    "keep": (b"precious", 60_000),
    "add": (b"2", 60_000),
}
"""The values and TTLs that 0.21 has made of them."""


@pytest.fixture
def store():
    store = Store()
    for index, command in enumerate(LOG, start=1):
        (entry,) = decode_entries(b'[{"term":1,"index":%d,"data":%b}]' % (index, command))
        store.apply(index, entry.data)
    return store


def apply(store, command):
    return store.apply(store.applied_index + 1, command)


def from_snapshot(store):
    restored = RestoredStore()
    for payload in payloads_of(store.freeze()):
        restored.add(payload)
    return restored.finish(store.applied_index)


def test_a_write_that_has_replaced_a_held_lock_still_gives_its_value(store):
    assert {key: (record.value, record.ttl_ms) for key, record in store.items(KeyRange())} == KEYS


def test_a_lock_from_before_the_switch_is_protected_after_it_and_after_a_snapshot(store):
    refusal = Conflict("keep", "held", store.get("keep").revision)
    put = Put("keep", b"")
    retryable = IdempotentRequest("id", b"", Transaction(then=(put,)))
    assert apply(store, Stamped(retryable, time_ms=2, format=HELD_LOCKS_FORMAT)) == TransactionFailed(0, True, refusal)
    store = from_snapshot(store)
    assert (apply(store, put), apply(store, retryable).reason) == (refusal, refusal)


def test_a_trial_run_frees_the_space_of_a_lock_only_before_the_switch(store):
    def growth_bytes():
        return Trial(store).effect_of(store.applied_index + 1, Put("keep", b"")).growth_bytes

    assert growth_bytes() < 0
    apply(store, Stamped(Put("other", b""), time_ms=2, format=HELD_LOCKS_FORMAT))
    assert growth_bytes() == 0
