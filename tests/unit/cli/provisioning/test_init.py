"""``cloudctl init``, and the folders that it writes."""

import errno
import shutil
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click
import pytest
from cryptography import x509
from twisted.internet.task import Clock

from minicloud.cli.provisioning import authority, cluster_folders, folder_changes
from minicloud.client_config.client_folder import read_client_folder
from minicloud.config import load_settings
from minicloud.service.credentials import Credentials
from tests.support.certificates import Authority
from tests.unit.cli.in_process import Cloudctl
from tests.unit.cli.provisioning.init_folders import THREE, changed, files, started, verify_strictly

pytestmark = pytest.mark.medium


@pytest.fixture(autouse=True)
def _in_a_new_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def prod(cloudctl: Cloudctl) -> Path:
    assert cloudctl("init", "prod", *THREE, "--alias", "kv.example.com").status == 0
    return Path("prod").absolute()


@pytest.mark.thorough
def test_a_copied_folder_has_safe_settings_and_keeps_its_data(prod: Path, tmp_path: Path) -> None:
    folder = shutil.copytree(prod / "node2", tmp_path / "some where" / "${else}")
    settings, client = started(folder), read_client_folder(prod / "client")
    assert (settings.auth_reads, settings.follower_writes, settings.bootstrap_expect) == (True, "forward", 3)
    assert settings.join_url == ("https://10.0.0.1:9001", "https://10.0.0.3:9001")
    assert (settings.data_dir, settings.tls.peer_ca) == (folder / "data", folder / "ca.pem")
    assert (settings.tokens, settings.allowed_hosts) == ((client.token,), ("kv.example.com",))
    assert settings.secrets == started(prod / "node1").secrets != settings.tokens
    assert client.servers == "https://10.0.0.1:9001,https://10.0.0.2:9001,https://10.0.0.3:9001"
    verify_strictly(folder, "kv.example.com", prod / "client/ca.pem")


def test_each_secret_is_only_where_it_is_needed(prod: Path) -> None:
    written = files(prod)

    def holders(name: str) -> set[str]:
        return {other.partition("/")[0] for other, content in written.items() if written[name] in content}

    assert holders("ca/ca-key.pem") == {"ca"}
    assert holders("node1/peer-key.pem") == holders("node1/https-key.pem") == {"node1"}
    assert holders("node1/secret") == {"node1", "node2", "node3"}
    if sys.platform != "win32":
        modes = {each: each.stat().st_mode & 0o077 for each in (prod, *prod.rglob("*"))}
        assert modes == {each: 0o044 if each.name in ("ca.pem", "https.pem", "peer.pem") else 0 for each in modes}


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    ("name", "host", "listen", "raft"),
    [
        ("a", "10.0.0.1:7001", "10.0.0.1:7001", "10.0.0.1:7011"),
        ("007", "KV1.Example.com", "0.0.0.0:9001", "kv1.example.com:9011"),
        ("no", "kv1:443", "0.0.0.0:443", "kv1:453"),
        ("My_Node.1", "localhost:7001", "localhost:7001", "localhost:7011"),
        ("null", "fd00:0::1", "[fd00::1]:9001", "[fd00::1]:9011"),
        ("a" * 64, "[fd00::1]", "[fd00::1]:9001", "[fd00::1]:9011"),
        ("1.5", "[::1]:7001", "[::1]:7001", "[::1]:7011"),
    ],
)
def test_names_and_hosts_of_every_form(cloudctl: Cloudctl, name: str, host: str, listen: str, raft: str) -> None:
    assert cloudctl("init", ".", "--node", f"{name}={host}", "--days", "7").status == 0
    settings = started(Path(name))
    assert (settings.node_id, str(settings.listen_addr), str(settings.raft_addr)) == (name, listen, raft)
    verify_strictly(Path(name), settings.advertise_addr.host, Path("client/ca.pem"))


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("", "pass one of these"),
        ("--node a=h --renew", "pass one of these"),
        ("--alias h", "pass one of these"),
        ("--move a=h --remove b", "pass one of these"),
        ("--move a=h --alias i", "--renew --alias"),
        ("--move a=h --move a=i", "names a node twice"),
        ("--node 10.0.0.1", "NAME=HOST"),
        *((f"--node={name}=h", "a name of 1 to 64") for name in ("", "..", "../a", "a.", "-a", "ä", "a" * 65)),
        *((f"--node {name}=h", "cannot be called") for name in ("client", "CA", "nul", "com1.x")),
        ("--node a=h --node A=i", "two nodes are called"),
        ("--node a=h --node b=H", "a and b both need h:9001"),
        ("--node a=localhost --node b=127.0.0.1:9011", "a and b both need 127.0.0.1:9011"),
        *((f"--node a={host}", "other machines reach") for host in ("0.0.0.0", "::", "fe80::1%eth0")),
        *((f"--node a={host}", "certificates can hold") for host in ("my_host", "host.")),
        ("--node a=https://h", "not a URL"),
        ("--node a=h:65530", "a port up to 65525"),
        ("--node a=10.0.0.256", "a valid IP address"),
        ("--node a=h --alias *.example.com", "a host name"),
        pytest.param(" ".join(f"--node n{n}=h{n}" for n in range(65)), "at most 64 nodes", id="65 nodes"),
    ],
)
def test_bad_arguments_write_nothing(cloudctl: Cloudctl, words: str, reason: str) -> None:
    result = cloudctl("init", "prod", *words.split())
    assert (result.status, Path("prod").exists()) == (2, False)
    assert reason in result.err


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize(
    "words",
    [
        THREE,
        ["--node=other=h"],
        ["--add=NODE1=h"],
        ["--add=node4=10.0.0.1"],
        ["--add=node4=h", "--add=kept=i"],
        ["--move=node3=10.0.0.1"],
        ["--move=node3=h", "--move=kept=i"],
        ["--remove=node3", "--remove=../prod"],
        ["--remove=node1", "--remove=node2", "--remove=node3"],
    ],
)
def test_nothing_is_overwritten(cloudctl: Cloudctl, prod: Path, words: list[str]) -> None:
    (prod / "kept").mkdir()
    (prod / "kept/notes").write_text("mine")
    before = files(prod)
    assert cloudctl("init", "prod", *words).status != 0
    assert files(prod) == before


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("good_files", [0, 5, 28])
def test_a_failure_half_way_leaves_nothing(
    cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, good_files: int
) -> None:
    room = iter(range(good_files))

    def write(path: Path, content: bytes) -> None:
        if next(room, None) is None:
            raise OSError(errno.ENOSPC, "No space left on device")
        path.write_bytes(content)

    with monkeypatch.context() as patch:
        patch.setattr(folder_changes, "_write", write)
        assert "No space left" in cloudctl("init", "prod", *THREE).err
    assert list(Path("prod").iterdir()) == []
    assert cloudctl("init", "prod", *THREE).status == 0


@pytest.mark.thorough
def test_an_added_node_joins_with_the_present_secrets(cloudctl: Cloudctl, prod: Path) -> None:
    (prod / "node1/token").write_text("new\nold\n")
    before = files(prod)
    assert cloudctl("init", "prod", "--add", "node4=kv4.example.com").status == 0
    assert {name for name in changed(before, prod) if not name.startswith("node4/")} == {
        "client/servers",
        *(f"node{n}/node.yaml" for n in (1, 2, 3)),
    }
    settings = started(prod / "node4")
    assert (settings.bootstrap_expect, len(settings.join_url), settings.tokens) == (4, 3, ("new", "old"))
    assert read_client_folder(prod / "client").servers.endswith("10.0.0.3:9001,https://kv4.example.com:9001")
    for host in ("kv4.example.com", "kv.example.com"):
        verify_strictly(prod / "node4", host, prod / "client/ca.pem")


@pytest.mark.thorough
def test_renewing_changes_only_our_own_certificates(cloudctl: Cloudctl, prod: Path, tmp_path: Path) -> None:
    shutil.copy(Authority(tmp_path).issue("bought")[0], prod / "node3/https.pem")
    before = files(prod)
    assert b"https.pem: not renewed" in cloudctl("init", "prod", "--renew", "--days", "900").out
    renewed = {"node1/https.pem", "node2/https.pem", "node1/peer.pem", "node2/peer.pem", "node3/peer.pem"}
    assert changed(before, prod) == renewed
    assert min(Credentials(started(prod / "node1"), Clock(), []).seconds_left().values()) > 899 * 24 * 3600
    for host in ("10.0.0.1", "kv.example.com"):
        verify_strictly(prod / "node1", host, prod / "client/ca.pem")


@pytest.mark.thorough
def test_no_certificate_outlives_the_ca(prod: Path) -> None:
    def renew(after: timedelta) -> list[str]:
        cluster = cluster_folders.ClusterFolder(prod, datetime.now(UTC) + after, timedelta(100))
        return folder_changes.carry_out(prod, "renew", lambda: cluster.renew([]))

    assert "The CA expires" in "\n".join(renew(authority.CA_LIFETIME - timedelta(10)))
    own, ca = (x509.load_pem_x509_certificate((prod / name).read_bytes()) for name in ("node1/peer.pem", "ca/ca.pem"))
    assert own.not_valid_after_utc == ca.not_valid_after_utc
    with pytest.raises(click.ClickException, match="the CA has expired"):
        renew(authority.CA_LIFETIME + timedelta(1))


@pytest.mark.thorough(but_first=3)
@pytest.mark.parametrize("content", [None, b"", b"\xff[: nonsense"])
@pytest.mark.parametrize(
    ("action", "name"),
    [
        *(("--renew", name) for name in ("ca/ca-key.pem", "ca/ca.pem", "node3/peer.pem")),
        *(("--add=node4=h", name) for name in ("ca/ca-key.pem", "node1/https.pem")),
    ],
)
def test_a_damaged_file_is_named(cloudctl: Cloudctl, prod: Path, action: str, name: str, content: bytes | None) -> None:
    (prod / name).unlink() if content is None else (prod / name).write_bytes(content)
    before = files(prod)
    result = cloudctl("init", "prod", action)
    assert (result.status, files(prod)) == (1, before)
    assert Path(name).name in result.err


def test_paths_follow_the_config_only_if_it_says_so(tmp_path: Path) -> None:
    config = tmp_path / "etc" / "node.yaml"
    config.parent.mkdir()

    def data_dir(lines: str, **variables: str) -> Path:
        config.write_text(f"node_id: a\nlisten_addr: 127.0.0.1:9001\n{lines}")
        return load_settings(config, variables).data_dir

    assert (data_dir(""), data_dir("data_dir: d")) == (Path("data/a"), Path("d"))
    assert data_dir("relative_to: config") == config.parent / "data/a"
    assert data_dir("relative_to: config\ndata_dir: ~/d") == Path.home() / "d"
    assert data_dir("relative_to: config", MINICLOUD_DATA_DIR="d") == Path("d")
