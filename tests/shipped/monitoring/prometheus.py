"""The tools of Prometheus, and requests that give them something to measure."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.cluster import Node
from tests.support.processes import TOP

MONITORING = TOP / "configs" / "monitoring"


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
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=300, check=False)
    output = (done.stdout + done.stderr).decode()
    assert done.returncode == 0, output
    return output
