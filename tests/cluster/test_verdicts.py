"""Each verdict, from cloudctl and from the dashboards, on a cluster that is broken in that way. Real processes.

Mixed versions are in tests/releases/test_upgrade.py.
"""

import contextlib
import json
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Collection, Iterator
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from pathlib import Path

import pytest
import yaml

from tests.support.certificates import Authority
from tests.support.cluster import NAMES, TIMEOUT_S, Node, cluster_in, nodes_in
from tests.support.load_warnings import other_findings, without_load_warnings
from tests.support.processes import NODE
from tests.support.verdicts import expect_verdict, status

pytestmark = pytest.mark.takes_turns


def test_a_cluster_of_three_breaks_in_one_way_after_another(tmp_path: Path) -> None:
    with cluster_in(tmp_path, cluster_secret="the right secret") as cluster:
        first, second, third = nodes = cluster.up
        expect_verdict("healthy", "3 of 3 voters are up.", nodes)
        report = without_load_warnings(status(nodes).stderr)
        assert report.endswith("\nVerdict: Healthy. Survives 1 failure. 3 of 3 voters are up.\n")

        third.kill()
        assert "Start node3" in expect_verdict("at_risk", "Down: node3.", [first, second])["next_step"]
        second.kill()
        assert expect_verdict("no_quorum", "1 of 3 voters is up", [first])["down"] == ["node2", "node3"]
        assert [status([first], *check).returncode for check in ((), ("--check",))] == [0, 5]

        third.start(MINICLOUD_CLUSTER_SECRET="another secret")
        found = expect_verdict("wrong_secret", "no secret in common", [first, third])
        assert found["also"][0]["code"] in ("no_quorum", "no_leader")
        second.start()
        expect_verdict("wrong_secret", "node3 has no secret in common with node1, node2.", nodes)
        assert status(nodes).stderr.splitlines()[-1].startswith("Next: Give node3 the cluster_secret of the others")

        third.kill()
        settings = yaml.safe_load((tmp_path / third.config).read_text(encoding="utf-8"))
        del settings["join_url"]
        third.config = "elsewhere.yaml"
        (tmp_path / third.config).write_text(yaml.safe_dump(settings | {"data_dir": "elsewhere"}), encoding="utf-8")
        third.start()
        expect_verdict("wrong_data_folder", "The data directory of node3", [first, second])

        third.kill()
        third.config = "node3.yaml"
        third.start()
        expect_verdict("healthy", "3 of 3 voters are up.", nodes)

        first.put("old", b"1")
        cluster.kill(*NAMES)
        cluster.wipe("node1")
        first.start().wait_ready().put("new", b"2")
        cluster.start("node2", "node3")
        assert expect_verdict("two_clusters", "cloudctl dismiss", nodes, [first])["level"] == "bad"
        expect_verdict("two_clusters", "node1", [second, third])
        assert status(nodes).returncode == 5


