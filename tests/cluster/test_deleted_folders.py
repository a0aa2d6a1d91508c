"""Data folders that vanish under running nodes. Real processes."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.support.cluster import NAMES, cluster_in
from tests.support.processes import CLOUDCTL, run
from tests.support.verdicts import expect_verdict

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows does not let anybody delete an open file")


def test_the_keys_can_be_saved_after_all_folders_are_deleted_moved_or_replaced(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.members[cluster.leader()]
        leader.put("precious", b"only in memory")
        cluster.wait_caught_up(*NAMES)
        deleted, moved, replaced = (cluster.data(name) for name in NAMES)
        # A running node can create a file at any time, which would make copytree or rmtree fail.
        for name in NAMES:
            cluster.freeze(name)
        replaced.rename(tmp_path / "original")
        shutil.copytree(tmp_path / "original", replaced)
        shutil.rmtree(deleted)
        moved.rename(tmp_path / "moved")
        for name in NAMES:
            cluster.thaw(name)

        nodes = list(cluster.members.values())
        verdict = expect_verdict("data_lost", "Also affected: node2, node3", nodes)
        assert "No acknowledged write is lost" not in str(verdict)
        saved = run(tmp_path, CLOUDCTL, "-s", f"http://127.0.0.1:{leader.http_port}", "backup", "--stale", "saved")
        assert saved.returncode == 0, saved.stderr
        assert "only in memory" in (tmp_path / "saved").read_text()
        assert [node.end() for node in nodes] == [0, 0, 0]
        assert not deleted.exists()
