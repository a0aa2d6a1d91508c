"""Failed starts: one line, status 1, and no change on disk. Real processes."""

import socket
from pathlib import Path

import pytest

from minicloud.storage.extent import EXTENT_FILE
from tests.support.cluster import nodes_in
from tests.support.ports import free_ports
from tests.support.processes import NODE, PYTHON_M_TWISTED, TWIST, TWISTD, run


def files_below(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): b"" if path.is_dir() else path.read_bytes() for path in folder.rglob("*")}


@pytest.mark.parametrize("command", [TWISTD, TWIST, PYTHON_M_TWISTED], ids=["twistd", "twist", "python -m twisted"])
def test_a_bad_config_is_reported_on_one_line(tmp_path: Path, command: tuple[str, ...]) -> None:
    (tmp_path / "bad.yaml").write_text("node_id: n\nlisten_addr: 127.0.0.1:1\nhartbeat_ms: 5\n")
    failed = run(tmp_path, command, "--config", "bad.yaml")
    assert failed.returncode == 1
    assert failed.stdout == ""
    assert failed.stderr == "minicloud: bad.yaml: hartbeat_ms: expected a known key; did you mean heartbeat_ms?\n"
    assert list(files_below(tmp_path)) == ["bad.yaml"]


def test_a_missing_config_option_is_reported_on_one_line(tmp_path: Path) -> None:
    failed = run(tmp_path, NODE)
    assert (failed.returncode, failed.stdout) == (1, "")
    assert failed.stderr.startswith("minicloud: no config given; expected --config FILE")
    assert failed.stderr.count("\n") == 1


@pytest.mark.parametrize("command", [NODE, TWIST], ids=["twistd", "twist"])
@pytest.mark.parametrize("key", ["listen_addr", "raft_addr"])
def test_a_port_in_use_is_reported_on_one_line(tmp_path: Path, key: str, command: tuple[str, ...]) -> None:
    with nodes_in(tmp_path) as nodes, socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        config = nodes.add("n", **{key: address}).config
        before = files_below(tmp_path)
        failed = run(tmp_path, command, "--config", config)
        assert failed.returncode == 1
        assert (
            failed.stderr
            == f"minicloud: {config}: {key}: expected a free port, {address} is in use by another process\n"
        )
        assert files_below(tmp_path) == before


def test_a_data_folder_of_another_node_is_reported_on_one_line_and_not_changed(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        assert nodes.add("one", bootstrap_expect=1).start().wait_ready().end() == 0
        before = files_below(tmp_path / "data")
        config = nodes.add("other", data_dir="data/one", bootstrap_expect=1).config
        failed = run(tmp_path, NODE, "--config", config)
        assert failed.returncode == 1
        assert failed.stderr.startswith(
            f"minicloud: {config}: data_dir: data directory {Path('data/one')} belongs to node 'one'"
        )
        assert failed.stderr.count("\n") == 1
        assert files_below(tmp_path / "data") == before


def test_a_data_folder_in_use_is_reported_on_one_line(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        http_port, raft_port = free_ports(2)
        failed = run(
            tmp_path,
            NODE,
            "--config",
            node.config,
            MINICLOUD_LISTEN_ADDR=f"127.0.0.1:{http_port}",
            MINICLOUD_RAFT_ADDR=f"127.0.0.1:{raft_port}",
        )
        assert failed.returncode == 1
        assert f"data_dir: data directory {Path('data/n')} is in use by another process" in failed.stderr
        assert failed.stderr.count("\n") == 1
        assert node.ask("GET", "/livez").status == 200


def test_a_damaged_data_folder_is_reported_on_one_line_with_advice(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1)
        node.start().wait_ready().end()
        identity = tmp_path / "data" / "n" / "identity.json"
        identity.write_bytes(identity.read_bytes().replace(b"cluster", b"clutter"))
        failed = run(tmp_path, NODE, "--config", node.config)
        assert failed.returncode == 1
        assert "is damaged at byte" in failed.stderr
        assert "to rebuild this node from its peers" in failed.stderr
        assert failed.stderr.count("\n") == 1


def test_invalid_tls_files_are_reported_on_one_line(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        (tmp_path / "empty.pem").write_text("")
        for tls in (
            {"cert": "empty.pem", "key": "empty.pem"},
            {"peer_cert": "empty.pem", "peer_key": "empty.pem", "peer_ca": "empty.pem"},
        ):
            config = nodes.add("n", tls=tls).config
            before = files_below(tmp_path)
            failed = run(tmp_path, NODE, "--config", config)
            assert failed.returncode == 1
            assert failed.stderr.startswith(f"minicloud: {config}: tls")
            assert failed.stderr.count("\n") == 1
            assert files_below(tmp_path) == before


def test_a_data_folder_of_another_cluster_is_reported_on_one_line_and_keeps_its_data(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        ours = nodes.add("ours", bootstrap_expect=1)
        assert ours.start().wait_ready().end() == 0
        before = files_below(tmp_path / "data" / "ours")
        theirs = nodes.add("theirs", bootstrap_expect=1).start().wait_ready()
        failed = run(tmp_path, NODE, "--config", ours.config, MINICLOUD_JOIN_URL=f"http://127.0.0.1:{theirs.http_port}")
        assert failed.returncode == 1
        assert failed.stderr.startswith(f"minicloud: {ours.config}: data_dir: expected a data directory of cluster ")
        assert failed.stderr.count("\n") == 1
        after = files_below(tmp_path / "data" / "ours")
        # The node had opened the folder, so the record ceases to promise that it was stopped in order.
        old, new = (files.pop(EXTENT_FILE).partition(b'"content":')[2] for files in (before, after))
        assert b'"is_final":true' in old
        assert new == old.replace(b'"is_final":true', b'"is_final":false')
        assert after == before
