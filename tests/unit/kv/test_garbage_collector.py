"""The garbage collector must not scan the keys of a store: with millions of them, that would stall a node."""

import gc

from minicloud.kv.ordered import MAX_BLOCK_KEYS, OrderedRecords

KEYS = [f"{number:05}" for number in range(3 * MAX_BLOCK_KEYS)]


def tracked(records: OrderedRecords[str]) -> list[bool]:
    return [gc.is_tracked(block) for block in records.freeze()]


def test_no_block_is_tracked_after_splits_copies_and_merges() -> None:
    records = OrderedRecords[str]()
    for key in KEYS:
        records.put(key, "first")
    assert tracked(records) == [False] * 5
    for key in KEYS:
        records.put(key, "after a freeze")
    assert tracked(records) == [False] * 5
    for key in KEYS[1:]:
        records.remove(key)
    gc.collect(0)
    assert tracked(records) == [False]
    assert records.get(KEYS[0]) == "after a freeze"


def test_a_loaded_block_is_not_tracked() -> None:
    block = dict.fromkeys(KEYS[:MAX_BLOCK_KEYS], "loaded")
    block[KEYS[0]] = []  # type: ignore[assignment]  # This makes every Python track the dict.
    block[KEYS[0]] = "loaded"
    assert gc.is_tracked(block)
    records = OrderedRecords[str]()
    records.extend(block)
    assert tracked(records) == [False]
