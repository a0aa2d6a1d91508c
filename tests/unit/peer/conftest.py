import pytest

from tests.unit.peer.cluster import World


@pytest.fixture
def world():
    return World()
