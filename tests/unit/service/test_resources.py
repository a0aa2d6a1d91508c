"""The memory and the disk space of a node."""

import gc
import mmap
import os
import shutil
import sys
from contextlib import nullcontext
from pathlib import Path

import pytest
from twisted.internet.task import Clock

from minicloud.service.runtime.resources import FRESH_S, ResourceMeter

pytestmark = pytest.mark.medium

MIB = 1024 * 1024


def test_the_data_folder_is_measured_with_its_subfolders_at_most_once_a_second(tmp_path: Path) -> None:
    clock = Clock()
    meter = ResourceMeter(tmp_path, clock.seconds)
    (tmp_path / "log").mkdir()
    (tmp_path / "log" / "segment").write_bytes(b"x" * 1000)
    found = meter.read()
    assert (found.data_dir_bytes, found.disk_total_bytes) == (1000, shutil.disk_usage(tmp_path).total)
    assert 0 < found.disk_free_bytes < found.disk_total_bytes
    (tmp_path / "snapshot").write_bytes(b"x" * 234)
    assert meter.read() == found
    clock.advance(FRESH_S)
    assert meter.read().data_dir_bytes == 1234


@pytest.mark.skipif(sys.platform not in ("linux", "win32"), reason="memory is measured on Linux and Windows")
def test_memory_grows_with_what_the_process_holds(tmp_path: Path) -> None:
    gc.collect()
    # A mapping of its own: Python would reuse memory that earlier tests have freed. It counts only once it is written.
    with mmap.mmap(-1, 64 * MIB) as held:
        before = ResourceMeter(tmp_path, float).read().memory_bytes
        for offset in range(0, len(held), mmap.PAGESIZE):
            held[offset] = 1
        after = ResourceMeter(tmp_path, float).read().memory_bytes
        assert len(held) / 2 < after - before < len(held) * 2


def test_a_folder_that_is_gone_has_unknown_sizes(tmp_path: Path) -> None:
    found = ResourceMeter(tmp_path / "gone", float).read()
    assert (found.data_dir_bytes, found.disk_free_bytes, found.disk_total_bytes) == (None, None, None)


def test_the_folders_that_a_rebuild_has_set_aside_are_named(tmp_path: Path) -> None:
    for name in ("damaged-2", "log", "damaged-1", "damaged-notes"):
        (tmp_path / name).mkdir()
    assert ResourceMeter(tmp_path, float).read().set_aside_folders == ["damaged-1", "damaged-2"]


def test_an_outdated_size_in_the_listing_of_a_folder_is_not_used(tmp_path: Path, monkeypatch) -> None:
    segment = tmp_path / "segment"
    segment.touch()
    (listed,) = os.scandir(tmp_path)
    listed.stat(follow_symlinks=False)  # From now on it has the old size, as on Windows.
    segment.write_bytes(b"x" * 1000)
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", lambda folder: nullcontext([listed]))
        assert ResourceMeter(tmp_path, float).read().data_dir_bytes == 1000
