"""Finds the limits of this process, and measures its use of files, memory, disk space and time.

``allowance`` limits the number of connections, so that storage and peers never run out of file descriptors.
``memory_limit`` finds out how much memory this process may use.
``ResourceMeter`` measures the memory and the disk space that this node uses.
``measure_lag`` measures how late the reactor's timers fire. A late timer means that something blocked the reactor.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import re
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath
from types import ModuleType

from attrs import define, frozen
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from minicloud.common.status import RaftStatusDocument
from minicloud.storage.files import is_set_aside
from minicloud.web.settings import MAX_FORWARDS

resource: ModuleType | None
try:
    import resource
except ImportError:  # Windows
    resource = None

WANTED_FILES = 1024 if sys.platform == "darwin" else 10_240
"""The limit of open files that we ask for. A much higher limit would let connections use up the memory. On macOS, Twisted uses
``select``, which can watch only 1024 files."""

FILES_WITHOUT_LIMIT = 512
"""The limit of open files that we assume on Windows, which reports none. There, ``select`` can handle this many sockets."""

OTHER_FILES = 150
"""File descriptors reserved for the data folder, peers, logging, name lookups, and health checks. The reserve also covers brief
overshoots of the connection limit."""

HTTP_SHARE = 0.75
"""The share of descriptors that clients get, after subtracting OTHER_FILES. The rest is for forwarding requests to the leader."""


_UNLIMITED = 2**60
"""Cgroups v1 report "no limit" as a number near 2**63."""

_CGROUP_FILES = {"cgroup2": ("memory.max", "memory.high"), "cgroup": ("memory.limit_in_bytes",)}
"""The files with memory limits, by type of file system. ``memory.high`` counts as a limit, because
above it Linux throttles a process until it is unusable.
"""

UNUSED_ADDRESS_BYTES = 128 * 1024 * 1024
"""Address space that holds no data: libraries, and the stacks and heaps that threads reserve. RLIMIT_AS counts it, too."""


FRESH_S = 1.0
"""How long a measurement is cached. Measuring lists the data folder, and anybody may request the
status as often as they like.
"""


LAG_INTERVAL_S = 0.1
"""Time between two measurements. It is short enough to detect every stall that matters."""


@frozen
class Allowance:
    """How many connections this node may have open: from clients, and to forward requests to the
    leader.
    """

    clients: int
    forwards: int


def allowance() -> Allowance:
    """Raise the limit of open files as far as allowed, and return how many connections it leaves for HTTP."""
    available = max(8, _raised_limit() - OTHER_FILES)
    clients = int(available * HTTP_SHARE)
    return Allowance(clients, min(available - clients, MAX_FORWARDS))


def _raised_limit() -> int:
    if resource is None:
        return FILES_WITHOUT_LIMIT
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return WANTED_FILES
    wanted = WANTED_FILES if hard == resource.RLIM_INFINITY else min(hard, WANTED_FILES)
    if soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError):  # the real limit is below the reported one
            return int(soft)
        return int(wanted)
    return int(min(soft, WANTED_FILES))


def memory_limit(root: Path = Path("/")) -> int:
    """Return the smallest of the limits of the cgroup, the process and the machine, in bytes; 0 if none is known.

    ``root`` is the folder that contains ``proc`` and ``sys``.
    """
    return min((limit for limit in (*_cgroup_limits(root), *_system_limits()) if 0 < limit < _UNLIMITED), default=0)


def disk_size(data_dir: Path) -> int:
    """Return the size of the disk that has the data folder, or will have it, in bytes; 0 if that is unknown."""
    for folder in (data_dir, *data_dir.absolute().parents):
        with suppress(OSError):
            return shutil.disk_usage(folder).total
    return 0


def _cgroup_limits(root: Path) -> Iterator[int]:
    """Yield the limits of this process's cgroup and of its ancestors, in versions 1 and 2. See cgroups(7) and proc(5)."""
    groups: dict[str, str] = {}
    for _number, controllers, group in re.findall(r"^(\d+):([^:\n]*):(.*)$", _read(root / "proc/self/cgroup"), re.M):
        if not controllers or "memory" in controllers.split(","):
            groups["cgroup" if controllers else "cgroup2"] = group
    mounts = re.findall(r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) ", _read(root / "proc/self/mountinfo"), re.M)
    for mounted_group, mount_point, kind in mounts:
        if kind not in groups:
            continue
        # A container often sees only its own cgroup, mounted as if it were the root of the
        # hierarchy.
        own = PurePosixPath(groups[kind])
        top = _unescaped(mounted_group)
        below = own.relative_to(top) if own.is_relative_to(top) and ".." not in own.parts else PurePosixPath()
        for group in (below, *below.parents):
            yield from _limits_in(root / _unescaped(mount_point).lstrip("/") / group, kind)


def _limits_in(folder: Path, kind: str) -> Iterator[int]:
    for name in _CGROUP_FILES[kind]:
        yield from map(int, re.findall(r"\A[0-9]{1,20}$", _read(folder / name)))
    # In cgroups v1, this field also reflects the limits of ancestors that a container cannot see.
    yield from map(int, re.findall(r"^hierarchical_memory_limit ([0-9]{1,20})$", _read(folder / "memory.stat"), re.M))


