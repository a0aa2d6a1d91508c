"""``find``, ``diff``, ``copy`` and ``move`` during an upgrade from release 0.11. Real processes."""

import pytest

from tests.releases.served import cluster_of
from tests.support.processes import CLOUDCTL, run

pytestmark = pytest.mark.thorough


def test_a_job_asks_for_an_upgrade_until_the_leader_has_it(source_of, tmp_path):
    def cloudctl(node, command):
        return run(tmp_path, CLOUDCTL, "--server", node.url, *command.split())

    with cluster_of(tmp_path, PYTHONPATH=str(source_of("0.11"))) as cluster:
        old = cluster.members[cluster.leader()]
        new = next(node for node in cluster.up if node is not old)
        old.put("a/k", b"1")
        old.put("b/k", b"2")
        assert cloudctl(old, "diff a/ b/").returncode == 4
        for command in ("find 1", "copy a/ c/ --yes", "move a/ c/ --check"):
            refused = cloudctl(old, command)
            assert refused.returncode == 1 and "needs minicloud 0.12" in refused.stderr

        new.kill()
        new.start().wait_ready()
        cluster.wait_caught_up(new.name)
        assert cloudctl(new, f"transfer {old.name}").returncode == 0
        assert "needs minicloud 0.12" in cloudctl(new, "move a/ c/ --yes").stderr

        assert cloudctl(new, f"transfer {new.name}").returncode == 0
        assert cloudctl(new, "move a/ c/ --yes").returncode == 0
        assert cloudctl(old, "list").stdout.split() == ["b/k", "c/k"]
