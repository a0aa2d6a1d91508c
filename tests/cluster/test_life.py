"""A node from its start until it stops. Real processes."""

import contextlib
import json
import os
import signal
import socket
import ssl
from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tests.support.cluster import NAMES, nodes_in
from tests.support.plain_http import Connection, NoResponse, NotSent
from tests.support.processes import NODE, PYTHON_M_TWISTED, TOP, TWIST, TWISTD, begin, run


@pytest.mark.takes_turns
@pytest.mark.parametrize("command", [TWISTD, TWIST, PYTHON_M_TWISTED], ids=["twistd", "twist", "python -m twisted"])
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_node_starts_serves_and_exits_with_0(tmp_path: Path, command: tuple[str, ...], number: int) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start(*command).wait_ready()
        node.put("a", b"b")
        assert node.get("a") == b"b"
        assert node.end(number) == 0
        assert "Traceback" not in node.log
        assert all(line[:4].isdigit() for line in node.log.splitlines())


@pytest.mark.takes_turns
@pytest.mark.parametrize("config", [None, "n.yaml"], ids=["no config", "config"])
def test_the_first_lines_of_the_log_say_where_things_are(tmp_path: Path, config: str | None) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n")
        settings = {
            "MINICLOUD_NODE_ID": "n",
            "MINICLOUD_LISTEN_ADDR": f"127.0.0.1:{node.http_port}",
            "MINICLOUD_RAFT_ADDR": f"127.0.0.1:{node.raft_port}",
            "MINICLOUD_DATA_DIR": "" if config else str(nodes.data("n")),
            "MINICLOUD_BOOTSTRAP": "true",
            "MINICLOUD_JOIN_URL": "[]",
        }
        log = tmp_path / "n.log"
        node.process = begin([*NODE, *(["--config", config] if config else [])], tmp_path, log, log, **settings)
        node.wait_ready().put("a", b"b")
    lines = [line.split(": ", 1)[1] for line in node.log.splitlines()]
    assert lines[:3] == [
        f"config file: {tmp_path / config if config else 'none, only environment variables'}",
        f"data directory: {tmp_path / 'data' / 'n'}",
        f"dashboard: http://127.0.0.1:{node.http_port}/dashboard",
    ]


@pytest.mark.quick
def test_data_survives_a_restart(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap=True).start().wait_ready()
        node.put("durable", b"value")
        cluster_id = node.json("/cluster/status")["cluster_id"]
        assert node.end() == 0
        assert "bootstrap is ignored" not in node.log
        node.start().wait_ready()
        assert node.get("durable") == b"value"
        assert node.json("/cluster/status")["cluster_id"] == cluster_id
        assert "bootstrap is ignored: the data directory already belongs to cluster" in node.log