def _unescaped(path: str) -> str:
    """Decode a path in ``mountinfo``, where a space is written in octal."""
    return re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), path)


def _read(path: Path) -> str:
    """Return the text of a file; empty if this system has no such file, or hides it."""
    try:
        return path.read_text("utf-8", "surrogateescape")
    except (OSError, ValueError):
        return ""


if sys.platform == "win32":

    class _MemoryStatus(ctypes.Structure):
        """MEMORYSTATUSEX."""

        _fields_ = (
            ("length", ctypes.c_uint32),
            ("load", ctypes.c_uint32),
            ("total_physical", ctypes.c_uint64),
            ("available_and_paged", ctypes.c_uint64 * 3),
            ("total_virtual", ctypes.c_uint64),
            ("available_virtual", ctypes.c_uint64 * 2),
        )

    class _BasicJobLimits(ctypes.Structure):
        """JOBOBJECT_BASIC_LIMIT_INFORMATION."""

        _fields_ = (
            ("times", ctypes.c_int64 * 2),
            ("flags", ctypes.c_uint32),
            ("working_set", ctypes.c_size_t * 2),
            ("processes", ctypes.c_uint32),
            ("affinity", ctypes.c_size_t),
            ("classes", ctypes.c_uint32 * 2),
        )

    class _JobLimits(ctypes.Structure):
        """JOBOBJECT_EXTENDED_LIMIT_INFORMATION."""

        _fields_ = (
            ("basic", _BasicJobLimits),
            ("io_counters", ctypes.c_uint64 * 6),
            ("process_memory", ctypes.c_size_t),
            ("job_memory", ctypes.c_size_t),
            ("peaks", ctypes.c_size_t * 2),
        )

    _EXTENDED_LIMIT_INFORMATION = 9
    _LIMIT_PROCESS_MEMORY = 0x100
    _LIMIT_JOB_MEMORY = 0x200

    def _system_limits() -> Iterator[int]:
        """Yield the machine's memory, the address space, and the limits of the job object. Windows containers are job objects."""
        kernel = ctypes.WinDLL("kernel32")
        status = _MemoryStatus(ctypes.sizeof(_MemoryStatus))
        job = _JobLimits()
        if kernel.GlobalMemoryStatusEx(ctypes.byref(status)):
            yield from (status.total_physical, status.total_virtual)
        if kernel.QueryInformationJobObject(
            None, _EXTENDED_LIMIT_INFORMATION, ctypes.byref(job), ctypes.sizeof(job), None
        ):
            if job.basic.flags & _LIMIT_PROCESS_MEMORY:
                yield job.process_memory
            if job.basic.flags & _LIMIT_JOB_MEMORY:
                yield job.job_memory

else:

    def _system_limits() -> Iterator[int]:
        """Yield the machine's memory, and the limits of ``ulimit -d`` and ``ulimit -v``."""
        if "SC_PHYS_PAGES" in os.sysconf_names:
            yield os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        if resource is None:
            return
        for kind, unused in ((resource.RLIMIT_DATA, 0), (resource.RLIMIT_AS, UNUSED_ADDRESS_BYTES)):
            soft, _hard = resource.getrlimit(kind)
            if soft != resource.RLIM_INFINITY:
                yield max(1, soft - unused)


@define
class _Measurement:
    """One measurement. A field is None if it could not be measured."""

    memory_bytes: int | None = None
    data_dir_bytes: int | None = None
    disk_free_bytes: int | None = None
    disk_total_bytes: int | None = None


class ResourceMeter:
    """Measures the node's memory and disk use on demand.

    ``now`` returns a monotonic time in seconds.
    """

    def __init__(self, data_dir: Path, now: Callable[[], float]) -> None:
        self._data_dir = data_dir
        self._now = now
        self._measured_s: float | None = None
        self._last = _Measurement()
        self._set_aside: list[str] = []

    def describe(self, status: RaftStatusDocument) -> None:
        """Fill in the memory and disk fields of ``status`` from a recent measurement.

        A field is None if it could not be measured, for example for lack of file descriptors.
        """
        if self._measured_s is None or self._now() >= self._measured_s + FRESH_S:
            self._measured_s = self._now()
            self._last = self._measure()
            with suppress(OSError):
                self._set_aside = sorted(filter(is_set_aside, os.listdir(self._data_dir)))
        status.set_aside_folders = self._set_aside
        status.memory_bytes = self._last.memory_bytes
        status.data_dir_bytes = self._last.data_dir_bytes
        status.disk_free_bytes = self._last.disk_free_bytes
        status.disk_total_bytes = self._last.disk_total_bytes

    def _measure(self) -> _Measurement:
        usage = _Measurement()
        with suppress(OSError):
            usage.memory_bytes = _resident_bytes()
        with suppress(OSError):
            disk = shutil.disk_usage(self._data_dir)
            usage.disk_free_bytes = disk.free
            usage.disk_total_bytes = disk.total
            usage.data_dir_bytes = _folder_bytes(self._data_dir)
        return usage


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


async def measure_lag(reactor: IReactorTime, report: Callable[[float], object]) -> None:
    """Set a timer again and again, and report how late it fires, in seconds."""
    while True:
        due_s = reactor.seconds() + LAG_INTERVAL_S
        await deferLater(reactor, LAG_INTERVAL_S)
        report(max(0.0, reactor.seconds() - due_s))
