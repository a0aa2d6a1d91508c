"""Nodes found one cluster, and an operator decides between two. Real processes."""

import json
from pathlib import Path

from tests.support.cluster import NAMES, Node, nodes_in, wait_for
from tests.support.processes import CLOUDCTL, run


def url(node: Node) -> str:
    return f"http://127.0.0.1:{node.http_port}"


def test_the_shipped_nodes_with_bootstrap_expect_found_a_cluster_when_all_have_met(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        cluster.copy_shipped_configs(bootstrap_expect=3)
        cluster.start("node1", "node2")
        first = cluster.members["node1"].wait_for("/livez")
        wait_for(lambda: "has met 2: node1, node2" in (first.status()["problem"] or ""), "node1 says what it waits for")
        assert run(tmp_path, CLOUDCTL, "-s", url(first), "members").returncode == 0, (
            "the Docker guide runs it this early"
        )
        cluster.start("node3")
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        cluster.check_logs()


def test_a_founder_without_join_url_that_lost_its_disk_rejoins_or_waits_for_the_operator(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        founder = cluster.add("node1", bootstrap=True)
        second, _third = (cluster.add(name, join_url=url(founder)) for name in NAMES[1:])
        founder.start().wait_for("/livez")
        assert founder.ask("PUT", "/kv/old", b"1").status == 200, "the request waits while the node listens"
        cluster.start(*NAMES[1:])
        cluster.wait_voters(*NAMES)
        old_id = founder.status()["cluster_id"]

        cluster.kill("node1")
        cluster.wipe("node1")
        founder.start()
        cluster.wait_voters(*NAMES)
        assert founder.wait_ready().get("old") == b"1"

        cluster.kill(*NAMES)
        cluster.wipe("node1")
        founder.start().wait_ready().put("new", b"2")
        cluster.start(*NAMES[1:])
        wait_for(lambda: f"cloudctl dismiss {old_id}" in (founder.status()["problem"] or ""), "node1 is suspended")
        second.wait_for("/livez")
        shown = run(tmp_path, CLOUDCTL, "-s", f"{url(founder)},{url(second)}", "status")
        assert (shown.returncode, "different clusters" in shown.stderr) == (5, True)

        cluster.kill(*NAMES)
        founder.start().wait_for("/livez")
        assert json.loads(founder.ask("PUT", "/kv/new", b"3").body)["code"] == "suspended"
        assert run(tmp_path, CLOUDCTL, "-s", url(founder), "dismiss", old_id).returncode == 0
        assert founder.wait_ready().get("new") == b"2"
        cluster.check_logs()
