"""Measures the memory and the disk space that this node uses."""

from __future__ import annotations

import ctypes
import mmap
import os
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from minicloud.web.settings import Resources

FRESH_S = 1.0
"""How long a measurement is reused. It lists the data folder, and anybody may request the status as often as they like."""


class ResourceMeter:
    """Measures on demand. ``now`` returns a monotonic time in seconds."""

    def __init__(self, data_dir: Path, now: Callable[[], float]) -> None:
        self._data_dir = data_dir
        self._now = now
        self._last: tuple[float, Resources] | None = None

    def read(self) -> Resources:
        """Return a recent measurement. What cannot be measured, for example for lack of file descriptors, is None."""
        if self._last is None or self._now() >= self._last[0] + FRESH_S:
            self._last = self._now(), self._measure()
        return self._last[1]

    def _measure(self) -> Resources:
        memory = data = free = total = None
        with suppress(OSError):
            memory = _resident_bytes()
        with suppress(OSError):
            total, _, free = shutil.disk_usage(self._data_dir)
            data = _folder_bytes(self._data_dir)
        return Resources(memory_bytes=memory, data_dir_bytes=data, disk_free_bytes=free, disk_total_bytes=total)


def _folder_bytes(folder: str | Path) -> int:
    size = 0
    with os.scandir(folder) as found:
        for item in found:
            # A file may be deleted meanwhile, and the root of a volume has a lost+found that only root may read.
            with suppress(FileNotFoundError, PermissionError):
                is_folder = item.is_dir(follow_symlinks=False)
                size += _folder_bytes(item.path) if is_folder else item.stat(follow_symlinks=False).st_size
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
        """Return this process's resident memory. Raises OSError, for example on a system without ``/proc``."""
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE
