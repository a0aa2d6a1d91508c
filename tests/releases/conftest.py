"""Fixtures of the tests that run an earlier release."""

import compileall
from functools import cache

import pytest

from tests.releases.sources import LAST_RELEASE, NoHistory, unpack


@pytest.fixture(scope="session")
def source_of(tmp_path_factory):
    """A function that returns the folder with the source of a release."""

    @cache
    def source(release):
        try:
            folder = unpack(release, tmp_path_factory.mktemp("release"))
        except NoHistory as error:
            pytest.skip(str(error))
        # Otherwise, the three nodes of the first cluster each compile it, while a test waits for them with a time limit.
        compileall.compile_dir(folder / "minicloud", quiet=1)
        return folder

    return source


@pytest.fixture(scope="session")
def old(source_of):
    """The variables with which a process runs the last release."""
    return {"PYTHONPATH": str(source_of(LAST_RELEASE))}
