"""The simulated disk of :mod:`tests.support.memory_files`: which data is durable, and which survives a power loss.

It behaves like the least forgiving of the common file systems:

- Writes and truncations are on disk after the file was synced. A power loss keeps any number of the oldest changes since
  the last sync, and perhaps part of the next write, which may end in random bytes. Or it keeps all changes, but only in
  some sectors; the others have their old content, or zeros beyond the old end.
- Creations, renames and removals are on disk after the folder was synced. A power loss may keep or undo each one since
  the last sync, independently of the others. A rename is atomic.
- After a failed sync the data can still be read, but is not on disk, and the next sync does not write it (Rebello et
  al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020).
- If only the process dies, everything that it wrote survives.
"""

from __future__ import annotations

from itertools import count
from random import Random
from typing import TypeAlias

from attrs import Factory, define, field

_SECTOR_BYTES = 512
_TIMES = count()


@define
class Write:
    """Bytes written to a file."""

    offset: int
    data: bytes

    def apply(self, content: bytearray) -> None:
        """Apply the change."""
        if self.offset > len(content):
            content.extend(bytes(self.offset - len(content)))
        content[self.offset : self.offset + len(self.data)] = self.data

    def leaves_intact(self, size: int) -> bool:
        """Return whether the first ``size`` bytes are the same with the write, without it, or with a part of it."""
        return self.offset >= size


@define
class Truncate:
    """A change of a file's size."""

    size: int

    def apply(self, content: bytearray) -> None:
        """Apply the change."""
        content.extend(bytes(max(0, self.size - len(content))))
        del content[self.size :]

    def leaves_intact(self, size: int) -> bool:
        """Return whether the first ``size`` bytes are the same with the truncation or without it."""
        return self.size >= size


Change: TypeAlias = Write | Truncate


@define(eq=False)
class DiskFile:
    """A file on the simulated disk."""

    content: bytearray = Factory(bytearray)
    """The content that readers see."""
    durable: bytearray = Factory(bytearray)
    """The content on disk."""
    unsynced: list[Change] = Factory(list)
    """The changes that turn ``durable`` into ``content``, except for those that a failed sync has lost."""
    users: int = 0
    """How many times it is open."""
    changed_at: int = field(factory=lambda: next(_TIMES), repr=False)
    """Stands for the time of the last change."""

    def touch(self) -> None:
        """Set the time of the last change."""
        self.changed_at = next(_TIMES)

    def change(self, change: Change) -> None:
        """Make a change that is not on disk yet."""
        change.apply(self.content)
        self.unsynced.append(change)
        self.touch()

    def sync(self) -> None:
        """Write all changes to disk."""
        for change in self.unsynced:
            change.apply(self.durable)
        self.unsynced.clear()

    def lose_unsynced(self) -> None:
        """Forget the unsynced changes without writing them to disk, as a failed sync does."""
        self.unsynced.clear()

    def after_power_loss(self, random: Random) -> DiskFile:
        """Return the file as it is after a power loss."""
        content = bytearray(self.durable)
        kept = random.randint(0, len(self.unsynced))
        for change in self.unsynced[:kept]:
            change.apply(content)
        if kept < len(self.unsynced):
            _apply_in_part(self.unsynced[kept], content, random)
        elif (writes := [change for change in self.unsynced if isinstance(change, Write)]) and random.random() >= 0.5:
            _lose_sectors(content, self.durable, min(change.offset for change in writes), random)
        return DiskFile(content, bytearray(content))


def _apply_in_part(change: Change, content: bytearray, random: Random) -> None:
    if isinstance(change, Truncate):
        return
    part = change.data[: random.randint(0, len(change.data))]
    if random.random() < 0.25:
        part += random.randbytes(random.randint(0, len(change.data) - len(part)))
    Write(change.offset, part).apply(content)


def _lose_sectors(content: bytearray, durable: bytearray, start: int, random: Random) -> None:
    """Reset some sectors to their content on disk, or to zeros beyond its end."""
    while start < len(content):
        end = min(len(content), (start // _SECTOR_BYTES + 1) * _SECTOR_BYTES)
        if random.random() < 0.5:
            content[start:end] = durable[start:end].ljust(end - start, b"\0")
        start = end


@define
class NameChange:
    """A change of a folder: the name ``removed`` is removed, and ``added`` now names ``item``. Either may be empty."""

    removed: str
    added: str
    item: DiskFile | DiskFolder | None

    def apply(self, names: dict[str, DiskFile | DiskFolder]) -> None:
        """Apply the change."""
        names.pop(self.removed, None)
        if self.item is not None:
            names[self.added] = self.item


@define(eq=False)
class DiskFolder:
    """A folder on the simulated disk."""

    names: dict[str, DiskFile | DiskFolder] = Factory(dict)
    """The files and folders that processes see."""
    durable: dict[str, DiskFile | DiskFolder] = Factory(dict)
    """The files and folders on disk."""
    unsynced: list[NameChange] = Factory(list)
    """The changes that turn ``durable`` into ``names``."""

    def change(self, entry: NameChange) -> None:
        """Make a change that is not on disk yet."""
        entry.apply(self.names)
        self.unsynced.append(entry)

    def sync(self) -> None:
        """Write all changes to disk."""
        self.durable = dict(self.names)
        self.unsynced.clear()

    def after_power_loss(self, random: Random) -> DiskFolder:
        """Return the folder and its content as they are after a power loss."""
        names = dict(self.durable)
        for entry in self.unsynced:
            if random.random() < 0.5:
                entry.apply(names)
        survivors = {name: names[name].after_power_loss(random) for name in sorted(names)}
        return DiskFolder(survivors, dict(survivors))


def durable_copy(folder: DiskFolder) -> DiskFolder:
    """Return an independent copy of everything that can be read, all of it durable."""
    names: dict[str, DiskFile | DiskFolder] = {}
    for name, item in folder.names.items():
        if isinstance(item, DiskFolder):
            names[name] = durable_copy(item)
        else:
            names[name] = DiskFile(bytearray(item.content), bytearray(item.content))
    return DiskFolder(names, dict(names))


def close_all(folder: DiskFolder) -> None:
    """Close all files, as the end of a process does."""
    for item in folder.names.values():
        if isinstance(item, DiskFolder):
            close_all(item)
        else:
            item.users = 0


def used_bytes(folder: DiskFolder) -> int:
    """Return the total size of all files."""
    return sum(
        used_bytes(item) if isinstance(item, DiskFolder) else len(item.content) for item in folder.names.values()
    )


def users(folder: DiskFolder, prefix: str = "") -> dict[str, int]:
    """Return how many times each file is open, by path."""
    found: dict[str, int] = {}
    for name, item in folder.names.items():
        if isinstance(item, DiskFolder):
            found |= users(item, f"{prefix}{name}/")
        else:
            found[prefix + name] = item.users
    return found
