"""Three nodes with metrics, and the tools of Prometheus if they are installed."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Node, nodes_in
from tests.support.processes import TOP

MONITORING = TOP / "configs" / "monitoring"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    """Three nodes that have served requests and taken a snapshot."""
    with nodes_in(tmp_path_factory.mktemp("nodes")) as cluster:
        settings = {"snapshot_entries": 20, "snapshot_trailing_entries": 10, "follower_writes": "forward"}
        first = cluster.add("node1", bootstrap_expect=1, **settings).start().wait_ready()
        for name in ("node2", "node3"):
            cluster.add(name, join_url=f"http://127.0.0.1:{first.http_port}", **settings).start().wait_ready()
        send_requests(cluster.up)
        yield cluster.up


def send_requests(nodes: list[Node]) -> None:
    """Send requests of all kinds to each node."""
    for number in range(30):
        for node in nodes:
            assert node.ask("PUT", f"/kv/key{number}", b"value").status == 200
            assert node.ask("GET", f"/kv/key{number}").status == 200
            assert node.ask("GET", "/kv/missing").status == 404
    for node in nodes:
        assert node.ask("DELETE", "/kv/key1").status == 200
        assert node.ask("GET", "/livez").status == 200


def tool(name: str) -> str:
    """Return the path of a program of Prometheus. Skips the test if it is not installed."""
    found = shutil.which(name)
    if found is None:
        pytest.skip(f"{name} is not installed (Debian: the package prometheus)")
    return found


def promtool(*arguments: str | Path, stdin: bytes = b"") -> str:
    """Run promtool, which must find no error, and return its output."""
    command = [tool("promtool"), *map(str, arguments)]
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=60, check=False)
    output = (done.stdout + done.stderr).decode()
    assert done.returncode == 0, output
    return output
