"""Nodes that start on a copy of a data folder. Real processes."""

import shutil
from pathlib import Path

from tests.support.cluster import NAMES, cluster_in, wait_for


def test_a_clone_is_refused_and_an_old_copy_is_rebuilt_without_a_restart(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.members[cluster.leader()]
        name = cluster.others(leader.name)[-1]
        cluster.terminate(name)
        for copy in ("clone", "old"):
            shutil.copytree(cluster.data(name), tmp_path / copy)
        cluster.start(name)
        leader.put("key", b"newer than the copies")
        cluster.wait_ready()
        cluster.wait_caught_up(*NAMES)

        listed = leader.json("/raft/config")
        clone = cluster.add(
            "clone", node_id=name, data_dir="clone", join_url=f"http://127.0.0.1:{leader.http_port}"
        ).start()
        clone.wait_until(lambda: "copy" in (clone.status()["problem"] or ""), "it says that it is a copy")
        wait_for(lambda: leader.status()["refused_ids"] == [name], "the leader shows the refusal")
        assert leader.json("/raft/config") == listed
        cluster.kill("clone", name)
        del cluster.members["clone"]

        cluster.wipe(name)
        shutil.copytree(tmp_path / "old", cluster.data(name))
        cluster.start(name)
        wait_for((cluster.data(name) / "damaged-1" / "hard_state").exists, "the old copy is moved aside")
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        assert cluster.members[name].get("key") == b"newer than the copies"