def test_a_single_node_is_healthy_until_its_store_fills_or_its_certificate_expires(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("n")
    tls = {"peer_cert": str(cert), "peer_key": str(key), "peer_ca": str(authority.file)}
    with nodes_in(tmp_path) as cluster:
        node = cluster.add("n", bootstrap_expect=1, max_store_bytes=2**20, tls=tls).start().wait_ready()
        assert expect_verdict("healthy", "There is one voter.", [node])["level"] == "ok"
        node.put("large", bytes(900_000))
        expect_verdict("store_full", "of 1.0 MiB", [node])
        node.succeed("DELETE", "/kv/large")
        key.write_text("half a key", encoding="ascii")
        expect_verdict("refused_file", "n cannot use its new tls.peer_cert.", [node])
        authority.issue("n", until=datetime.now(UTC) + timedelta(days=10, hours=1))
        assert other_findings(expect_verdict("certificate_expires", "of n expires in 10 days", [node])) == []


@pytest.mark.always
def test_a_new_node_has_a_wrong_token_and_then_the_cluster_gets_its_first_secret(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        old = cluster.add("old", bootstrap_expect=1).start(AUTH_TOKEN="right").wait_ready()
        new = cluster.add("new", join_url=f"http://127.0.0.1:{old.http_port}").start(AUTH_TOKEN="wrong")
        found = expect_verdict("wrong_secret", "new says: This node cannot join", [old, new], [new])
        assert found["next_step"].startswith("Give new the auth_token")
        new.kill()
        new.start(AUTH_TOKEN="right").wait_ready()
        assert old.ask("PUT", "/kv/kept?forward", b"1", Authorization="Bearer right").status == 200
        cluster.kill("old", "new")
        for node in (old, new):
            node.start(AUTH_TOKEN="right", MINICLOUD_CLUSTER_SECRET="the first secret")
        assert new.wait_ready().get("kept") == b"1"


def test_a_disk_fills(tmp_path: Path) -> None:
    (tmp_path / "disk").mkdir()
    on_small_disk = ("unshare", "-rm", "sh", "-c", 'mount -t tmpfs -o size=200m tmpfs disk && exec "$@"', "-")
    if not shutil.which("unshare") or subprocess.run([*on_small_disk, "true"], cwd=tmp_path, check=False).returncode:
        pytest.skip("a small disk needs Linux with user namespaces")
    with nodes_in(tmp_path) as cluster:
        node = cluster.add("n", bootstrap_expect=1, data_dir="disk/data")
        node.start(*on_small_disk, str(Path(sys.executable).with_name(NODE[0])), *NODE[1:]).wait_ready()
        expect_verdict("healthy", "", [node])
        disk = Path(f"/proc/{node.running.pid}/cwd/disk")
        with (disk / "filler").open("wb") as filler:
            while shutil.disk_usage(disk).free > 10 * 2**20:
                filler.write(bytes(2**20))
        assert expect_verdict("disk_full", "of 200.0 MiB free", [node])["title"] == "Disk nearly full"


@contextlib.contextmanager
def link_to(node: Node, is_fast: threading.Event, blocked: Collection[str] = ()) -> Iterator[int]:
    """Return a port that leads to the node's Raft port. Unless ``is_fast`` is set, it passes 10 kB a second.

    It ends a connection whose handshake comes from a node in ``blocked``.
    """

    def copy(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError), source, target:
            while data := source.recv(65536 if is_fast.is_set() else 200):
                if any(f'"from_id":"{name}"'.encode() in data for name in list(blocked)):
                    return
                target.sendall(data)
                is_fast.wait(0.02)

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = listener.accept()[0], socket.create_connection(("127.0.0.1", node.raft_port))
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=copy, args=pair, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield listener.getsockname()[1]
        with contextlib.suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)  # On Linux, closing does not end accept().


def write(node: Node, count: int, at_once: int = 100) -> None:
    """Write a key that many times."""
    with contextlib.ExitStack() as stack:
        connections = [
            stack.enter_context(contextlib.closing(HTTPConnection("127.0.0.1", node.http_port, timeout=TIMEOUT_S)))
            for _ in range(at_once)
        ]
        for _ in range(count // at_once):
            for connection in connections:
                connection.request("PUT", "/kv/key", bytes(500))
            for connection in connections:
                response = connection.getresponse()
                assert (response.status, bool(response.read())) == (200, True)


def test_a_node_behind_a_slow_link_lags(tmp_path: Path) -> None:
    is_fast = threading.Event()
    is_fast.set()
    with nodes_in(tmp_path) as cluster:
        leader = cluster.add("near", bootstrap_expect=1, election_timeout_ms=[1500, 2000]).start()
        far = cluster.add("far", election_timeout_ms=[1500, 2000]).start().wait_for("/livez")
        with link_to(far, is_fast) as port:
            join = {"raft_addr": f"127.0.0.1:{port}", "http_addr": f"127.0.0.1:{far.http_port}", "voter": False}
            leader.wait_ready().succeed("POST", "/raft/join", json.dumps(join | {"node_id": "far"}).encode())
            expect_verdict("healthy", "", [leader, far])
            is_fast.clear()
            write(leader, 7000)
            expect_verdict("lagging", "far is", [leader, far])
            is_fast.set()
            expect_verdict("healthy", "", [leader, far])


def test_two_followers_cannot_reach_each_other(tmp_path: Path) -> None:
    is_fast = threading.Event()
    is_fast.set()
    with nodes_in(tmp_path) as cluster, contextlib.ExitStack() as links:
        leader = cluster.add("top", bootstrap_expect=1, election_timeout_ms=[3000, 4000]).start()
        blocked = {"left": ["right"], "right": ["left"]}
        for name in blocked:
            node = cluster.add(name, election_timeout_ms=[3000, 4000]).start().wait_for("/livez")
            port = links.enter_context(link_to(node, is_fast, blocked[name]))
            join = {"node_id": name, "raft_addr": f"127.0.0.1:{port}", "http_addr": f"127.0.0.1:{node.http_port}"}
            leader.wait_ready().succeed("POST", "/raft/join", json.dumps(join).encode())
        expect_verdict("broken_link", "left and right cannot reach each other.", cluster.up)
        blocked["left"].clear()
        expect_verdict("healthy", "3 of 3 voters are up.", cluster.up)
