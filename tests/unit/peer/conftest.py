import pytest

from tests.unit.peer.cluster import PeerCluster


@pytest.fixture
def world():
    return PeerCluster()
