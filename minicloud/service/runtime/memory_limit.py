"""Finds out how much memory this process may use."""

from __future__ import annotations

import ctypes
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from types import ModuleType

resource: ModuleType | None
try:
    import resource
except ImportError:  # Windows
    resource = None


_UNLIMITED = 2**60  # Cgroups v1 report "no limit" as a number near 2**63.

# The files with memory limits, by type of file system. ``memory.high`` counts as a limit, because
# above it Linux throttles a process until it is unusable.
_CGROUP_FILES = {"cgroup2": ("memory.max", "memory.high"), "cgroup": ("memory.limit_in_bytes",)}

# Address space that holds no data, but that RLIMIT_AS counts: libraries, and the stacks and heaps
# that threads reserve.
UNUSED_ADDRESS_BYTES = 128 * 1024 * 1024


def memory_limit(root: Path = Path("/")) -> int:
    """Return the smallest of the limits of the cgroup, the process and the machine.

    The result is in bytes, and is 0 if no limit is known.
    """
    return min((limit for limit in (*_cgroup_limits(root), *_system_limits()) if 0 < limit < _UNLIMITED), default=0)


def has_address_limit() -> bool:
    """``ulimit -d`` and ``ulimit -v`` count addresses, not used pages."""
    if resource is None:
        return False
    kinds = (resource.RLIMIT_DATA, resource.RLIMIT_AS)
    return any(resource.getrlimit(kind)[0] != resource.RLIM_INFINITY for kind in kinds)


def _cgroup_limits(root: Path) -> Iterator[int]:
    """Yield the limits of our cgroup and its ancestors, in versions 1 and 2.

    See cgroups(7) and proc(5).
    """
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
        """Yield the machine's memory, the address space, and the limits of the job object.

        Windows containers are job objects.
        """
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
