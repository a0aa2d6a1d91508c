"""What an operator sees and does if a data folder lacks changes of members. Real processes."""

import json
import shutil
from pathlib import Path

from tests.support.cluster import NAMES, cluster_in, nodes_in
from tests.support.processes import CLOUDCTL, run
from tests.support.verdicts import expect_verdict, status


def test_a_returning_node_says_what_helps_and_never_advises_a_recovery(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        _first, second, third = cluster.up
        third.kill()
        fourth = cluster.add("node4", join_url=second.url).start().wait_ready()
        cluster.wait_voters(*NAMES, "node4")
        cluster.admin("node2", "/raft/remove", node_id="node1")
        cluster.wait_voters("node2", "node3", "node4")
        cluster.kill("node1", "node2")

        third.start()
        for nodes in ([third], [fourth, third]):
            verdict = expect_verdict("unknown_members", "add node4 to the join_url of node3", nodes)
            assert "recover" not in json.dumps(verdict)
        assert third.log.count("add node4 to the join_url of node3") == 1

        third.kill()
        third.start(MINICLOUD_JOIN_URL=fourth.url)
        expect_verdict("unknown_members", "waits up to a minute", [third, fourth])
        second.start()
        expect_verdict("healthy", "3 of 3 voters are up.", [second, third, fourth])


def test_an_early_copy_is_suspended_although_nobody_can_dial_it(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        first = cluster.add("node1", bootstrap_expect=1).start().wait_ready()
        first.put("k", b"early")
        first.kill()
        shutil.copytree(cluster.data("node1"), tmp_path / "saved")
        first.start()
        second, third = (cluster.add(name, join_url=first.url).start().wait_ready() for name in NAMES[1:])
        cluster.wait_voters(*NAMES)
        first.kill()
        second.put("k", b"current")
        second.wait_ready()

        unused = cluster.add("unused")
        first.start(
            MINICLOUD_DATA_DIR="saved",
            MINICLOUD_JOIN_URL=second.url,
            MINICLOUD_RAFT_LISTEN_ADDR=f"127.0.0.1:{unused.raft_port}",
        )
        first.wait_for("/livez")
        assert first.ask("GET", "/kv/k").status == 503
        expect_verdict("two_clusters", "writes that exist nowhere else", [first, second, third])
        assert status([first], "--check").returncode == 5
        assert first.ask("PUT", "/kv/k", b"lost").status == 503
        assert third.get("k") == b"current"
        assert run(tmp_path, CLOUDCTL, "-s", first.url, "backup", "--stale", "saved.ndjson").returncode == 0

        (branch_id,) = first.json("/cluster/status")["suspended_for"]
        assert run(tmp_path, CLOUDCTL, "-s", first.url, "dismiss", branch_id).returncode == 0
        assert first.get("k") == b"early"
