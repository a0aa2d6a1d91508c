import pytest

from tests.unit.kv.history.stores import new_store


@pytest.fixture
def store():
    return new_store()
