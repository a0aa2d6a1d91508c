"""``twistd minicloud --check``. ``tests/cluster/test_check.py`` compares it with a real start."""

import errno
import io
import os
import socket
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import patch

import pytest
from twisted.scripts.twistd import ServerOptions

from minicloud import __version__
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.storage import Storage
from tests.support.certificates import Authority

pytestmark = pytest.mark.medium

CONFIG = """\
node_id: node1
listen_addr: 127.0.0.1:9001
auth_token_file: token
tls:
  cert: ca-localhost.pem
  key: ca-localhost-key.pem
  peer_cert: ca-node1.pem
  peer_key: ca-node1-key.pem
  peer_ca: ca.pem
"""


@pytest.fixture(autouse=True)
def authority(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Authority:
    """Fill the working folder with a valid config and its files, and return their CA."""
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith(("MINICLOUD_", "AUTH_TOKEN")):
            monkeypatch.delenv(name)
    Path("node.yaml").write_text(CONFIG)
    Path("token").write_text("hush-hush")
    authority = Authority(tmp_path)
    authority.issue("localhost")
    authority.issue("node1")
    return authority


def check(*twistd_options: str, config: str = "node.yaml") -> tuple[object, str]:
    """Return the exit status and the messages."""
    with patch.object(sys, "__stderr__", io.StringIO()) as stderr, pytest.raises(SystemExit) as ended:
        ServerOptions().parseOptions([*twistd_options, "minicloud", "--config", config, "--check"])
    return ended.value.code, stderr.getvalue()


def test_a_valid_config_is_named_although_its_port_is_taken(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        Path("node.yaml").write_text(f"{CONFIG}raft_addr: {address}\n")
        assert check() == (0, f"minicloud: {tmp_path / 'node.yaml'}: the config of node node1 is valid\n")


@pytest.mark.skipif(sys.platform == "win32", reason="twistd has no pid file on Windows")
@pytest.mark.parametrize("pid", [os.getppid(), 2**30], ids=["running", "stale"])
def test_no_data_folder_log_file_or_pid_file_is_touched(tmp_path: Path, pid: int) -> None:
    Path("node.pid").write_text(str(pid))
    before = {path: path.stat().st_mtime_ns for path in tmp_path.iterdir()}
    status, _ = check("--pidfile", "node.pid", "--logfile", "node.log")
    assert status == 0
    assert {path: path.stat().st_mtime_ns for path in tmp_path.iterdir()} == before


@pytest.mark.parametrize("file", ["node.yaml", "token", "ca-localhost-key.pem", "ca-node1.pem", "ca.pem"])
def test_a_file_that_would_stop_a_start_is_named(file: str) -> None:
    Path(file).write_text("")
    status, messages = check()
    assert status == 1
    assert file in messages


@pytest.mark.parametrize("name", ["localhost", "node1"])
@pytest.mark.parametrize(("days", "expected", "warning"), [(3, 0, "expires on"), (-3, 1, "has expired on")])
def test_a_certificate_warns_before_its_end_and_fails_after_it(
    authority: Authority, name: str, days: int, expected: int, warning: str
) -> None:
    authority.issue(name, until=datetime.now(UTC) + timedelta(days=days))
    status, messages = check()
    assert status == expected
    assert warning in messages


def test_a_lone_node_with_a_certificate_for_another_host_gets_only_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MINICLOUD_LISTEN_ADDR", "127.0.0.7:9001")
    status, messages = check()
    assert status == 0
    assert "does not name 127.0.0.7" in messages


def test_a_missing_config_is_not_replaced_by_the_shipped_one(tmp_path: Path) -> None:
    status, messages = check(config="configs/node1.yaml")
    assert status == 1
    assert f"{tmp_path / 'configs/node1.yaml'}: no such file" in messages


def test_a_relative_data_folder_is_checked_where_the_node_would_run(tmp_path: Path) -> None:
    Path("plain.yaml").write_text("node_id: node1\nlisten_addr: 127.0.0.1:9001\n")
    Path("elsewhere").mkdir()
    assert check(config="plain.yaml")[0] == 0
    status, messages = check("--rundir", "elsewhere", config="plain.yaml")
    assert status == 1
    assert f"the working directory {tmp_path / 'elsewhere'} has no store" in messages


def open_data_folder() -> Storage:
    return Storage.open(RealFiles(Path("data/node1")), node_id="node1", new_instance_id=lambda: "1", keys=NO_KEYS)


def test_a_data_folder_that_the_node_has_locked_gets_no_warning() -> None:
    storage = open_data_folder()
    try:
        status, messages = check()
    finally:
        storage.close()
    assert (status, messages.count("\n")) == (0, 1)


def test_a_data_folder_that_cannot_be_read_gets_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(files: RealFiles, path: str) -> None:
        raise PermissionError(errno.EACCES, "Permission denied", files.describe(path))

    open_data_folder().close()
    monkeypatch.setattr(RealFiles, "open_read", refuse)  # File modes would not stop root.
    status, messages = check()
    assert status == 0
    assert "identity.json: Permission denied" in messages
    assert messages.endswith("is valid, with 1 warning\n")


def test_damage_that_peers_may_repair_gets_a_warning_and_the_last_line_counts_all() -> None:
    open_data_folder().close()
    Path("data/node1/hard_state").unlink()
    Path("node.yaml").write_text(f"{CONFIG}join_url: http://127.0.0.1:9002\n")
    status, messages = check()
    assert status == 0
    assert "only if its peers can rebuild it" in messages
    assert messages.endswith("is valid, with 2 warnings\n")


def test_a_peer_certificate_that_is_not_valid_yet_fails(authority: Authority) -> None:
    authority.issue("node1", since=datetime.now(UTC) + timedelta(days=3))
    status, messages = check()
    assert status == 1
    assert "other nodes would refuse" in messages.splitlines()[-1]


def test_the_option_version_names_minicloud(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        ServerOptions().parseOptions(["minicloud", "--version"])
    assert capsys.readouterr().out.startswith(f"minicloud version: {__version__}\nTwisted version: ")


@pytest.mark.parametrize(("more", "is_warned"), [("", True), ("advertise_addr: 192.0.2.1:9001", False)])
def test_a_loopback_address_only_for_http_gets_a_warning(more: str, is_warned: bool) -> None:
    config = "node_id: node1\nlisten_addr: 127.0.0.1:9001\ncluster_secret: long-enough-for-a-secret\n"
    Path("node.yaml").write_text(f"{config}raft_addr: 192.0.2.1:9011\nraft_listen_addr: 127.0.0.1:9011\n{more}")
    status, messages = check()
    assert (status, "advertise_addr is a loopback address" in messages) == (0, is_warned)


@pytest.mark.skipif(sys.platform == "darwin", reason="macOS has only one loopback address")
@pytest.mark.parametrize(("other_ip", "count"), [("127.0.1.1", 1), ("192.0.2.1", 0)])
def test_the_addresses_that_http_would_leave_out_are_named(other_ip: str, count: int) -> None:
    Path("node.yaml").write_text("node_id: node1\nlisten_addr: localhost:9001\n")
    with patch("minicloud.service.check.look_up", return_value=["127.0.0.1", other_ip]):
        status, messages = check()
    assert (status, messages.count("HTTP is served only on 127.0.0.1")) == (0, count)
    assert "0.0.0.0" not in messages, "a node for this machine must not be opened to others"
