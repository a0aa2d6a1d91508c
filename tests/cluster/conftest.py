"""Real nodes that the tests of one file share. A file that needs other nodes overrides these."""

from collections.abc import Iterator

import pytest

from tests.support.cloudctl_cluster import CloudctlCluster
from tests.support.cluster import Node, cluster_in, nodes_in


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A cluster of one node."""
    with nodes_in(tmp_path_factory.mktemp("node")) as cluster:
        yield cluster.add("solo", bootstrap_expect=1).start().wait_ready()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CloudctlCluster]:
    """A cluster of three nodes."""
    with cluster_in(tmp_path_factory.mktemp("nodes"), CloudctlCluster) as cluster:
        yield cluster
