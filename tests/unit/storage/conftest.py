"""Fixtures of the storage tests."""

from __future__ import annotations

import pytest

from minicloud.storage.fs.real_files import RealFiles
from tests.support.memory_files import MemoryFiles
from tests.support.storage import append_synced, entries, open_in_cluster


@pytest.fixture(params=[pytest.param("real", marks=pytest.mark.medium), "memory"])
def files(request, tmp_path):
    return RealFiles(tmp_path / "n1") if request.param == "real" else MemoryFiles()


@pytest.fixture
def storage(files):
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 20))
    return storage
