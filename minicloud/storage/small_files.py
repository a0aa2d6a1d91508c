"""The small files of a running node: its identity, its vote and its records.

Only a start needs them, and by then it is too late for a repair. So the node remembers what each
file must hold, and writes a damaged one again.

A *foreign* file is not damaged. It is intact, but somebody else has written it: a second process,
or an operator who copies another folder over this one. The node never overwrites such a file.
"""

from __future__ import annotations

from contextlib import closing, suppress

from attrs import define, evolve

from minicloud.storage.errors import Damaged, UnsupportedFormat, foreign_file
from minicloud.storage.extent import EXTENT_FILE
from minicloud.storage.fs.atomic_files import replace_atomically
from minicloud.storage.fs.files import Files, Stamp, read_all
from minicloud.storage.hard_state import HARD_STATE_FILE, decode_hard_state
from minicloud.storage.identity import IDENTITY_FILE, decode_identity
from minicloud.storage.record_files import check_record

# How much more than its own content the node reads of a file. No intact file is that large.
MAX_SURPLUS_BYTES = 64 * 1024


@define(eq=False)
class SmallFile:
    path: str
    content: bytes  # What the file must hold.
    stamp: Stamp | None  # The file's stamp when it was last read or written.
    is_damaged: bool = False
    is_foreign: bool = False


class SmallFiles:
    """Writes the small files of a data folder, and compares them with what was written."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self.by_path: dict[str, SmallFile] = {}

    def adopt(self, path: str) -> None:
        """Remember the content of a file that has just proved intact. Raises OSError."""
        if path not in self.by_path:
            stamp = self._files.stamp(path)
            self.by_path[path] = SmallFile(path, read_all(self._files, path), stamp)

    def write(self, path: str, content: bytes, *, insist: bool) -> None:
        """Replace a file, see ``replace_atomically``. Raises FileExistsError if it is foreign."""
        if (old := self.by_path.get(path)) is not None:
            self._follow(old)
            if old.is_foreign:
                raise foreign_file(self._files.describe(path))
        replace_atomically(self._files, path, content, insist=insist)
        file = self.by_path[path] = SmallFile(path, content, None)
        with suppress(OSError):  # Without a stamp, the next check reads the file.
            file.stamp = self._files.stamp(path)

    def check_changed(self) -> None:
        """Read the files whose stamps have changed."""
        for file in self.by_path.values():
            self._follow(file)

    def _follow(self, file: SmallFile) -> None:
        with suppress(OSError):  # A verification decides whether the file stays unreadable.
            if self._files.stamp(file.path) != file.stamp:
                self.check(file)

    def check(self, file: SmallFile) -> None:
        """Read a file, and note whether it is damaged or foreign. Raises OSError."""
        if self.by_path[file.path] is not file:
            return  # The node has written the file again.
        stamp = self._files.stamp(file.path)
        found = b""
        with suppress(FileNotFoundError), closing(self._files.open_read(file.path)) as opened:
            opened.drop_cache(0, len(file.content))
            found = opened.read(0, len(file.content) + MAX_SURPLUS_BYTES)
        file.stamp = stamp
        file.is_foreign = found != file.content and _is_foreign(file, found)
        file.is_damaged = found != file.content and not file.is_foreign

    def damaged_paths(self) -> list[str]:
        return [path for path, file in self.by_path.items() if file.is_damaged]

    def foreign_paths(self) -> list[str]:
        return [path for path, file in self.by_path.items() if file.is_foreign]

    def repair(self) -> None:
        """Write the damaged files again. Raises as :meth:`write`."""
        for path in self.damaged_paths():
            self.write(path, self.by_path[path].content, insist=False)


def _is_foreign(file: SmallFile, found: bytes) -> bool:
    """Return whether a changed file shows that the folder is no longer the node's own.

    An outdated vote, identity or record is only damage, because the node's own version suits an
    older log, too. But ``extent.record`` decides whether a folder that was put back may start.
    """
    path = file.path
    with suppress(Damaged, UnsupportedFormat):
        if path == HARD_STATE_FILE:
            theirs, ours = decode_hard_state(found, path), decode_hard_state(file.content, path)
            has_other_vote = theirs.current_term == ours.current_term and bool(theirs.voted_for)
            return theirs.current_term > ours.current_term or has_other_vote
        if path == IDENTITY_FILE:
            return decode_identity(found, path) != evolve(decode_identity(file.content, path), cluster_id="")
        if path == EXTENT_FILE:
            check_record(found, path)
            return True
    return False
