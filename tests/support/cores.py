"""The number of cores that the tests may keep busy."""

from __future__ import annotations

import math
import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath


def cores(root: Path = Path("/")) -> int:
    """Return the number of cores for this process. ``root`` contains ``proc`` and ``sys``.

    A container that is started with ``--cpus 2`` sees all cores of its host, but only gets the
    time of two.
    """
    visible = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return min([visible, *_limits(root)])


def _limits(root: Path) -> Iterator[int]:
    """Yield the CPU limits of this process's cgroup and of its ancestors, rounded up."""
    for folder in _cgroup_folders(root):
        version_2 = _read(folder / "cpu.max")
        version_1 = f"{_read(folder / 'cpu.cfs_quota_us')} {_read(folder / 'cpu.cfs_period_us')}"
        # Without a limit, the quota is "max" or -1.
        if limit := re.fullmatch(r"(?P<quota>\d+) (?P<period>\d+)", version_2 or version_1):
            yield math.ceil(int(limit["quota"]) / int(limit["period"]))


def _cgroup_folders(root: Path) -> Iterator[Path]:
    """Yield the usual folders of the cgroups. A container often has only the topmost one."""
    for line in _read(root / "proc/self/cgroup").splitlines():
        _number, controllers, path = line.split(":", 2)
        if not controllers or "cpu" in controllers.split(","):
            group = PurePosixPath(path.lstrip("/"))
            for each in (group, *group.parents):
                yield root / "sys/fs/cgroup" / controllers / each


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8").strip()
    except OSError:
        return ""
