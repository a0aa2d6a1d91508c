import pytest

from minicloud.web.route_config import WebSettings
from tests.support.scripted_servers import Network
from tests.support.servers import make_server
from tests.support.stand_in import StandInCluster


@pytest.fixture
def make_cluster(network: Network):
    def make(**options):
        cluster = StandInCluster()
        for member in cluster.members:
            settings = WebSettings(advertise_addr=member.http_addr, **options)
            network.servers[member.http_addr] = make_server(
                cluster.nodes[member.node_id], settings, network.clock, sender=network.sender(network.clock)
            )
        return cluster

    return make


@pytest.fixture
def cluster(make_cluster):
    return make_cluster()
