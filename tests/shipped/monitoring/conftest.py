"""Three nodes with metrics, and the tools of Prometheus if they are installed."""

from collections.abc import Iterator

import pytest

from tests.shipped.monitoring.prometheus import send_requests
from tests.support.certificates import Authority
from tests.support.cluster import Node, nodes_in


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    """Three nodes that have served requests and taken a snapshot."""
    with nodes_in(tmp_path_factory.mktemp("nodes")) as cluster:
        settings = {"snapshot_entries": 20, "snapshot_trailing_entries": 10, "follower_writes": "forward"}
        cert, key = Authority(cluster.folder).issue("node1", "node2", "node3")
        settings["tls"] = {"peer_cert": str(cert), "peer_key": str(key), "peer_ca": "ca.pem"}
        first = cluster.add("node1", bootstrap_expect=1, **settings).start().wait_ready()
        for name in ("node2", "node3"):
            cluster.add(name, join_url=f"http://127.0.0.1:{first.http_port}", **settings).start().wait_ready()
        send_requests(cluster.up)
        first.succeed("POST", "/raft/verify")
        for node in cluster.up:
            node.wait_until(lambda node=node: node.status()["verifications"], "it has verified its data")
        yield cluster.up
