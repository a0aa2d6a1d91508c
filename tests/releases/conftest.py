"""Fixtures of the tests that run an earlier release."""

from functools import cache

import pytest

from tests.releases.sources import NoHistory, unpack


@pytest.fixture(scope="session")
def source_of(tmp_path_factory):
    """A function that returns the folder with the source of a release."""

    @cache
    def source(release):
        try:
            return unpack(release, tmp_path_factory.mktemp("release"))
        except NoHistory as error:
            pytest.skip(str(error))

    return source
