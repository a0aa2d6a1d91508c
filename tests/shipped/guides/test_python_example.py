"""The first example in the client's guide."""

from pathlib import Path

import pytest

from tests.support.cloudctl_cluster import CloudctlCluster, example, run_example
from tests.support.cluster import cluster_in

SECOND_WRITER = """
from minicloud import Client

def get(client, key, read=Client.get):
    found = read(client, key)
    client.put(key, b"green")
    return found

Client.get = get
"""
"""Runs before the example, and changes each key after it is read, as another client could."""


@pytest.mark.thorough
def test_the_example_fails_if_another_client_was_faster(tmp_path: Path) -> None:
    with cluster_in(tmp_path, CloudctlCluster) as cluster:
        assert run_example(cluster) > 0
        done = cluster.run_program(SECOND_WRITER + example())
        assert done.returncode == 1
        assert "PreconditionFailed: The key is at revision" in done.stderr
        assert cluster.document("get", "color")["value"] == "green"
