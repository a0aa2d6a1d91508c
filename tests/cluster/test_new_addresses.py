"""Nodes that start again with other ports. Real processes."""

from pathlib import Path

import pytest

from tests.support.cluster import NAMES, Cluster, cluster_in, nodes_in, wait_for


def wait_addresses(cluster: Cluster) -> None:
    """Wait until each node knows the present addresses of all."""
    present = {(f"127.0.0.1:{node.raft_port}", f"127.0.0.1:{node.http_port}") for node in cluster.members.values()}

    def known(name: str) -> set[tuple[str, str]]:
        servers = cluster.members[name].json("/raft/config")["servers"]
        return {(server["raft_addr"], server["http_addr"]) for server in servers}

    for name in cluster.members:
        wait_for(lambda name=name: known(name) == present, f"{name} knows all addresses")


def test_nodes_that_join_a_node_with_a_new_address_forward_writes_to_it(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        cluster.add("node1", bootstrap_expect=1).start().wait_ready()
        cluster.terminate("node1")
        cluster.move("node1")
        cluster.members["node1"].start().wait_ready()
        cluster.add("node2", join_url=f"http://127.0.0.1:{cluster.members['node1'].http_port}").start()
        wait_addresses(cluster)
        cluster.wait_ready()
        assert cluster.leader() == "node1"
        assert cluster.members["node2"].put("key", b"value")


@pytest.mark.parametrize("moved", [NAMES[1:], NAMES])
def test_a_cluster_goes_on_after_most_nodes_have_moved_at_the_same_time(tmp_path: Path, moved: tuple[str, ...]) -> None:
    with cluster_in(tmp_path) as cluster:
        cluster.members["node1"].put("key", b"value")
        cluster.kill(*NAMES)
        for name in moved:
            cluster.move(name)
        cluster.start(*NAMES)
        wait_addresses(cluster)
        cluster.wait_ready()
        for name in NAMES:
            assert cluster.members[name].get("key") == b"value"
            assert cluster.members[name].put("key", b"value")