def test_three_nodes_in_one_folder_form_a_cluster_and_leave_no_pid_file(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        first = nodes.add("node1", bootstrap_expect=1).start()
        for name in ("node2", "node3"):
            nodes.add(name, join_url=f"http://127.0.0.1:{first.http_port}").start()
        nodes.wait_voters(*NAMES)
        nodes.wait_ready()
        assert sorted(path.name for path in (tmp_path / "data").iterdir()) == ["node1", "node2", "node3"]
        assert not list(tmp_path.glob("*.pid"))
        assert [node.end() for node in nodes.up] == [0, 0, 0]


def test_a_pending_request_is_finished_before_the_node_stops(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        with contextlib.closing(Connection(node.http_port)) as slow:
            rest = slow.begin_put("/kv/slow", b"abcd")
            node.send_signal(signal.SIGTERM)
            node.wait_until(lambda: rejects_connections(node.http_port), "it accepts no more connections")
            slow.send_bytes(rest)
            assert slow.receive().status == 200
        assert node.wait() == 0


def rejects_connections(port: int) -> bool:
    """Return whether nothing listens on a port."""
    try:
        socket.create_connection(("127.0.0.1", port), timeout=5).close()
    except ConnectionRefusedError:
        return True
    return False


def test_a_second_signal_stops_the_node_at_once(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        with contextlib.closing(Connection(node.http_port)) as never_ending:
            never_ending.begin_put("/kv/slow", b"abcd")
            node.send_signal(signal.SIGINT)
            node.wait_until(lambda: rejects_connections(node.http_port), "it accepts no more connections")
            assert node.end(signal.SIGINT) == 128 + signal.SIGINT


BREAKABLE_DISK = """
import os


def breakable(sync):
    def sync_or_fail(descriptor):
        if os.path.exists("disk-is-broken"):
            raise OSError(5, "Input/output error")
        return sync(descriptor)

    return sync_or_fail


os.fsync = breakable(os.fsync)
if hasattr(os, "fdatasync"):
    os.fdatasync = breakable(os.fdatasync)
"""


def test_a_failed_disk_stops_the_node_with_status_1_and_one_line(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(BREAKABLE_DISK)
    path = os.pathsep.join([str(tmp_path), str(TOP)])
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start(PYTHONPATH=path).wait_ready()
        before = node.log
        (tmp_path / "disk-is-broken").touch()
        with contextlib.suppress(NoResponse, NotSent):
            assert node.ask("PUT", "/kv/a", b"b").status in (503, 504)
        assert node.wait() == 1
        (line,) = node.log.removeprefix(before).splitlines()
        assert " CRITICAL n minicloud.service.node_service: n.yaml: data_dir: " in line


DISK_THAT_FILLS_UP = """
import errno
import os

write = os.write


def write_or_fail(descriptor, data):
    if len(data) > 1 and os.path.exists("disk-is-full"):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    return write(descriptor, data)


os.write = write_or_fail
"""


def test_a_node_with_a_full_disk_reports_it_and_continues_when_there_is_room(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(DISK_THAT_FILLS_UP)
    path = os.pathsep.join([str(tmp_path), str(TOP)])
    full = tmp_path / "disk-is-full"
    full.touch()
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1)
        failed = run(tmp_path, TWISTD, "--config", node.config, PYTHONPATH=path)
        assert (failed.returncode, failed.stderr.count("\n")) == (1, 1)
        assert failed.stderr.startswith(
            f"minicloud: {node.config}: data_dir: no room to write {Path('data/n')}{os.sep}"
        )
        assert failed.stderr.endswith("; free some disk space, and start this node again\n")
        full.unlink()
        node.start(PYTHONPATH=path).wait_ready()
        node.put("a", b"old")
        full.touch()
        assert node.ask("PUT", "/kv/a?timeout=1s", b"new").status == 504
        for request in (("GET", "/readyz"), ("GET", "/kv/a"), ("PUT", "/kv/a", b"newer")):
            response = node.ask(*request)
            assert (response.status, "disk of this node is full" in response.json()["detail"]) == (503, True)
        assert node.get("a?stale") == b"old"
        full.unlink()
        node.wait_ready()
        assert node.get("a") == b"new", "its write was already in progress"


def test_log_format_json_makes_each_line_a_json_object(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start(MINICLOUD_LOG_FORMAT="json").wait_ready()
        node.end()
        records = [json.loads(line) for line in node.log.splitlines()]
        assert {record["node_id"] for record in records} == {"n"}
        assert {"time", "level", "logger", "message"} <= set(records[0])


def test_a_cluster_works_with_tls_a_token_and_a_secret(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    context = ssl.create_default_context(cafile=str(authority.file))
    with nodes_in(tmp_path) as nodes:
        for name in NAMES:
            cert, key = map(str, authority.issue(name))
            ca = str(authority.file)
            node = nodes.add(
                name,
                bootstrap=not nodes.up,
                join_url=[f"https://127.0.0.1:{port}" for port in nodes.ports],
                auth_token="a-token-of-ours",
                cluster_secret="a-secret-of-ours",
                follower_writes="forward",
                tls={"cert": cert, "key": key, "ca": ca, "peer_cert": cert, "peer_key": key, "peer_ca": ca},
            )
            node.https = context
            node.start()
        nodes.wait_ready()
        token = {"Authorization": "Bearer a-token-of-ours"}
        for number, node in enumerate(nodes.up):
            assert node.ask("PUT", f"/kv/{number}", b"value").status == 401
            response = node.ask("PUT", f"/kv/{number}", b"value", **token)
            assert response.status == 200, response
        for node in nodes.up:
            assert [node.get(str(number)) for number in range(3)] == [b"value"] * 3
        assert [node.end() for node in nodes.up] == [0, 0, 0]
        logs = "".join(node.log for node in nodes.members.values())
        assert "Traceback" not in logs
        assert "-of-ours" not in logs


def test_the_metrics_show_the_state_of_a_running_node(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        for _ in range(3):
            node.put("a", b"b")
        metrics = node.metrics()
        assert metrics["raft_is_leader"] == 1
        assert metrics["kv_put_operations_total"] == 3
        assert metrics["kv_keys"] == 1
        assert metrics['http_requests_total{code="200",method="PUT",route="/kv/{key}"}'] == 3
        assert metrics["wal_fsync_duration_seconds_count"] > 0
        assert metrics["raft_commit_duration_seconds_count"] >= 3
        assert metrics["raft_proposals_applied_total"] >= 3
        node.wait_until(lambda: node.metrics()["reactor_lag_seconds_count"] > 0, "the lag is sampled")
