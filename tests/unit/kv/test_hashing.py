"""Equal stores have equal hashes, and a difference shows in the hash of its kind."""

import pytest
from msgspec.structs import replace

from minicloud.kv.commands import (
    Acquire,
    CreateToken,
    Delete,
    Edit,
    GrantLease,
    IdempotentRequest,
    Put,
    Rewrite,
    Stamped,
)
from minicloud.kv.hashing import KINDS, hash_in_steps
from minicloud.kv.ordered import MAX_BLOCK_KEYS
from minicloud.kv.store import Store
from minicloud.kv.views import MAX_SLICE_BYTES
from minicloud.node.snapshots.snapshot_payloads import RestoredStore, payloads_of
from tests.support.stores import finish

COMMANDS = {
    "history": Put("color", b"red"),
    "keys": Put("color", b"blue"),
    "leases": GrantLease(ttl_ms=1000),
    "holder": Acquire(key="lock", ticket="first", value=b"", ttl_ms=1000, mode="queue"),
    "queues": Acquire(key="lock", ticket="second", value=b"", ttl_ms=1000, mode="queue"),
    "tokens": CreateToken(name="shop", digest=b"1" * 32),
    "outcomes": IdempotentRequest(id="one", fingerprint=b"f", command=Delete("absent")),
}

CHANGES = {
    "history": {"value": b"tan"},
    "keys": {"value": b"pink"},
    "leases": {"ttl_ms": 2000},
    "queues": {"ticket": "third"},
    "tokens": {"digest": b"2" * 32},
    "outcomes": {"id": "two"},
}


def store_of(commands) -> Store:
    store = Store()
    store.history.enable()
    for index, command in enumerate(commands, 1):
        store.apply(index, Stamped(command, time_ms=index, by="author", limit_bytes=2**30))
    return store


def hashes_of(store: Store, secret: str = "secret") -> dict[str, str]:
    return finish(hash_in_steps(store.freeze(), secret))


@pytest.mark.parametrize("kind", KINDS)
def test_a_difference_changes_only_the_hash_of_its_kind(kind):
    usual = hashes_of(store_of(COMMANDS.values()))
    odd = hashes_of(store_of((COMMANDS | {kind: replace(COMMANDS[kind], **CHANGES[kind])}).values()))
    assert [each for each in KINDS if usual[each] != odd[each]] == [kind]


def test_keys_that_differ_only_in_their_flags_have_different_hashes():
    stores = [store_of([Rewrite((Edit("color", 0, b"red", flags),))]) for flags in (0, 1, 2)]
    assert len({hashes_of(store)["keys"] for store in stores}) == len(stores)


def test_a_store_from_a_snapshot_has_the_same_hashes_despite_other_blocks():
    many = [Put(f"k{number}", b"v" * 1000) for number in range(2 * MAX_BLOCK_KEYS)]
    large = [Put("large", letter * MAX_SLICE_BYTES) for letter in (b"a", b"b", b"c")]
    store = store_of([*COMMANDS.values(), *many, *large])
    restored = RestoredStore()
    for payload in payloads_of(store.freeze()):
        restored.add(payload)
    copy = restored.finish(store.applied_index)
    assert copy._records.freeze() != store._records.freeze()
    assert hashes_of(copy) == hashes_of(store)


def test_every_hash_depends_on_the_secret():
    store = store_of(COMMANDS.values())
    assert not set(hashes_of(store, "one").values()) & set(hashes_of(store, "other").values())
