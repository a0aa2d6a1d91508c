"""A file of JSON lines that stays within a size, by moving its older lines into *pieces*."""

from __future__ import annotations

import errno
import os
import re
import time
from collections.abc import Callable
from contextlib import closing, suppress

import msgspec

from minicloud.storage.fs.atomic_files import TEMPORARY_SUFFIX, discard
from minicloud.storage.fs.files import Files

PIECES = 8  # The file is rotated at this fraction of the limit, so a rotation drops only that share.

# The most bytes between two syncs. So a power loss can damage only that much at the file's end. The
# longest line, for a token with all its prefixes, is far shorter.
MAX_UNSYNCED_BYTES = 2 * 1024 * 1024


class RotatedFile:
    """``<stem>.jsonl`` and its pieces, which together take at most ``max_bytes``.

    They leave ``spare_bytes`` of the disk free. The file is open only during a call, so other
    programs may move or delete it, also on Windows. The methods block, and raise OSError.
    """

    def __init__(self, files: Files, stem: str, max_bytes: int, spare_bytes: int, wall_s: Callable[[], float]) -> None:
        self.name = f"{stem}.jsonl"
        self._files = files
        self._stem = stem
        self._max_bytes = max_bytes
        self._spare_bytes = spare_bytes
        self._piece_bytes = max_bytes // PIECES
        self._wall_s = wall_s
        self.may_be_torn = True

    def append(self, lines: bytearray) -> None:
        """Append and sync whole lines. Each is removed from ``lines`` once it is on disk."""
        if self.may_be_torn:
            self._repair()
            self.may_be_torn = False
        while lines:
            size = self._size()
            room = max(0, min(MAX_UNSYNCED_BYTES, self._piece_bytes - size))
            end = lines.rfind(b"\n", 0, room) + 1
            if size and not end:
                self._rotate(size)
                continue
            end = end or lines.index(b"\n") + 1  # A line that is longer than a piece gets its own.
            self._write(size, bytes(lines[:end]))
            del lines[:end]

    def _size(self) -> int:
        """Create the file if it is missing."""
        if not self._files.exists(self.name):
            self._files.create(self.name).close()
            self._files.sync_dir("")
        return self._files.size(self.name)

    def _write(self, size: int, data: bytes) -> None:
        free_bytes = self._files.free_bytes()
        if free_bytes is not None and free_bytes < self._spare_bytes + len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        with closing(self._files.open_append(self.name)) as file:
            try:
                file.write(data)
                file.sync()
            except OSError:
                self.may_be_torn = True
                file.truncate(size)  # Otherwise, each retry would repeat lines, and push out older ones.
                raise

    def _repair(self) -> None:
        """Remove what a crash has left of unsynced lines. ``jq`` would stop there."""
        size = self._size()
        start = max(0, size - 2 * MAX_UNSYNCED_BYTES)
        with closing(self._files.open_read(self.name)) as reader:
            tail = reader.read(start, size - start)
        if start:  # Skip the end of a line that begins earlier.
            tail = tail[tail.find(b"\n") + 1 :]
            start = size - len(tail)
        whole = b"".join(line + b"\n" for line in tail.split(b"\n")[:-1] if _is_object(line))
        with closing(self._files.open_append(self.name)) as file:
            if whole != tail:
                file.write_at(start, whole)
                file.truncate(start + len(whole))
            file.sync()

    def _rotate(self, size: int) -> None:
        pattern = re.compile(rf"{self._stem}-([0-9]{{14}})\.jsonl")
        pieces = [found for found in map(pattern.fullmatch, self._files.list("")) if found]
        self._drop_oldest([found[0] for found in pieces], keep_bytes=self._max_bytes - self._piece_bytes - size)
        # The names keep their order, even if the clock goes back.
        now = int(time.strftime("%Y%m%d%H%M%S", time.gmtime(self._wall_s())))
        number = max(now, int(pieces[-1][1]) + 1) if pieces else now
        piece = f"{self._stem}-{number:014}.jsonl"
        try:
            self._files.rename(self.name, piece)
        except PermissionError:
            self._copy_and_empty(piece)

    def _drop_oldest(self, pieces: list[str], keep_bytes: int) -> None:
        for piece in reversed(pieces):
            with suppress(FileNotFoundError):  # A log shipper may have removed it.
                keep_bytes -= self._files.size(piece)
                if keep_bytes < 0:
                    self._drop(piece)

    def _drop(self, piece: str) -> None:
        try:
            self._files.remove(piece)
        except PermissionError:  # On Windows, another program has it open. A later rotation removes it.
            self._empty(piece)

    def _copy_and_empty(self, piece: str) -> None:
        """Rotate without a rename, which Windows refuses while a program has the file open."""
        files = self._files
        temporary = self._stem + TEMPORARY_SUFFIX
        try:
            with closing(files.open_read(self.name)) as old, closing(files.create(temporary)) as new:
                for offset in range(0, old.size(), MAX_UNSYNCED_BYTES):
                    new.write(old.read(offset, MAX_UNSYNCED_BYTES))
                new.sync()
            files.rename(temporary, piece)
            files.sync_dir("")
            self._empty(self.name)
        except OSError:
            discard(files, temporary)
            discard(files, piece)  # Otherwise, each retry would add a copy, and push out older lines.
            raise

    def _empty(self, name: str) -> None:
        with closing(self._files.open_append(name)) as file:
            file.truncate(0)
            with suppress(OSError):  # The lines are gone now, so their copy must stay.
                file.sync()


def _is_object(line: bytes) -> bool:
    try:
        return isinstance(msgspec.json.decode(line), dict)
    except ValueError:
        return False
