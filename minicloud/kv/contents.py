"""Collects the keys of a snapshot or a backup, in order, for a new store."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import compress
from operator import attrgetter

from attrs import define, field
from msgspec.structs import replace

from minicloud.kv.ordered import Block, OrderedRecords
from minicloud.kv.records import Record, RecordExtras, with_extras

_ttl_of = attrgetter("ttl_ms")
_value_of = attrgetter("value")


@define(eq=False)
class Contents:
    records: OrderedRecords[Record] = field(factory=OrderedRecords, init=False)
    bytes_used: int = field(default=0, init=False)  # Total size of all keys (as UTF-8) and values, in bytes.
    keys_with_ttl: list[str] = field(factory=list, init=False)
    _last_key: str = field(default="", init=False)

    def add(self, records: dict[str, Record]) -> None:
        """The dict itself is kept, not a copy.

        If the keys are not in order, or do not come after those added before, raise ValueError and
        add nothing.
        """
        if not records:
            return
        keys = list(records)
        if keys[0] <= self._last_key or sorted(keys) != keys:
            raise ValueError("the keys are not in order")
        self._last_key = keys[-1]
        self.bytes_used += byte_size(records)
        self.keys_with_ttl += compress(keys, map(_ttl_of, records.values()))
        self.records.extend(records)

    def free_in_steps(self) -> Iterator[None]:
        return self.records.free_in_steps()


@define(eq=False)
class Staged(Contents):
    """The keys of a restore in progress. They become readable when the Restore command is applied.

    Staged records have revision 0, because the revision of the Restore is not known yet. They keep
    revision 0 afterwards, because updating a million records would take too long. Reads fill in the
    real revision, see :func:`restored`.
    """

    restore_id: str


def records_of(puts: Sequence[tuple[str, bytes, int]], flags: Sequence[int], revision: int = 0) -> dict[str, Record]:
    """Stage describes ``puts`` and ``flags``. Staged explains why ``revision`` is 0 by default."""
    records = {
        key: Record(value, revision, revision, 1, ttl_ms, revision if ttl_ms else 0) for key, value, ttl_ms in puts
    }
    for (key, _value, _ttl_ms), number in zip(puts, flags, strict=False):
        if number:
            records[key] = with_extras(records[key], RecordExtras(flags=number))
    return records


def restored(record: Record, revision: int) -> Record:
    """Fill in the Restore's ``revision`` in a staged record. Return any other record unchanged."""
    if record.revision:
        return record
    return replace(record, revision=revision, create_revision=revision, ttl_revision=revision if record.ttl_ms else 0)


def byte_size(records: Block) -> int:
    """Return the size of keys (as UTF-8) and values. ``join`` and ``map`` are used for speed."""
    return len("".join(records).encode("utf-8")) + sum(map(len, map(_value_of, records.values())))
