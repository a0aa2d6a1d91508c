"""Nodes that join or leave a running cluster. Real processes."""

from collections.abc import Iterator

import pytest

from minicloud.client import Client, ErrorResponse
from tests.support.cluster import NAMES, Cluster, cluster_in
from tests.support.writers import assert_nothing_lost, load_on


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster for all tests of this module. They leave the first three members running, and no others."""
    with cluster_in(tmp_path_factory.mktemp("members")) as cluster:
        yield cluster


def test_a_node_with_a_join_url_joins_a_busy_cluster(shared: Cluster) -> None:
    with load_on(shared, "by-url") as load:
        load.wait_acknowledged(20)
        shared.add("node4", join_url=[f"http://127.0.0.1:{port}" for port in shared.ports])
        shared.start("node4")
        shared.wait_voters(*NAMES, "node4")
        shared.wait_ready("node4")
        load.wait_acknowledged(20)
        assert_nothing_lost(shared, load.finish().written)
    remove(shared, "node4")


def test_repeated_requests_to_add_a_node_add_it_once(shared: Cluster) -> None:
    node = shared.add("node5").start().wait_for("/livez")
    addresses = {"raft_addr": f"127.0.0.1:{node.raft_port}", "http_addr": f"127.0.0.1:{node.http_port}"}
    for name in NAMES * 3:
        shared.admin(name, "/raft/join", node_id="node5", **addresses)
    shared.wait_voters(*NAMES, "node5")
    shared.wait_ready("node5")
    shared.members["node1"].put("by-hand", b"5")
    assert node.get("by-hand") == b"5"
    remove(shared, "node5")


def test_a_join_corrects_a_wrong_http_address_but_keeps_a_right_one(shared: Cluster) -> None:
    node = shared.add("node6").start().wait_for("/livez")
    raft_addr = f"127.0.0.1:{node.raft_port}"
    of_another_node = f"127.0.0.1:{shared.members['node1'].http_port}"
    with Client(of_another_node) as kv:
        kv.join("node6", raft_addr, http_addr=of_another_node)
        shared.wait_voters(*NAMES, "node6")
        shared.wait_ready("node6")
        kv.join("node6", raft_addr, http_addr=f"127.0.0.1:{node.http_port}")
        with pytest.raises(ErrorResponse, match="The id node6 is taken"):
            kv.join("node6", raft_addr, http_addr=of_another_node)
    remove(shared, "node6")


def test_a_join_may_name_a_member_by_its_host_name_but_not_another_machine(shared: Cluster) -> None:
    node = shared.members["node2"]
    with Client(node.url) as kv:
        kv.join("node2", f"localhost:{node.raft_port}", http_addr=f"localhost:{node.http_port}")
        assert "localhost" not in str(node.json("/cluster/members"))
        other = shared.add("copy", node_id="node2", data_dir="data/copy").start().wait_for("/livez")
        with pytest.raises(ErrorResponse, match="The id node2 is taken"):
            kv.join("node2", f"localhost:{node.raft_port}", http_addr=f"localhost:{other.http_port}")
    shared.members.pop("copy").kill()


def remove(shared: Cluster, name: str) -> None:
    """Remove a node with a request to itself. It must log how to add it again, after a restart too."""
    node = shared.members[name]
    shared.admin(name, "/raft/remove", node_id=name)
    shared.wait_voters(*NAMES)
    for _ in range(2):
        node.wait_until(lambda: node.status()["state"] == "Removed", "it knows that it was removed")
        assert f"To add it again: cloudctl join {name} 127.0.0.1:{node.raft_port}" in node.log
        assert node.json("/kv/x")["code"] == "removed"
        assert node.json("/readyz")["checks"]["member"] is False
        assert node.end() == 0
        node.start()
    node.kill()
    del shared.members[name]
