import pytest

from tests.unit.http.stage import Stage


@pytest.fixture
def stage():
    return Stage()


@pytest.fixture
def make_stage():
    return Stage
