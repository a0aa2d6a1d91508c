"""A node with little memory, and a client that keeps writing. Real processes."""

import sys
from pathlib import Path

import pytest

from minicloud import Client
from minicloud.client import StoreFull
from tests.support.cluster import nodes_in
from tests.support.processes import CLOUDCTL, TWISTD, run

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux's ulimit -d")

MIB = 2**20
SMALL = ("sh", "-c", 'ulimit -d 204800 && exec "$@"', "sh", *TWISTD)


def test_the_node_rejects_writes_before_its_memory_ends_and_resumes_after_a_delete(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        node = cluster.add("node1", bootstrap=True)
        node.start(*SMALL).wait_ready()
        server = f"http://127.0.0.1:{node.http_port}"
        with Client(server, timeout_s=40) as kv:
            with pytest.raises(StoreFull, match="Delete keys"):
                for number in range(250):
                    kv[f"big/{number}"] = b"x" * MIB
            kv["big/0"] = b"y" * MIB
            node.kill()
            node.start(*SMALL).wait_ready()
            metrics = node.metrics()
            assert (metrics["kv_store_bytes"] // MIB, metrics["kv_max_store_bytes"]) == (25, 26 * MIB)
            assert node.status()["memory_limit_bytes"] == 200 * MIB
            (tmp_path / "value").write_bytes(b"x" * MIB)
            done = run(tmp_path, CLOUDCTL, "--server", server, "put", "more", "@value")
            assert (done.returncode, "The store has no room" in done.stderr) == (1, True)
            assert kv.delete_prefix("big/").deleted == 25
            kv["more"] = b"x" * MIB
        assert "MemoryError" not in node.log
