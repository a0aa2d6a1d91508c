"""Listings with a delimiter, which *roll up* keys into the prefix that they share.

This is like grouping files into folders. An *entry* of a listing is either a key or such a prefix.

With the delimiter ``/`` and the prefix ``users/``, the key ``users/ann`` is an entry of its own.
All keys that begin with ``users/ops/`` are one entry, ``users/ops/``; this includes the key
``users/ops/`` itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeAlias

from attrs import evolve

from minicloud.kv.ranges import KeyRange, end_of_prefix
from minicloud.kv.records import Record
from minicloud.kv.store import Store
from minicloud.web.listings.earlier_keys import EarlierKeys

Listed: TypeAlias = tuple[str, Record | None]  # A key and its record, or a rolled-up prefix and None.


def entries(store: Store | EarlierKeys, keys: KeyRange, delimiter: str) -> Iterator[Listed]:
    """Iterate over the entries of a range in order. With an empty delimiter, every key is an entry.

    After a rolled-up prefix, finding the next entry takes O(log n), no matter how many keys share
    the prefix. The store must not change during the iteration.
    """
    rest: KeyRange | None = keys
    while rest is not None:
        rolled_up = None
        for key, record in store.items(rest):
            rolled_up = rolled_up_into(key, keys.prefix, delimiter)
            yield (key, record) if rolled_up is None else (rolled_up, None)
            if rolled_up is not None:
                break
        rest = None if rolled_up is None else beyond(keys, rolled_up)


def rolled_up_into(key: str, prefix: str, delimiter: str) -> str | None:
    """Return the prefix into which a key is rolled up, or None if it is an entry of its own."""
    position = key.find(delimiter, len(prefix)) if delimiter else -1
    return None if position < 0 else key[: position + len(delimiter)]


def beyond(keys: KeyRange, rolled_up: str) -> KeyRange | None:
    """Return the range after all keys that begin with ``rolled_up``; None if no key can follow."""
    end = end_of_prefix(rolled_up)
    return None if end is None else evolve(keys, start=max(keys.start, end))


def count_below(store: Store | EarlierKeys, keys: KeyRange, rolled_up: str) -> int:
    """Return how many keys of a range share a rolled-up prefix, without iterating over them."""
    return store.count(evolve(keys, prefix=rolled_up))
