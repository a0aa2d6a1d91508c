"""Caches encoded batches of changes, so that a batch for many watchers is encoded only once."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import NamedTuple

# The overhead that is counted for each cache entry, in addition to its encoded events. The number
# is generous, because the entry's id may contain a long key prefix that nothing else keeps in
# memory.
ENTRY_BYTES = 2048


class _EncodedBatch(NamedTuple):
    events: bytes
    valid_until: float


class EncodedBatches:
    """Drops its oldest entries above ``max_bytes``, but always keeps the newest, however large."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._entries: OrderedDict[Hashable, _EncodedBatch] = OrderedDict()
        self.byte_size = 0

    def get(self, batch_id: Hashable, now: float) -> bytes | None:
        """Return None if the events are not cached, or outdated."""
        entry = self._entries.get(batch_id)
        if entry is None or now > entry.valid_until:
            return None
        return entry.events

    def put(self, batch_id: Hashable, events: bytes, valid_until: float) -> None:
        if batch_id in self._entries:
            self._drop(batch_id)
        self.byte_size += len(events) + ENTRY_BYTES
        while self._entries and self.byte_size > self._max_bytes:
            self._drop(next(iter(self._entries)))
        self._entries[batch_id] = _EncodedBatch(events, valid_until)

    def clear(self) -> None:
        self._entries.clear()
        self.byte_size = 0

    def _drop(self, batch_id: Hashable) -> None:
        self.byte_size -= len(self._entries.pop(batch_id).events) + ENTRY_BYTES
