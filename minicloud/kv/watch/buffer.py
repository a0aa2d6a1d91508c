"""The newest changes of the store, kept so that watchers can catch up.

A position in the buffer means the same on every node, so a watcher can resume on any node. The
buffer is a list of *parts*, each with a limited number of consecutive changes. Older parts are
*packed* into bytes to save memory. When a Forget command erases old values, the buffer removes
those *forgotten values*, too.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from attrs import define, field, frozen
from msgspec.structs import replace

from minicloud.kv.records import Change
from minicloud.kv.watch.encoded_batches import EncodedBatches
from minicloud.kv.watch.packed_changes import PackedChanges, pack

# Limit on the changes in the buffer. At 30,000 writes a second, the buffer covers six seconds: long
# enough for a watcher to resume after an election. With small values, the buffer uses up to 60 MB.
# If the changes overwrite each other, packing the older parts saves about half of that.
MAX_CHANGES = 200_000

# Limit on the keys and values in the buffer, in bytes. A value stays here even after its key is
# overwritten or deleted.
MAX_BYTES = 64 * 1024 * 1024

# Limit on the changes in one part of the buffer. Reading or dropping a part takes about 0.1 ms.
# Packing or unpacking it takes about 1 ms.
MAX_PART_CHANGES = 1000

# Limit on the keys and values in one part, in bytes. A value above the limit gets its own part.
# Encoding a part takes a few milliseconds.
MAX_PART_BYTES = 256 * 1024

UNPACKED_PARTS = 20  # This many of the newest parts are not packed, so that watchers that lag a little need not unpack.

# Limit on the cache of encoded events, as a fraction of the limit on the buffer. That is 8 MiB, or
# about twenty parts. Watchers that are up to twenty parts apart can therefore reuse the same
# encoded events.
ENCODED_SHARE = 1 / 8

_ALL = 2**31  # Higher than any ``Change.number``.


class Position(NamedTuple):
    """The point in the buffer right after the Change with this ``revision`` and ``number``."""

    revision: int
    number: int = _ALL  # By default, the position is after all changes of the revision.

    @property
    def ends_revision(self) -> bool:
        """True if the revision has no more changes after this position; False if it may have."""
        return self.number in (0, _ALL)


@frozen
class WatchedKeys:
    """One key, or all keys with a prefix."""

    name: str  # The key or the prefix.
    is_prefix: bool

    def of(self, changes: Sequence[Change]) -> list[Change]:
        name = self.name
        if self.is_prefix:
            return [change for change in changes if change.key.startswith(name)]
        return [change for change in changes if change.key == name]

    def includes_any(self, keys: Sequence[str]) -> bool:
        name = self.name
        if self.is_prefix:
            return any(key.startswith(name) for key in keys)
        return name in keys


class _Forget(NamedTuple):
    keys: WatchedKeys
    is_forgotten: Callable[[Change], bool]  # Returns whether the value of a change must be erased.


@define(eq=False)
class _Part:
    """Consecutive changes that are read or dropped together."""

    # The changes that are not packed. The last change is never packed, because it marks the part's
    # end.
    changes: list[Change] = field(factory=list)
    packed: PackedChanges | None = None
    count: int = 0
    byte_size: int = 0
    # The Forget commands that still have to be applied to the changes in this part.
    forgets: list[_Forget] = field(factory=list)

    def pack(self) -> None:
        """Pack the changes to save memory. No change may be added afterwards."""
        assert self.packed is None, "the packed changes would be lost"
        self.packed, others = pack(self.changes[:-1])
        self.changes = [*others, self.changes[-1]]

    def read(self, keys: WatchedKeys) -> list[Change]:
        """Return the changes of ``keys`` in order, without forgotten values."""
        self.scrub()
        return keys.of(self._all_changes() if self._has_packed(keys) else self.changes)

    def scrub(self) -> None:
        """Remove the forgotten values. This must happen before anybody reads the changes."""
        must_repack = any(self._has_packed(forget.keys) for forget in self.forgets)
        if must_repack:
            self.changes = self._all_changes()
            self.packed = None
        while self.forgets:
            is_forgotten = self.forgets.pop().is_forgotten
            self.changes = [replace(each, record=None) if is_forgotten(each) else each for each in self.changes]
        if must_repack:
            self.pack()

    def _has_packed(self, keys: WatchedKeys) -> bool:
        return self.packed is not None and keys.includes_any(self.packed.keys_in_order())

    def _all_changes(self) -> list[Change]:
        assert self.packed is not None
        return sorted(self.packed.unpack() + self.changes, key=attrgetter("revision", "number"))


def _position_of(change: Change) -> Position:
    return Position(change.revision, change.number)


def _end_of(part: _Part) -> Position:
    return _position_of(part.changes[-1])


class WatchBuffer:
    """The newest changes, in order. They are split into small parts, so that no call takes long."""

    def __init__(self, revision: int, max_changes: int = MAX_CHANGES, max_bytes: int = MAX_BYTES) -> None:
        """The first change comes after ``revision``."""
        self.start = Position(revision)  # The buffer has every change that comes after this position.
        # A cache of encoded events, shared by all watchers. The events contain values, so the cache
        # is cleared by every Forget, and when the buffer is freed.
        self.encoded = EncodedBatches(int(max_bytes * ENCODED_SHARE))
        self._max_changes = max_changes
        self._max_bytes = max_bytes
        self._parts: list[_Part] = []
        self._count = 0
        self._byte_size = 0

    def __len__(self) -> int:
        return self._count

    def add(self, changes: list[Change]) -> None:
        """Drops the oldest changes if there are too many."""
        count = len(changes)
        byte_size = byte_size_of(changes)
        if count > 1 and not fits_part(count, byte_size):
            self.add(changes[: count // 2])
            self.add(changes[count // 2 :])
            return
        newest = self._parts[-1] if self._parts else None
        if newest is None or not fits_part(newest.count + count, newest.byte_size + byte_size):
            newest = _Part()
            self._parts.append(newest)
            if len(self._parts) > UNPACKED_PARTS:
                self._parts[-UNPACKED_PARTS - 1].pack()
        newest.changes += changes
        newest.count += count
        newest.byte_size += byte_size
        self._count += count
        self._byte_size += byte_size
        while self._count > self._max_changes or self._byte_size > self._max_bytes:
            self._drop(self._parts.pop(0))

    def _drop(self, oldest: _Part) -> None:
        self.start = _end_of(oldest)
        self._count -= oldest.count
        self._byte_size -= oldest.byte_size

    def forget(self, keys: WatchedKeys, is_forgotten: Callable[[Change], bool]) -> Iterator[None]:
        """Remove the values that ``is_forgotten`` selects. It must select only changes of ``keys``.

        From now on, no reader gets those values. Their memory is freed step by step, as the caller
        runs the returned iterator.
        """
        self.encoded.clear()
        for part in self._parts:
            part.forgets.append(_Forget(keys, is_forgotten))
        return map(_Part.scrub, self._parts.copy())

    def free_in_steps(self) -> Iterator[None]:
        """Free all changes, one part per step. Do not use this object afterwards."""
        self.encoded.clear()
        while self._parts:
            self._parts.pop()
            yield

    def covers(self, position: Position) -> bool:
        return position >= self.start

    def after(self, position: Position, keys: WatchedKeys) -> tuple[list[Change], Position | None]:
        """Return the next changes of ``keys`` after ``position``, and the next call's position.

        The returned position is None at the end of the buffer. Each call searches only one part, so
        an empty list does not mean that the buffer has ended.
        """
        assert self.covers(position), f"{position} is before {self.start}"
        number = bisect_right(self._parts, position, key=_end_of)
        if number == len(self._parts):
            return [], None
        part = self._parts[number]
        changes = part.read(keys)
        found = changes[bisect_right(changes, position, key=_position_of) :]
        return found, None if part is self._parts[-1] else _end_of(part)


def fits_part(count: int, byte_size: int) -> bool:
    return count <= MAX_PART_CHANGES and byte_size <= MAX_PART_BYTES


def byte_size_of(changes: Sequence[Change]) -> int:
    """Return the approximate size of the changes' keys and values, in bytes."""
    return sum([len(change.key) + (0 if change.record is None else len(change.record.value)) for change in changes])
