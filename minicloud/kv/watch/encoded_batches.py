"""Caches the encoded batches of changes that were recently sent to watchers.

Many watchers get the same batch, and with this cache it is encoded only once.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import NamedTuple

ENTRY_BYTES = 2048
"""The overhead that is counted for each cache entry, in addition to its encoded events.

The number is generous, because the entry's id may contain a long key prefix that nothing else keeps
in memory.
"""


class _EncodedBatch(NamedTuple):
    events: bytes
    valid_until: float


class EncodedBatches:
    """A cache that drops its oldest entries when it exceeds ``max_bytes``.

    The newest entry is always kept, even if it alone is larger than the limit.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._entries: OrderedDict[Hashable, _EncodedBatch] = OrderedDict()
        self.byte_size = 0

    def get(self, batch_id: Hashable, now: float) -> bytes | None:
        """Return the encoded events of a batch; None if they are not cached, or outdated."""
        entry = self._entries.get(batch_id)
        if entry is None or now > entry.valid_until:
            return None
        return entry.events

    def put(self, batch_id: Hashable, events: bytes, valid_until: float) -> None:
        """Cache the encoded events of a batch."""
        if batch_id in self._entries:
            self._drop(batch_id)
        self.byte_size += len(events) + ENTRY_BYTES
        while self._entries and self.byte_size > self._max_bytes:
            self._drop(next(iter(self._entries)))
        self._entries[batch_id] = _EncodedBatch(events, valid_until)

    def clear(self) -> None:
        """Drop all entries."""
        self._entries.clear()
        self.byte_size = 0

    def _drop(self, batch_id: Hashable) -> None:
        self.byte_size -= len(self._entries.pop(batch_id).events) + ENTRY_BYTES
