"""Nodes of 0.3 do not mark the last event of a revision, but today's mirror shows only whole ones. Real processes."""

import pytest

from tests.support.cluster import NAMES, nodes_in
from tests.support.pairs import check_mirror_through_kills

pytestmark = pytest.mark.thorough


def test_a_mirror_of_older_nodes_never_shows_half_a_pair(source_of, tmp_path):
    def start(name):
        nodes.members[name].start(PYTHONPATH=str(source_of("0.3")))

    with nodes_in(tmp_path) as nodes:
        nodes.copy_shipped_configs()
        for name in NAMES:
            start(name)
        nodes.wait_ready(*NAMES)
        nodes.wait_voters(*NAMES)
        assert nodes.members["node1"].ask("GET", "/raft/status").json()["version"] == "0.3.0"
        check_mirror_through_kills(nodes, kills=1, value_bytes=70_000, start=start)
