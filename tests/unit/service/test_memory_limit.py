"""A node finds out how much memory it may use."""

import sys

import pytest

from minicloud.service.runtime import memory_limit as module
from minicloud.service.runtime.memory_limit import has_address_limit, memory_limit

MACHINE = 8 * 2**30
NO_LIMIT = "9223372036854771712\n"
UNIFIED = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"


def separate(group="/", folder="/sys/fs/cgroup/memory"):
    return f"40 36 0:36 {group} {folder} rw,relatime - cgroup cgroup rw,memory\n"


CGROUPS = {
    "no cgroups": ("", "", {}, MACHINE),
    "container": ("0::/\n", UNIFIED, {"memory.max": "500\n", "memory.high": "max\n"}, 500),
    "no limit": ("0::/\n", UNIFIED, {"memory.max": "max\n"}, MACHINE),
    "more than the machine": ("0::/\n", UNIFIED, {"memory.max": f"{2 * MACHINE}\n"}, MACHINE),
    "throttled": ("0::/a\n", UNIFIED, {"a/memory.max": "500\n", "a/memory.high": "400\n"}, 400),
    "parent": ("0::/a/b\n", UNIFIED, {"a/b/memory.max": "900\n", "a/memory.max": "500\n", "c/memory.max": "1"}, 500),
    "outside the namespace": ("0::/../a\n", UNIFIED, {"memory.max": "500\n"}, 500),
    "unreadable numbers": ("0::/\n", UNIFIED, {"memory.max": "-1\n", "memory.high": "9" * 5000}, MACHINE),
    "old": ("4:cpu,memory:/a\n3:pids:/b\n0::/\n", separate(), {"memory/a/memory.limit_in_bytes": "500\n"}, 500),
    "old without a limit": ("4:memory:/\n", separate(), {"memory/memory.limit_in_bytes": NO_LIMIT}, MACHINE),
    "old container": ("4:memory:/docker/c\n", separate("/docker/c"), {"memory/memory.limit_in_bytes": "500\n"}, 500),
    "old with a hidden parent": (
        "4:memory:/pod/c\n",
        separate("/pod/c"),
        {"memory/memory.limit_in_bytes": NO_LIMIT, "memory/memory.stat": "rss 1\nhierarchical_memory_limit 500\n"},
        500,
    ),
    "space in the path": (
        "4:memory:/\n",
        separate(folder=r"/sys/fs/cgroup/a\040b"),
        {"a b/memory.limit_in_bytes": "500\n"},
        500,
    ),
}


@pytest.mark.parametrize(("groups", "mounts", "files", "expected"), CGROUPS.values(), ids=list(CGROUPS))
def test_the_smallest_limit_of_the_cgroups_and_the_machine_counts(
    tmp_path, monkeypatch, groups, mounts, files, expected
):
    monkeypatch.setattr(module, "_system_limits", lambda: [MACHINE])
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    if groups:
        texts |= {"proc/self/cgroup": groups, "proc/self/mountinfo": mounts}
    for name, text in texts.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert memory_limit(tmp_path) == expected


def test_the_memory_of_this_machine_is_known(tmp_path):
    assert 2**27 < memory_limit(tmp_path) < 2**50


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no ulimit")
@pytest.mark.parametrize(("name", "unused"), [("RLIMIT_DATA", 0), ("RLIMIT_AS", module.UNUSED_ADDRESS_BYTES)])
def test_the_soft_limits_of_the_process_count(tmp_path, monkeypatch, name, unused):
    resource = module.resource
    endless = resource.RLIM_INFINITY
    limited = getattr(resource, name)
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (2**28 if kind == limited else endless, endless))
    assert memory_limit(tmp_path) == 2**28 - unused
    assert has_address_limit()
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (endless, endless))
    assert not has_address_limit()
