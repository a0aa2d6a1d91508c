"""A user of the Go program moves to minicloud, and brings its configs, habits and keys."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import document
from tests.support.cluster import NAMES, Cluster, Node, nodes_in, wait_for
from tests.support.ports import free_ports
from tests.support.processes import CLOUDCTL, NODE, POWERSHELL, START_LIMIT_S, environment, run
from tests.support.threaded_server import ReceivedRequest, Reply, ThreadedServer

pytestmark = pytest.mark.thorough

GUIDE = "docs/go-program.md"

CONFIG = """\
node_id: "{node.name}"
listen_addr: "{node.address}"
raft_addr: "127.0.0.1:{node.raft_port}"
bootstrap: {bootstrap}
join_url: "{join_url}"
auth_token: ""
peers:
  - "{peers[0]}"
  - "{peers[1]}"
"""

VALUES = {
    "app": b"two lines\r\nand their ends\n\n",
    "App": b"@differs only in case",
    "app/logo": bytes(range(256)) * 100,
    "user:[1]": "grüß".encode(),
    "my%20k%C3%A9y%3F": b"\xef\xbb\xbfafter a byte order mark",
    "empty": b"",
}
"""The old store, by the keys as they are written in a URL."""

FAILURES = {
    "missing": Reply(404, b"Key not found\n"),
    "broken": Reply(500, b"an error\n"),
    "cut-off": b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nonly a part",
}


def add_go_nodes(cluster: Cluster) -> list[Node]:
    """Write three configs in the shape of the Go program's, with free ports."""
    nodes = [cluster.adopt(Node(name, f"{name}.yaml", cluster.folder, *free_ports(2))) for name in NAMES]
    for node in nodes:
        is_first = node is nodes[0]
        text = CONFIG.format(
            node=node,
            bootstrap=json.dumps(is_first),
            join_url="" if is_first else nodes[0].url,
            peers=[other.address for other in nodes if other is not node],
        )
        (cluster.folder / node.config).write_text(text, encoding="utf-8", newline="\r\n")
    return nodes


def test_the_walkthrough_of_the_go_program_works_with_its_configs(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        first, second, third = add_go_nodes(cluster)
        first.start().wait_ready().put("durable", b"written alone")
        assert first.ask("GET", "/health").body == b"OK"
        assert first.ask("GET", "/dashboard").status == 200
        assert first.json("/cluster/status")["peers"] == []

        cluster.start(second.name, third.name)
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        check_keys(cluster)
        check_status(cluster)

        failed = cluster.leader()
        cluster.kill(failed)
        cluster.members[cluster.leader()].put("failover", b"written by two")
        restarted = cluster.members[failed].start().wait_ready()
        assert restarted.get("durable") == b"written alone"
        assert restarted.get("failover") == b"written by two"

        cluster.admin(first.name, "/raft/remove", node_id=third.name)
        cluster.wait_voters(first.name, second.name)
        cluster.admin(first.name, "/raft/join", node_id=third.name, raft_addr=f"127.0.0.1:{third.raft_port}")
        cluster.wait_voters(*NAMES)
        assert [cluster.terminate(name) for name in NAMES] == [0, 0, 0]
        cluster.check_logs()


def check_keys(cluster: Cluster) -> None:
    leader = cluster.members[cluster.leader()]
    follower = cluster.members[cluster.others(leader.name)[0]]
    redirect = follower.ask("PUT", "/kv/foo", b"bar", User_Agent="curl/8.5.0")
    assert (redirect.status, redirect.headers["location"]) == (307, f"{leader.url}/kv/foo")
    assert leader.ask("PUT", "/kv/foo", b"bar").status == 200
    assert run(cluster.folder, CLOUDCTL, "-server", follower.url, "get", "foo").stdout == "bar"
    for existed in (True, False):
        response = leader.ask("DELETE", "/kv/foo")
        assert (response.status, response.json()["deleted"]) == (200, existed)
    assert follower.ask("GET", "/kv/foo").status == 404


def check_status(cluster: Cluster) -> None:
    cluster.wait_caught_up()
    addresses = {node.name: node.address for node in cluster.up}
    for node in cluster.up:
        members = node.json("/cluster/members")["members"]
        assert {member["id"]: member["address"] for member in members} == addresses
        assert node.metrics()["kv_store_size"] == 1


def test_a_node_with_only_peers_is_told_to_set_join_url(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        node = cluster.add("node2", peers=[cluster.add("node1").address]).start()
        wait_for(lambda: "set join_url (peers has no effect)" in node.log, "the node gives advice")


def test_its_data_is_reported_and_left_as_it_is(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        node = cluster.add("node1", bootstrap_expect=1, snapshot_entries=1)
        names = ("raft.db", "stable.db", "snapshots/2-9-1700000000000/state.bin")
        files = [cluster.data(node.name) / name for name in names]
        for file in files:
            file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
            file.write_bytes(b"old data")
        checked = run(tmp_path, NODE, "--config", node.config, "--check")
        assert checked.returncode == 0
        for _start in range(2):
            node.start().wait_ready().put("a", b"b")
            assert node.end() == 0
    for output in (checked.stderr, node.log):
        assert "(raft.db, stable.db). Its keys are not read" in output
        assert GUIDE in output
    assert {file.read_bytes() for file in files} == {b"old data"}


def respond_as_go_program(request: ReceivedRequest) -> Reply | bytes:
    key = request.target.removeprefix("/kv/")
    return FAILURES[key] if key in FAILURES else Reply(body=VALUES[key])


def follow(mark: str, shell: str, address: str, folder: Path, token: str = "") -> str:
    """Run a block of the guide for the server at this address, and return its output."""
    (example,) = (each for each in document.examples(GUIDE) if each.block.mark == mark)
    if shell == "sh":
        command = ["sh", "-c"]
        script = example.block.text
    else:
        command = [shell, "-NoProfile", "-Command"]
        alias = "" if sys.platform == "win32" else "Set-Alias curl.exe curl\n"
        script = alias + example.powershell.text
    command.append(script.replace("127.0.0.1:9001", address))
    return subprocess.check_output(
        command, cwd=folder, env=environment(AUTH_TOKEN=token), encoding="utf-8", timeout=START_LIMIT_S
    )


@pytest.mark.parametrize("token", ["", "my-secret-token"])
@pytest.mark.parametrize("shell", ["sh", pytest.param(POWERSHELL or "pwsh", marks=pytest.mark.powershell, id="pwsh")])
def test_the_guide_copies_each_value_exactly_and_no_error_text(tmp_path: Path, shell: str, token: str) -> None:
    if not (shutil.which(shell) and shutil.which("curl")):
        pytest.skip(f"{shell} or curl is not installed")
    names = sorted([*VALUES, *FAILURES, ""])
    (tmp_path / "keys.txt").write_bytes("\r\n".join(names).encode())
    with ThreadedServer(respond_as_go_program) as old:
        printed = follow("go-save", shell, old.address, tmp_path)
    assert printed.splitlines() == [f"not saved: {key}" for key in sorted(FAILURES)]

    with nodes_in(tmp_path) as cluster:
        node = cluster.add("node1", bootstrap=True).start(AUTH_TOKEN=token).wait_ready()
        assert "not stored" not in follow("go-load", shell, node.address, tmp_path, token)
        assert {key: node.get(key) for key in VALUES} == VALUES
        assert node.metrics()["kv_store_size"] == len(VALUES)
