"""A host name lookup that never ends does not block a node."""

import os
from pathlib import Path

import pytest

from tests.support.cluster import nodes_in
from tests.support.name_server import SILENT_NAME_SERVER
from tests.support.processes import TOP


@pytest.mark.thorough
def test_a_node_stops_at_once_while_a_name_server_does_not_respond(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(SILENT_NAME_SERVER)
    path = os.pathsep.join([str(tmp_path), str(TOP)])
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", join_url="http://silent.invalid:9001").start(PYTHONPATH=path).wait_for("/livez")
        node.wait_until((tmp_path / "asked").exists, "the name is looked up")
        assert node.end() == 0, "it does not wait for the lookup"
        assert "has stopped" in node.log
