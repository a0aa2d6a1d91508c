"""``git add -A`` stages none of the secrets that cloudctl and the guides write into a clone."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.processes import TOP
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import Cloudctl
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="git is not installed")


@pytest.fixture(autouse=True)
def _in_a_clone(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "--quiet"], check=True)


def staged() -> list[str]:
    subprocess.run(["git", "-c", "core.excludesFile=", "add", "-A"], check=True)
    return subprocess.check_output(["git", "ls-files"], text=True).split()


@pytest.mark.medium
def test_our_folders_and_their_copies_ignore_themselves(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    simulated_cluster(network, monkeypatch, with_tokens=True)
    cloudctl("init", "prod", "--node", "node1=127.0.0.1:9001")
    cloudctl("init", "prod", "--add", "node2=127.0.0.1:9002")
    for name in ("ca", "client", "node1", "node2"):
        shutil.copytree(f"prod/{name}", name)
    Path("prod/new-secret").touch()
    assert cloudctl("token", "create", "shop", "--all-keys", "--to", "shop/client").status == 0
    Path("shop/main.py").touch()
    assert staged() == ["shop/main.py"]


def test_the_repository_ignores_the_files_of_the_guides() -> None:
    shutil.copy(TOP / ".gitignore", ".")
    for name in (".env", "secrets.yaml", "shop.token", "backup.ndjson", "backup.key", "minicloud-Mon.ndjson.age"):
        Path(name).touch()
    assert staged() == [".gitignore"]
