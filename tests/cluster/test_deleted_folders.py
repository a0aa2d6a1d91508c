"""Data folders that vanish under running nodes. Real processes."""

import shutil
import sys
from pathlib import Path

import pytest

from minicloud.identity.joining import JoinRecord, JoinStage
from minicloud.storage.identity import read_identity
from minicloud.storage.real_files import RealFiles
from minicloud.storage.records import read_record
from tests.support.cluster import NAMES, cluster_in, wait_for
from tests.support.processes import CLOUDCTL, run
from tests.support.verdicts import expect_verdict

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.skipif(sys.platform == "win32", reason="Windows does not let anybody delete an open file"),
]


def has_finished_joining(folder: Path) -> bool:
    """A node records that it is a member up to a second after it has become one. Then it creates no more files, unless it gets writes."""
    files = RealFiles(folder)
    identity = read_identity(files)
    assert identity is not None
    record = read_record(files, "joining", identity.instance_id, JoinRecord)
    return record is not None and record.stage is JoinStage.MEMBER


def test_the_keys_can_be_saved_after_all_folders_are_deleted_moved_or_replaced(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.members[cluster.leader()]
        leader.put("precious", b"only in memory")
        cluster.wait_caught_up(*NAMES)
        folders = [cluster.data(name) for name in NAMES]
        wait_for(lambda: all(map(has_finished_joining, folders)), "no node is about to write a file")
        deleted, moved, replaced = folders
        replaced.rename(tmp_path / "original")
        shutil.copytree(tmp_path / "original", replaced)
        shutil.rmtree(deleted)
        moved.rename(tmp_path / "moved")

        nodes = list(cluster.members.values())
        verdict = expect_verdict("data_lost", "Also affected: node2, node3", nodes)
        assert "No acknowledged write is lost" not in str(verdict)
        saved = run(tmp_path, CLOUDCTL, "-s", f"http://127.0.0.1:{leader.http_port}", "backup", "--stale", "saved")
        assert saved.returncode == 0, saved.stderr
        assert "only in memory" in (tmp_path / "saved").read_text()
        assert [node.end() for node in nodes] == [0, 0, 0]
        assert not deleted.exists()
