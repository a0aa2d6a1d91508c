"""Measures this node's disk, and the memory and the disk space that the node uses."""

from __future__ import annotations

import ctypes
import mmap
import os
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from attrs import Factory, define

from minicloud.storage.fs.files import is_set_aside

# A measurement is cached, because it lists the data folder, and anybody may request the status as
# often as they like.
FRESH_S = 1.0


@define
class Measurement:
    """A field is None if it could not be measured, for example for lack of file descriptors."""

    memory_bytes: int | None = None
    data_dir_bytes: int | None = None
    disk_free_bytes: int | None = None
    disk_total_bytes: int | None = None
    set_aside_folders: list[str] = Factory(list)


class ResourceMeter:
    """Measures the node's memory and disk use on demand. ``now`` is monotonic, in seconds."""

    def __init__(self, data_dir: Path, now: Callable[[], float]) -> None:
        self._data_dir = data_dir
        self._now = now
        self._measured_s: float | None = None
        self._last = Measurement()

    def read(self) -> Measurement:
        if self._measured_s is None or self._now() >= self._measured_s + FRESH_S:
            self._measured_s = self._now()
            self._last = self._measure()
        return self._last

    def _measure(self) -> Measurement:
        usage = Measurement(set_aside_folders=self._last.set_aside_folders)
        with suppress(OSError):
            usage.memory_bytes = _resident_bytes()
        with suppress(OSError):
            disk = shutil.disk_usage(self._data_dir)
            usage.disk_free_bytes = disk.free
            usage.disk_total_bytes = disk.total
            usage.data_dir_bytes = _folder_bytes(self._data_dir)
        with suppress(OSError):
            usage.set_aside_folders = sorted(filter(is_set_aside, os.listdir(self._data_dir)))
        return usage


def disk_size(data_dir: Path) -> int:
    """Return the size of the disk that has or will have the data folder, in bytes; 0 if unknown."""
    for folder in (data_dir, *data_dir.absolute().parents):
        with suppress(OSError):
            return shutil.disk_usage(folder).total
    return 0


def _folder_bytes(folder: str | Path) -> int:
    size = 0
    with os.scandir(folder) as found:
        for item in found:
            # A file may be deleted meanwhile, and the root of a volume has a lost+found that only
            # root may read.
            with suppress(FileNotFoundError, PermissionError):
                is_folder = item.is_dir(follow_symlinks=False)
                # On Windows, ``item.stat()`` can have an old size for a file that is open.
                size += _folder_bytes(item.path) if is_folder else os.lstat(item.path).st_size
    return size


if sys.platform == "win32":  # pragma: no cover (the tests run on POSIX)

    class _MemoryCounters(ctypes.Structure):
        """``PROCESS_MEMORY_COUNTERS`` of Windows."""

        _fields_ = (
            ("cb", ctypes.c_uint32),
            ("PageFaultCount", ctypes.c_uint32),
            ("PeakWorkingSetSize", ctypes.c_size_t),
            ("WorkingSetSize", ctypes.c_size_t),
            ("PoolAndPagefileUsage", ctypes.c_size_t * 6),
        )

    def _resident_bytes() -> int:
        """Return the size of this process's working set. Raises OSError."""
        counters = _MemoryCounters(cb=ctypes.sizeof(_MemoryCounters))
        this_process = ctypes.c_void_p(-1)
        if not ctypes.windll.kernel32.K32GetProcessMemoryInfo(this_process, ctypes.byref(counters), counters.cb):
            raise ctypes.WinError()
        return int(counters.WorkingSetSize)

else:

    def _resident_bytes() -> int:
        """Raises OSError, for example on a system without ``/proc``."""
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE
