"""``cloudctl token create --to``, with the real routes of a simulated cluster."""

import errno
import json
import os
import sys
from pathlib import Path

import pytest

from minicloud.cli.provisioning.client_folders import write_folder
from minicloud.client import TokenInfo
from minicloud.client_config.connection import choose
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import SERVER, Cloudctl
from tests.unit.cli.real_routes import ADMIN_TOKEN, simulated_cluster, token_file

pytestmark = pytest.mark.medium

FOLDER = Path("app")
TOKEN = FOLDER / "token"
CREATE = ("token", "create", "shop", "--all-keys", "--to", "app")
REPLACE = ("token", "rotate", "shop", "--grace", "0", "--to", "app")


@pytest.fixture(autouse=True)
def _cluster(network: Network, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, _no_environment: None) -> None:
    monkeypatch.chdir(tmp_path)
    simulated_cluster(network, monkeypatch, with_tokens=True)


def names(cloudctl: Cloudctl) -> list[str]:
    return [each["name"] for each in json.loads(cloudctl("token", "list", "-o", "json").out)["tokens"]]


def files() -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in FOLDER.iterdir()}


def author_of_a_write(cloudctl: Cloudctl) -> str:
    assert cloudctl("--client", "app", "put", "color", "blue").status == 0
    return json.loads(cloudctl("history", "color", "-o", "json").out)["versions"][0]["by"]


@pytest.mark.parametrize("output", ["plain", "table", "json"])
def test_the_folder_works_and_only_it_has_the_secret(cloudctl: Cloudctl, output: str) -> None:
    done = cloudctl(*CREATE, "-o", output)
    assert (done.status, done.err) == (0, "")
    assert TOKEN.read_bytes().strip() not in done.out
    assert sorted(files()) == [".gitignore", "servers", "token"]
    assert author_of_a_write(cloudctl) == "shop"
    if sys.platform != "win32":
        assert [path.stat().st_mode & 0o777 for path in (FOLDER, TOKEN)] == [0o700, 0o600]


@pytest.mark.parametrize("source", ["folder", "variable"])
def test_it_gets_the_ca_without_a_key(cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, source: str) -> None:
    cloudctl("init", "prod", "--node", "a=127.0.0.1:9001", "--node", "b=127.0.0.1:9002")
    certificate = Path("prod/ca/ca.pem").read_bytes()
    Path("prod/client/ca.pem").write_bytes(Path("prod/ca/ca-key.pem").read_bytes() + certificate)
    connection = choose({}, folder_name="prod/client")
    if source == "variable":
        monkeypatch.setenv("SSL_CERT_FILE", "prod/client/ca.pem")
        connection = choose({}, servers=connection.servers)
    write_folder(FOLDER, connection, lambda: TokenInfo("shop", False, (), None, "mc_new", {}))
    assert files()["ca.pem"] == certificate
    assert files()["servers"] == Path("prod/client/servers").read_bytes()


def test_a_failed_try_leaves_nothing_and_can_be_repeated(cloudctl: Cloudctl) -> None:
    assert cloudctl(*CREATE, "--server", "127.0.0.1:1").status == 5
    assert not FOLDER.exists()
    assert cloudctl(*CREATE).status == 0


@pytest.mark.parametrize("name", ["token", "servers", "ca.pem"])
def test_no_file_is_overwritten(cloudctl: Cloudctl, name: str) -> None:
    FOLDER.mkdir()
    (FOLDER / name).write_bytes(b"of-another-cluster")
    refused = cloudctl(*CREATE)
    assert refused.status == 1
    assert "No token was created" in refused.err
    assert files() == {name: b"of-another-cluster"}
    assert names(cloudctl) == []


@pytest.mark.parametrize("folder", ["", "file", "file/below"])
def test_a_folder_that_cannot_be_written_costs_no_token(cloudctl: Cloudctl, folder: str) -> None:
    Path("file").touch()
    assert cloudctl("token", "create", "shop", "--all-keys", "--to", folder).status in (1, 2)
    assert names(cloudctl) == []


def test_a_folder_with_the_users_files_is_not_hidden_from_git(cloudctl: Cloudctl) -> None:
    FOLDER.mkdir()
    (FOLDER / "main.py").touch()
    assert "Do not commit its token" in cloudctl(*CREATE).err
    assert sorted(files()) == ["main.py", "servers", "token"]


def test_a_taken_name_leads_to_rotate(cloudctl: Cloudctl) -> None:
    cloudctl("token", "create", "shop", "--all-keys")
    refused = cloudctl(*CREATE)
    assert refused.status == 4
    assert "token rotate" in refused.err
    assert b"in the new client directory app" in cloudctl(*REPLACE).out
    assert author_of_a_write(cloudctl) == "shop"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_replacement_changes_only_the_secret(cloudctl: Cloudctl, encoding: str) -> None:
    cloudctl(*CREATE)
    (FOLDER / "servers").write_text(f"# through the proxy\n{SERVER}\n")
    (FOLDER / "ca.pem").write_text("of the proxy")
    TOKEN.write_text(f"# for the shop\n{TOKEN.read_text()}", encoding=encoding)
    TOKEN.chmod(0o640)
    if sys.platform != "win32" and os.geteuid() == 0:
        os.chown(TOKEN, 1234, 1235)
    old_files = files()
    old = TOKEN.stat()
    assert cloudctl(*REPLACE).status == 0
    new = TOKEN.stat()
    assert (new.st_mode, new.st_uid, new.st_gid) == (old.st_mode, old.st_uid, old.st_gid)
    assert files() == old_files | {"token": TOKEN.read_bytes()}
    assert "# for the shop" in TOKEN.read_text(encoding="utf-8")
    assert author_of_a_write(cloudctl) == "shop"
    assert files() != old_files


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("present", ["other", ADMIN_TOKEN, "unknown", "two words", ""])
def test_a_replacement_leaves_every_other_token(cloudctl: Cloudctl, present: str) -> None:
    cloudctl(*CREATE)
    own = TOKEN.read_text()
    other = Path(token_file(cloudctl, Path(), "other")).read_text()
    TOKEN.write_text(other if present == "other" else present)
    before = files()
    assert cloudctl(*REPLACE).status in (1, 2)
    assert files() == before
    TOKEN.write_text(own)
    assert author_of_a_write(cloudctl) == "shop"


def test_an_ended_secret_is_replaced_only_in_a_folder_for_this_cluster(cloudctl: Cloudctl) -> None:
    cloudctl(*CREATE)
    cloudctl("token", "rotate", "shop", "--grace", "0")
    assert cloudctl(*REPLACE).status == 0
    assert author_of_a_write(cloudctl) == "shop"
    TOKEN.write_text("mc_unknown")
    (FOLDER / "servers").write_text("another-cluster:9001")
    before = files()
    assert (cloudctl(*REPLACE).status, files()) == (1, before)


def test_a_rotation_is_no_use_of_the_token(cloudctl: Cloudctl) -> None:
    cloudctl(*CREATE)
    assert cloudctl(*REPLACE).status == 0
    assert json.loads(cloudctl("token", "list", "-o", "json").out)["tokens"][0]["last_used"] is None


def test_a_replacement_on_a_full_disk_keeps_the_old_token(cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    cloudctl(*CREATE)
    before = files()
    monkeypatch.setattr(os, "fsync", fail)
    failed = cloudctl(*REPLACE)
    assert failed.status == 1
    assert "the new secret of the token 'shop' was not saved" in failed.err
    assert files() == before
