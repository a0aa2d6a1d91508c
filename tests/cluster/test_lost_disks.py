"""Nodes with a lost or damaged data folder. Real processes."""

import subprocess
from pathlib import Path

from tests.support.cluster import NAMES, Cluster, cluster_in, wait_for
from tests.support.processes import CLOUDCTL, run


def cluster_ids(cluster: Cluster) -> set[str]:
    return {cluster.members[name].json("/cluster/status")["cluster_id"] for name in NAMES}


def test_a_node_with_bootstrap_that_lost_its_disk_does_not_fork_the_cluster(tmp_path: Path) -> None:
    """While its peers run, it joins them. While they are down, it creates a cluster, but only serves it until they return."""
    with cluster_in(tmp_path) as cluster:
        (before,) = cluster_ids(cluster)
        cluster.members["node1"].put("a", b"1")
        cluster.kill("node1")
        cluster.wipe("node1")
        cluster.start("node1")
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        assert cluster_ids(cluster) == {before}
        assert cluster.members["node1"].get("a") == b"1"

        cluster.kill(*NAMES)
        cluster.wipe("node1")
        cluster.start("node1")
        cluster.wait_ready("node1")
        forked = cluster.members["node1"]
        forked.put("fork", b"2")
        cluster.start("node2", "node3")
        wait_for(lambda: forked.ask("PUT", "/kv/fork", b"3").json().get("code") == "suspended", "node1 rejects writes")
        cluster.leader_among(["node2", "node3"])
        cluster.members["node2"].put("a", b"4")
        problem = wait_for(lambda: forked.status()["problem"], "node1 reports the reason")
        assert before in problem
        assert forked.get("fork?stale") in (b"2", b"3"), "its keys can be read"
        cluster.kill("node1")
        cluster.wipe("node1")
        cluster.start("node1")
        cluster.wait_voters(*NAMES)
        assert cluster_ids(cluster) == {before}


def test_a_node_rebuilds_itself_if_any_of_its_files_is_damaged(tmp_path: Path) -> None:
    with cluster_in(tmp_path, snapshot_entries=10, snapshot_trailing_entries=2) as cluster:
        for pattern in ("identity.json", "hard_state", "log/*.log", "snapshots/*.snapshot"):
            for number in range(30):
                cluster.members["node2"].put(f"{pattern[:3]}{number}", b"value")
            name = cluster.leader() if pattern == "hard_state" else "node2"
            wait_for(lambda name=name: list(cluster.data(name).glob("snapshots/*.snapshot")), f"{name} has a snapshot")
            cluster.terminate(name)
            path = min(cluster.data(name).glob(pattern))
            content = path.read_bytes()
            path.write_bytes(content[:30] + bytes([content[30] ^ 1]) + content[31:])
            damaged = path.read_bytes()
            cluster.start(name)
            cluster.wait_voters(*NAMES)
            cluster.wait_ready()
            cluster.wait_caught_up(name)
            copies = cluster.data(name).glob(f"damaged-*/{path.relative_to(cluster.data(name))}")
            assert damaged in [copy.read_bytes() for copy in copies]
            assert cluster.members[name].get(f"{pattern[:3]}29") == b"value"


def test_a_survivor_of_a_lost_majority_goes_on_and_old_members_do_no_harm(tmp_path: Path) -> None:
    def recover() -> subprocess.CompletedProcess[str]:
        return run(tmp_path, CLOUDCTL, "recover", "--config", "node2.yaml", "--yes")

    with cluster_in(tmp_path) as cluster:
        revision = max(cluster.members["node1"].put(f"key{number}", b"value") for number in range(20))
        cluster.wait_caught_up()
        assert "is in use by another process" in recover().stderr
        cluster.kill("node2", "node3")
        assert "node1 still runs" in recover().stderr
        cluster.kill("node1")
        cluster.wipe("node1")
        old = cluster.data("node3").rename(tmp_path / "old")
        done = recover()
        assert done.stdout.startswith("node2: recovered"), done.stderr
        assert "Keys in data/node2: 20." in done.stderr
        assert "Nothing to do" in recover().stderr

        cluster.start("node2")
        cluster.wait_ready("node2")
        cluster.start("node1", "node3")
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        assert [cluster.members["node1"].get(f"key{number}") for number in range(20)] == [b"value"] * 20
        assert cluster.members["node3"].put("new", b"1") > revision

        cluster.kill("node3")
        cluster.wipe("node3")
        old.rename(cluster.data("node3"))
        cluster.start("node3")
        wait_for(
            lambda: "was replaced" in str(cluster.members["node3"].status()["problem"]), "node3 reports the reason"
        )
        for name in ("node1", "node2"):
            assert cluster.members[name].put("new", b"2") > revision
            assert cluster.members[name].status()["problem"] is None
        cluster.kill("node3")
        cluster.wipe("node3")
        cluster.start("node3")
        cluster.wait_voters(*NAMES)
        assert cluster.members["node3"].get("new") == b"2"
