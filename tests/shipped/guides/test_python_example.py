"""The example of a compare-and-swap in the client's guide."""

from pathlib import Path

import pytest

from tests.support.cloudctl_cluster import CloudctlCluster, example, run_example
from tests.support.cluster import cluster_in

SECOND_WRITER = """
from minicloud import Client

def get(client, key, read=Client.get):
    found = read(client, key)
    if found.text == "blue":
        client.put(key, "green")
    return found

Client.get = get
"""
"""Runs before the example, and changes the key after its first read, as another client could."""


@pytest.mark.thorough
def test_the_example_loses_no_change_if_another_client_was_faster(tmp_path: Path) -> None:
    with cluster_in(tmp_path, CloudctlCluster) as cluster:
        assert run_example(cluster) > 0
        done = cluster.run_program(SECOND_WRITER + example())
        assert (done.returncode, done.stderr) == (0, "")
        assert cluster.document("get", "paint")["value"] == "dark green"
