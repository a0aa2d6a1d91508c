import pytest

from tests.support.world import RealWorld, new_cluster
from tests.unit.consul.client import ConsulClient


@pytest.fixture
def make_client(clusters):
    """Make a client of a follower, each time in another cluster."""
    made = []

    def make_client(**settings):
        made.append(ConsulClient(RealWorld(clusters.pop() if clusters else new_cluster(), **settings)))
        return made[-1]

    yield make_client
    clusters.extend(client.world.cluster for client in made if client.world.clean_up())


@pytest.fixture
def consul(make_client):
    return make_client()
