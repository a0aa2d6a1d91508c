"""The manual's ways to install minicloud, in a fresh clone. pip gets the dependencies from this environment, not from the network."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.releases.sources import RELEASES
from tests.support.dev_process import READY_LIMIT_S, dev_in
from tests.support.document import examples
from tests.support.git import git
from tests.support.plain_http import ask_once
from tests.support.ports import free_range
from tests.support.processes import POWERSHELL, TOP, environment

pytestmark = [pytest.mark.thorough, pytest.mark.takes_turns]

EXAMPLES = {example.block.mark: example for guide in ("README.md", "docs/installing.md") for example in examples(guide)}

SHELLS = ["sh", pytest.param("PowerShell", marks=pytest.mark.powershell)]

LIKE_WINDOWS = "function py { python3 @args; ln -s bin .venv/Scripts }\n"
"""The Python launcher, and the folder with scripts where Windows has it."""

SOME_TESTS = "-n 0 tests/unit/config/test_shipped.py tests/unit/common/test_durations.py"
"""The README's line runs only these tests. All of them would include this one."""


def offline(scripts: Path = Path(sys.executable).parent, **more: str) -> dict[str, str]:
    """Return variables with which Python finds the dependencies of minicloud, but not this checkout."""
    variables = environment(
        PATH=os.pathsep.join([str(scripts), os.environ["PATH"]]),
        PYTHONPATH=sysconfig.get_path("purelib"),
        PIP_NO_INDEX="1",
        PIP_NO_BUILD_ISOLATION="0",  # pip reads this as "no isolation"
        PIP_DISABLE_PIP_VERSION_CHECK="1",
    )
    return {name: value for name, value in variables.items() if not name.startswith(("PYTEST_", "COV"))} | more


