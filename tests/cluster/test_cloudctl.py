"""``cloudctl`` with three real nodes: a walkthrough, and nodes that fail."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.support.cloudctl_cluster import CloudctlCluster, run_example
from tests.support.cluster import NAMES, cluster_in, wait_for
from tests.support.processes import PYTHON_M_CLOUDCTL, START_LIMIT_S, environment

UP = b"\x1b[1A"
"""Moves the cursor of a terminal up one line."""


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CloudctlCluster]:
    """A cluster for tests that leave it unchanged."""
    with cluster_in(tmp_path_factory.mktemp("shared"), CloudctlCluster) as cluster:
        yield cluster


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[CloudctlCluster]:
    """A cluster for tests that stop nodes."""
    with cluster_in(tmp_path, CloudctlCluster) as cluster:
        yield cluster


@pytest.fixture(params=["follower", "leader"])
def role(request: pytest.FixtureRequest) -> str:
    """The role of the node that gets the request."""
    return request.param


@pytest.mark.parametrize("node_id", [pytest.param("node1", marks=pytest.mark.medium), "node3"])
def test_the_walkthrough_works_through_every_node(shared: CloudctlCluster, node_id: str) -> None:
    server = shared.server(node_id)
    assert "created, revision" in shared.cloudctl("put", "foo", "bar", server=server).stdout
    assert shared.cloudctl("get", "foo", server=server).stdout == "bar"
    assert "deleted, revision" in shared.cloudctl("-server", server, "delete", "foo").stdout
    gone = shared.cloudctl("get", "foo", f"-server={server}")
    assert (gone.returncode, gone.stdout, gone.stderr) == (3, "", "cloudctl: Key not found\n")
    members = shared.cloudctl("members", server=server)
    assert members.returncode == 0
    assert "lag" in members.stdout.splitlines()[0]
    assert "-" not in [line.split()[5] for line in members.stdout.splitlines()[1:]], "the leader knows every lag"
    status = shared.cloudctl("status", server=server).stdout
    assert [line.split()[0] for line in status.splitlines()[1:]] == ["node1", "node2", "node3"]
    assert status.count("Leader") == 1


def test_without_a_quorum_stale_reads_work_until_the_node_crashes(cluster: CloudctlCluster) -> None:
    assert cluster.cloudctl("put", "k", "v").returncode == 0
    left = cluster.leader()
    cluster.kill(*cluster.others(left))
    shown = cluster.cloudctl("list", "--stale", "--values", server=cluster.server(left))
    assert (shown.stdout, shown.stderr) == ("k\tv\n", "")
    cluster.kill(left)
    cluster.start(left)
    wait_for(lambda: cluster.members[left].ask("GET", "/livez").status == 200, f"{left} is up")
    shown = cluster.cloudctl("list", "--stale", "--values", "--timeout", "3s", server=cluster.server(left))
    assert (shown.returncode, shown.stdout) == (5, "")
    assert "This node may lack keys" in shown.stderr


def test_every_key_can_be_used(shared: CloudctlCluster) -> None:
    keys = ["a//b", "a/../b", "%2Fx", "ключ", "..", "-5", "x" * 1024]
    follower = shared.server(shared.followers()[0])
    for key in keys:
        assert shared.cloudctl("put", "--", key, "v", server=follower).returncode == 0
    listed = shared.cloudctl("list", server=follower).stdout.splitlines()
    assert [key for key in keys if key not in listed] == []
    assert shared.cloudctl("get", "--", "-5", server=follower).stdout == "v"


@pytest.mark.parametrize(
    ("key", "reason"), [("x" * 1025, "a key has"), ("a\nb", "a key must not have control")], ids=["long", "newline"]
)
def test_an_invalid_key_is_reported(shared: CloudctlCluster, key: str, reason: str) -> None:
    rejected = shared.cloudctl("put", key, "v")
    assert rejected.returncode == 1
    assert reason in rejected.stderr


@pytest.mark.sampled("role")
def test_writes_with_a_failed_condition_exit_with_4(shared: CloudctlCluster, role: str) -> None:
    server, key = shared.server_of(role), f"once/{role}"
    revision = shared.document("put", key, "1", "--if-absent", server=server)["revision"]
    assert shared.cloudctl("put", key, "2", "--if-absent", server=server).returncode == 4
    assert shared.cloudctl("put", key, "2", "--if-revision", str(revision), server=server).returncode == 0
    late = shared.cloudctl("delete", key, "--if-revision", str(revision), server=server)
    assert late.returncode == 4
    assert "the key is at revision" in late.stderr


def test_list_options_work_through_a_follower(shared: CloudctlCluster) -> None:
    for key in ("list/a", "list/b", "list/ключ"):
        assert shared.cloudctl("put", key, "v").returncode == 0
    listed = shared.cloudctl("list", "list/", server=shared.server(shared.followers()[0]))
    assert (listed.returncode, listed.stdout) == (0, "list/a\nlist/b\nlist/ключ\n")
    assert shared.cloudctl("list", "list/", "--start", "list/b", "--limit", "1").stdout == "list/b\n"
    document = shared.document("list", "list/", "--values", "--limit", "2")
    assert [(item["key"], item["value"]) for item in document["items"]] == [("list/a", "v"), ("list/b", "v")]


def test_bench_measures_and_deletes_its_keys(shared: CloudctlCluster) -> None:
    small = ("--duration", "0.5", "--keys", "20", "--connections", "4")
    result = shared.document("bench", "mixed", *small, "-s", shared.server(shared.followers()[0]))
    assert (result["errors"], result["keys_left"]) == (0, 0)
    assert all(method["requests"] > 0 for method in result["methods"].values())
    assert shared.cloudctl("list", "bench/").stdout == ""


def running(cluster: CloudctlCluster, *arguments: str, **options: Any) -> subprocess.Popen[bytes]:
    settings = environment(MINICLOUD_SERVER=cluster.servers, TERM="xterm", COLUMNS="120")
    return subprocess.Popen([*PYTHON_M_CLOUDCTL, *arguments], cwd=cluster.folder, env=settings, **options)


@pytest.mark.takes_turns
@pytest.mark.skipif(sys.platform == "win32", reason="Windows sends Ctrl+C to all processes of a console")
def test_an_interrupted_bench_shows_its_results_and_deletes_its_keys(shared: CloudctlCluster) -> None:
    process = running(shared, "bench", "put", "--duration", "60", "--keys", "10", stdout=subprocess.PIPE)
    deadline = time.monotonic() + START_LIMIT_S
    while shared.cloudctl("list", "bench/").stdout.count("\n") < 10:
        assert time.monotonic() < deadline
    process.send_signal(signal.SIGINT)
    out, _nothing = process.communicate(timeout=START_LIMIT_S)
    assert process.returncode == -signal.SIGINT
    assert out.splitlines()[1].startswith(b"put\t")
    assert shared.cloudctl("list", "bench/").stdout == ""


@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
def test_status_watch_runs_until_ctrl_c(shared: CloudctlCluster) -> None:
    import pty

    ours, theirs = pty.openpty()
    process = running(shared, "status", "--watch", "--interval", "0.1", stdin=theirs, stdout=theirs, stderr=theirs)
    os.close(theirs)
    shown = b""
    while shown.count(UP) < 8:
        assert process.poll() is None, shown
        shown += os.read(ours, 65536)
    process.send_signal(signal.SIGINT)
    assert process.wait(START_LIMIT_S) == -signal.SIGINT
    os.close(ours)
    assert b"Leader" in shown
    assert b"Traceback" not in shown


@pytest.mark.sampled("role")
def test_transfer_changes_the_leader(shared: CloudctlCluster, role: str) -> None:
    target = shared.followers()[1]
    moved = shared.cloudctl("transfer", target, server=shared.server_of(role))
    assert (moved.returncode, moved.stdout) == (0, f"{target}: leads now\n")
    assert shared.leader() == target
    assert shared.cloudctl("transfer", shared.leader(), "--timeout", "5").returncode in (0, 4)
    assert shared.cloudctl("remove", "nobody").returncode == 3


@pytest.mark.sampled("role")
def test_a_node_can_be_added_and_removed(shared: CloudctlCluster, role: str) -> None:
    name = {"follower": "node4", "leader": "node5"}[role]
    server = shared.server_of(role)
    fourth = shared.add(name)
    shared.start(name)
    fourth.wait_for("/livez")
    addresses = (f"127.0.0.1:{fourth.raft_port}", "--http-addr", f"127.0.0.1:{fourth.http_port}")
    joined = shared.cloudctl("join", name, *addresses, server=server)
    assert joined.returncode == 0, joined.stderr
    shared.wait_voters(*NAMES, name)
    assert shared.cloudctl("put", "four", "4", server=shared.server(name)).returncode == 0
    assert shared.cloudctl("remove", name, server=server).returncode == 0
    shared.kill(name)
    del shared.members[name]
    shared.wait_voters(*NAMES)


def test_writes_through_a_follower_need_the_token(tmp_path: Path) -> None:
    with cluster_in(tmp_path, CloudctlCluster, auth_token="secret") as cluster:
        follower = cluster.server(cluster.followers()[0])
        rejected = cluster.cloudctl("put", "k", "v", server=follower)
        assert rejected.returncode == 1
        assert "AUTH_TOKEN" in rejected.stderr
        assert cluster.cloudctl("put", "k", "v", server=follower, AUTH_TOKEN="secret").returncode == 0
        assert cluster.cloudctl("get", "k", server=follower).stdout == "v"


def test_writes_continue_after_the_leader_was_killed(cluster: CloudctlCluster) -> None:
    killed = cluster.leader()
    revision = run_example(cluster)
    cluster.kill(killed)
    assert run_example(cluster) > revision, "the client survives the loss of a leader"
    assert cluster.cloudctl("put", "after", "all").returncode == 0
    assert cluster.cloudctl("get", "after").stdout == "all"
    rows = {line.split()[0]: line for line in cluster.cloudctl("status").stdout.splitlines()}
    assert "unreachable" in rows[killed]
    assert "connection refused" in rows[killed]
    # After an election timeout without contact, the new leader counts a member as failed.
    none_more = "Voters: 3. Failure tolerance: 0."
    wait_for(lambda: none_more in cluster.cloudctl("members").stderr, "the killed node counts as failed")


def test_without_a_quorum_only_stale_reads_succeed(cluster: CloudctlCluster) -> None:
    assert cluster.cloudctl("put", "k", "v").returncode == 0
    survivor, *others = cluster.followers()[0], cluster.followers()[1], cluster.leader()
    server = cluster.server(survivor)
    assert cluster.cloudctl("get", "k", server=server).stdout == "v", "the follower has applied the write"
    cluster.kill(*others)
    assert cluster.cloudctl("put", "k", "w", "--timeout", "1.5", server=server).returncode in (5, 6)
    read = cluster.cloudctl("get", "k", "--timeout", "1.5", server=server)
    assert (read.returncode, read.stdout) == (5, "")
    assert "Hint:" in read.stderr
    assert cluster.cloudctl("get", "k", "--stale", server=server).stdout == "v"


@pytest.mark.takes_turns
def test_members_with_unreachable_addresses_are_found_through_the_configured_servers(tmp_path: Path) -> None:
    with closing(CloudctlCluster(tmp_path)) as cluster:
        cluster.copy_shipped_configs(advertise_addr=lambda name: f"{name}.invalid:9001")
        cluster.start(*NAMES)
        cluster.wait_voters(*NAMES)
        cluster.wait_caught_up()
        for name in cluster.followers():
            wait_for(lambda name=name: b"cannot reach" in cluster.members[name].ask("GET", "/readyz").body, "not ready")
        followers = [cluster.server(node_id) for node_id in cluster.followers()]
        everyone = ",".join([*followers, cluster.server(cluster.leader())])
        rows = {line.split("\t")[0]: line for line in cluster.cloudctl("status", server=everyone).stdout.splitlines()}
        assert all(cluster.server(name).removeprefix("http://") in rows[name] for name in cluster.members)
        lags = [line.split("\t")[5] for line in cluster.cloudctl("members", server=everyone).stdout.splitlines()[1:]]
        assert (len(lags), "-" in lags) == (3, False), "the leader knows every lag"
        assert "created, revision" in cluster.cloudctl("put", "k", "v", server=everyone).stdout
        alone = cluster.cloudctl("status", server=followers[0]).stdout
        assert (alone.count("Follower"), alone.count("unreachable"), alone.count("no such host")) == (1, 2, 3)
        assert "Writes cannot reach the leader" in alone
        stuck = cluster.cloudctl("put", "k", "v", "--timeout", "3", server=followers[0])
        assert (stuck.returncode, "The leader could not be reached; nothing was sent" in stuck.stderr) == (5, True)
        cluster.check_logs()
