"""Packs changes into bytes, to save memory in the older parts of the watch buffer.

The packed form never leaves the process, so its format may change freely.

As Python objects, a small change needs 300 bytes besides its value. Packed, it needs about 40.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen
from msgspec import msgpack
from msgspec.structs import astuple

from minicloud.kv.records import Author, Change, ChangeKind, Record

# Larger values are not packed. Packing copies a value, and the store or the history may still hold
# the original, so packing a large value would cost memory instead of saving it.
MAX_VALUE_BYTES = 512

_RecordFields = tuple[bytes, int, int, int, int, int, int, Author | None]  # The fields of Record, in order.

_Row = tuple[int, int, ChangeKind, _RecordFields, int | None]  # The fields of Change, in order, without the key.

_KEYS = msgpack.Decoder(list[str])
_ROWS = msgpack.Decoder(list[_Row])


@frozen
class PackedChanges:
    """Keys are packed separately, so that a reader can check them without unpacking the rest."""

    _keys: bytes
    _rows: bytes

    def keys_in_order(self) -> list[str]:
        """This is about twenty times as fast as :meth:`unpack`."""
        return _KEYS.decode(self._keys)

    def unpack(self) -> list[Change]:
        rows = zip(self.keys_in_order(), _ROWS.decode(self._rows), strict=True)
        return [
            Change(revision, number, key, kind, Record(*record), previous_revision)
            for key, (revision, number, kind, record, previous_revision) in rows
        ]


def pack(changes: Sequence[Change]) -> tuple[PackedChanges | None, list[Change]]:
    """Return the packed changes (None if there are none), and the changes that were not packed.

    Only overwrites with small values and without extras are packed. The record of a new key is
    usually still in the store, so a packed copy would only add to the memory.
    """
    keys = []
    rows = []
    others = []
    for change in changes:
        record = change.record
        if type(record) is Record and record.version > 1 and len(record.value) <= MAX_VALUE_BYTES:
            keys.append(change.key)
            rows.append((change.revision, change.number, change.kind, astuple(record), change.previous_revision))
        else:
            others.append(change)
    if not rows:
        return None, others
    try:
        return PackedChanges(_encode(keys), _encode(rows)), others
    except OverflowError:  # The log is JSON, which has larger integers than MessagePack.
        return None, list(changes)


def _encode(items: object) -> bytes:
    """The result is a copy of exactly the right size.

    The encoder over-allocates, so its own result can take up to 50 % more memory than needed.
    """
    return bytes(memoryview(msgpack.encode(items)))