def run(command: list[str], folder: Path, variables: dict[str, str]) -> str:
    done = subprocess.run(
        command, cwd=folder, env=variables, capture_output=True, text=True, timeout=READY_LIMIT_S, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a new repository with the files of this checkout, including changes that are not committed yet."""
    if shutil.which("git") is None:
        pytest.skip("git is not installed")
    folder = tmp_path_factory.mktemp("repository")
    git("init", "--bare", folder)
    for command in (("add", "--all"), ("commit", "--message", "All files")):
        git("--git-dir", folder, "--work-tree", TOP, *command)
    return folder


@pytest.fixture
def clone(repository: Path, tmp_path: Path) -> Path:
    git("clone", repository, tmp_path / "clone")
    return tmp_path / "clone"


def in_shell(shell: str, mark: str, more: str = "") -> list[str]:
    """Return the command that runs a block of the manual, with more arguments at its end."""
    example = EXAMPLES[mark]
    if shell == "sh":
        if sys.platform == "win32":
            pytest.skip("the commands are for a POSIX shell")
        return ["sh", "-ec", f"{example.block.text.rstrip()} {more}"]
    if POWERSHELL is None:
        pytest.skip("PowerShell is not installed")
    assert example.powershell is not None
    prelude = "" if sys.platform == "win32" else LIKE_WINDOWS
    return [POWERSHELL, "-NoProfile", "-Command", f"{prelude}{example.powershell.text.rstrip()} {more}"]


def check_cluster(folder: Path, command: list[str], port: int, variables: dict[str, str]) -> None:
    with dev_in(folder, command, variables) as dev:
        assert len(dev.wait_ready()) == 3
        assert ask_once(port, "PUT", "/kv/color?forward", b"blue").status == 200
        assert ask_once(port + 2, "GET", "/kv/color").body == b"blue"
        assert b"<html" in ask_once(port, "GET", "/dashboard").body


@pytest.mark.parametrize("shell", SHELLS)
def test_one_line_installs_and_starts_a_cluster(shell: str, clone: Path) -> None:
    port = free_range()  # another cluster of this machine may run on the default ports
    check_cluster(clone, in_shell(shell, "install", f"--port {port}"), port, offline())
    assert list(clone.glob(".venv/*/cloudctl*"))


@pytest.mark.parametrize("shell", SHELLS)
def test_one_line_installs_and_runs_tests(shell: str, clone: Path) -> None:
    if shell == "PowerShell":  # There, only the README's first line creates the environment.
        run(in_shell(shell, "install", "--help"), clone, offline())
    output = run(in_shell(shell, "check"), clone, offline(PYTEST_ADDOPTS=SOME_TESTS))
    assert list(clone.glob(".venv/*/cloudctl*"))
    assert re.search(r"^\d+ passed in", output, re.MULTILINE)


@pytest.mark.parametrize(
    ("shell", "mark"),
    [("sh", "wheel"), ("sh", "git"), pytest.param("PowerShell", "wheel", marks=pytest.mark.powershell)],
)
def test_a_cluster_runs_without_a_checkout(
    shell: str, mark: str, repository: Path, clone: Path, tmp_path: Path
) -> None:
    command = in_shell(shell, mark)
    scripts = tmp_path / "environment" / ("Scripts" if sys.platform == "win32" else "bin")
    elsewhere = tmp_path / "elsewhere"
    venv.create(scripts.parent, with_pip=True, symlinks=sys.platform != "win32")
    elsewhere.mkdir()
    run(command, clone if mark == "wheel" else elsewhere, offline(scripts, REPOSITORY=repository.as_uri()))
    shutil.rmtree(clone)
    (elsewhere / "twisted.py").write_text("raise SystemExit('a file of the user was imported')")
    port = free_range()
    check_cluster(elsewhere, [str(scripts / "cloudctl"), "dev", "--port", str(port)], port, offline(scripts))


def upgrade_of_production(scripts: Path) -> list[str]:
    """Return the command that upgrades a node, for another environment and without systemd.

    It prints the calls of systemctl. It downloads no dependencies, because the environment borrows them.
    """
    if sys.platform == "win32":
        pytest.skip("the commands are for a POSIX shell")
    (text,) = (each.block.text for each in examples("docs/upgrading.md") if each.block.mark == "systemd-upgrade")
    prelude = 'systemctl() { echo "systemctl $1"; }\nexport PIP_NO_DEPS=1\n'
    # No -e, because a terminal goes on after a failed command.
    return ["sh", "-c", prelude + text.replace("/opt/minicloud/bin", str(scripts))]


@pytest.mark.always
def test_an_upgrade_leaves_the_node_running_if_the_download_fails(tmp_path: Path) -> None:
    scripts = Path(sys.executable).parent
    variables = offline(REPOSITORY=(tmp_path / "missing").as_uri(), COMMIT="main", TMPDIR=str(tmp_path))
    done = subprocess.run(
        upgrade_of_production(scripts),
        env=variables,
        capture_output=True,
        text=True,
        timeout=READY_LIMIT_S,
        check=False,
    )
    assert done.returncode != 0
    assert "git clone" in done.stderr
    assert "systemctl" not in done.stdout


@pytest.mark.parametrize(
    ("shell", "mark"),
    [
        ("sh", "wheel"),
        pytest.param("sh", "git", marks=pytest.mark.always),
        ("sh", "systemd-upgrade"),
        pytest.param("PowerShell", "wheel", marks=pytest.mark.powershell),
    ],
)
def test_a_later_commit_of_the_same_version_replaces_the_installed_one(
    shell: str, mark: str, clone: Path, tmp_path: Path
) -> None:
    scripts = tmp_path / "environment" / ("Scripts" if sys.platform == "win32" else "bin")
    command = upgrade_of_production(scripts) if mark == "systemd-upgrade" else in_shell(shell, mark)
    venv.create(scripts.parent, with_pip=True, symlinks=sys.platform != "win32")
    # Unlike PYTHONPATH, a .pth file comes after the environment's own packages. So pip sees the
    # minicloud that it has installed here, not the one that runs this test.
    variables = offline(scripts, REPOSITORY=clone.as_uri(), COMMIT="newest", PIP_COMPILE="0")
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": scripts.parent}))
    (packages / "borrowed.pth").write_text(variables.pop("PYTHONPATH"), encoding="utf-8")
    run([str(scripts / "pip"), "uninstall", "--yes", "setuptools"], tmp_path, variables)  # 3.11 brings an old one.
    # pip builds the package up to four times, so leave most of it out.
    git("-C", clone, "checkout", "--orphan", "newest")
    git("-C", clone, "rm", "-rf", "tests", "minicloud/*/*", ":!minicloud/cli/main.py", ":!minicloud/cli/__init__.py")
    git("-C", clone, "commit", "--message", "A few files")
    run(command, clone, variables)

    git("-C", clone, "mv", "minicloud/cli/main.py", "minicloud/cli/moved.py")
    git("-C", clone, "commit", "--message", "Move a file")
    (clone / "dist").mkdir(exist_ok=True)
    (clone / "dist/minicloud-0.1.0-py3-none-any.whl").touch()
    run(command, clone, variables)
    assert (packages / "minicloud/cli/moved.py").exists()
    assert not (packages / "minicloud/cli/main.py").exists()
    for name in ("backup.sh", "monitoring/alerts.yml"):
        assert (scripts.parent / "share/minicloud/configs" / name).exists()


@pytest.mark.always
def test_the_changelog_has_the_commit_of_each_release() -> None:
    guide = (TOP / "docs/changelog.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| ([\d.]+) \| `(\w+)` \|$", guide, re.MULTILINE)
    assert rows == list(reversed(RELEASES.items()))


def test_a_release_is_installed_by_its_commit(tmp_path: Path) -> None:
    command = in_shell("sh", "release")
    release, commit = list(RELEASES.items())[-1]
    git("clone", "--bare", TOP, tmp_path / "repository")
    scripts = tmp_path / "environment" / "bin"
    venv.create(scripts.parent, with_pip=True, symlinks=True)
    run(command, tmp_path, offline(scripts, REPOSITORY=(tmp_path / "repository").as_uri(), COMMIT=commit))
    assert run([str(scripts / "cloudctl"), "--version"], tmp_path, offline(scripts)) == f"cloudctl {release}.0\n"
