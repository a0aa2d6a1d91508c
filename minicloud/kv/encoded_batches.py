"""The bytes that watchers were sent last, so that a batch of changes is encoded once for all."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import NamedTuple

ENTRY_BYTES = 2048
"""What an entry counts beside its events. Its id may be all that keeps a long prefix in memory."""


class _EncodedBatch(NamedTuple):
    events: bytes
    valid_until: float


class EncodedBatches:
    """A cache that drops its oldest entries. The newest stays even if it alone is above ``max_bytes``."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._entries: OrderedDict[Hashable, _EncodedBatch] = OrderedDict()
        self.byte_size = 0

    def get(self, batch_id: Hashable, now: float) -> bytes | None:
        """Return the events of a batch, or None if they must be encoded."""
        entry = self._entries.get(batch_id)
        if entry is None or now > entry.valid_until:
            return None
        return entry.events

    def put(self, batch_id: Hashable, events: bytes, valid_until: float) -> None:
        """Keep the events of a batch."""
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
