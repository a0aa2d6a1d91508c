"""The disk of a simulated machine: files in memory, and faults that happen at a chosen operation."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from tests.support.memory_files import MachineStopped, MemoryFiles


class Disk:
    """The files of a machine. They outlast its processes."""

    def __init__(self) -> None:
        self.files = MemoryFiles()
        self.audit_files = MemoryFiles()
        """The folder of the audit log. See ``tests.sim.audit``."""
        self.on_slow: Callable[[float], None] = lambda seconds: None
        """Called with the time that the process waits for the disk."""
        self.on_crash: Callable[[], None] = lambda: None
        """Called when the process is killed during an operation."""
        self.sync_s = 0.0
        """Duration of a sync."""
        self.damaged_paths: set[str] = set()
        """The files that :meth:`rot` or :meth:`overwrite` has changed."""
        self.has_hidden_damage = False
        """Whether a file was deleted or changed under the running process. The next may refuse to start."""
        self.is_to_be_deleted = False
        """Whether the operator deletes the data folder once its process has ended."""
        self.is_of_branch = False
        """Whether its folder has another history than the real cluster, see ``tests.sim.branches``."""
        self._operations_until_crash: int | None = None
        self.files.before_step = self._before_step

    @classmethod
    def of_branch(cls, files: MemoryFiles) -> Disk:
        """Return a healthy disk with a copy of these files, which is no part of the real cluster."""
        disk = cls()
        disk.restored(files.clone())
        disk.heal()
        disk.is_of_branch = True
        return disk

    def crash_after(self, operations: int) -> None:
        """Kill the process instead of carrying out one of its next file operations."""
        self._operations_until_crash = operations

    def rot(self, path: str, offset: int, mask: int = 0xFF) -> None:
        """Flip bits in a file, which the node may then report as damaged."""
        self.damaged_paths.add(path)
        self.files.flip(path, offset, mask)

    def overwrite(self, path: str, content: bytes) -> None:
        """Replace the content of a file in place, which the node may then report as damaged."""
        self.damaged_paths.add(path)
        self.files.overwrite(path, content)

    def heal(self) -> None:
        """End all faults."""
        self.sync_s = 0.0
        self.files.capacity = None
        self.files.fail_sync(None)
        self._operations_until_crash = None

    def process_killed(self) -> None:
        """The process was killed, but the operating system still runs: all written data is kept."""
        self._replace(self.files.kill())

    def power_lost(self, random: Random) -> None:
        """The machine lost power: unsynced data is lost, at least in part."""
        self._replace(self.files.crash(random))

    def wiped(self) -> None:
        """Replace the disk by an empty one."""
        self._replace(MemoryFiles())

    def restored(self, files: MemoryFiles) -> None:
        """Replace the disk by a copy that was taken earlier."""
        self._replace(files)

    def exchanged(self, other: Disk) -> None:
        """Swap the contents with the disk of another machine."""
        mine = self.files
        theirs = other.files
        self._replace(theirs)
        other._replace(mine)

    def is_synced(self, path: str, size: int | None = None) -> bool:
        """Return whether a file, or its first ``size`` bytes, would survive any power loss."""
        if self.has_hidden_damage and not self.files.has(path):
            return True  # The node has a second to notice that; see ``deleted_file``.
        return self.files.is_synced(path, size)

    def _replace(self, files: MemoryFiles) -> None:
        self.files.before_step = None
        self._operations_until_crash = None
        self.has_hidden_damage = False
        if self.is_to_be_deleted:
            self.is_to_be_deleted = False
            files = MemoryFiles()
        self.files = files
        files.before_step = self._before_step

    def _before_step(self, operation: str, path: str) -> None:
        if self._operations_until_crash is not None:
            self._operations_until_crash -= 1
            if self._operations_until_crash < 0:
                self._operations_until_crash = None
                self.files.stop()
                self.on_crash()
                raise MachineStopped(f"{operation} {path}")
        if self.sync_s and operation in ("sync", "sync_dir"):
            self.on_slow(self.sync_s)
