"""``configs/backup.sh``, with the real ``age`` and a stand-in for ``cloudctl`` that fails on request."""

import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes import TOP

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="the script is for Linux"),
    pytest.mark.skipif(shutil.which("age") is None, reason="age is not installed"),
]

FILE = "my backups/Mon.age"
PLAIN_TEXT = b"hunter2\n"
EARLIER = b"the earlier backup"


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    """A folder with the script, a pair of keys and an earlier backup."""
    (tmp_path / "bin").mkdir()
    shutil.copy(TOP / "configs/backup.sh", tmp_path / "bin/minicloud-backup")
    keys = "age-keygen -o backup.key && age-keygen -y backup.key > backup.pub"
    subprocess.run(["sh", "-c", keys], cwd=tmp_path, capture_output=True, check=True)
    (tmp_path / FILE).parent.mkdir()
    (tmp_path / FILE).write_bytes(EARLIER)
    return tmp_path


def back_up(machine: Path, *, ending: str = "", public_key: str = "backup.pub") -> int:
    """Run the script, and return its status. ``cloudctl`` prints a password, and then runs ``ending``."""
    cloudctl = machine / "bin/cloudctl"
    cloudctl.write_text(f"#!/bin/sh\necho hunter2\n{ending}\n")
    cloudctl.chmod(0o755)
    command = ["bash", machine / "bin/minicloud-backup", "backup-client", public_key, FILE]
    return subprocess.run(command, cwd=machine, capture_output=True, check=False).returncode


def backups_in(machine: Path) -> list[bytes]:
    return [path.read_bytes() for path in (machine / FILE).parent.iterdir()]


def test_a_backup_is_private_and_only_the_key_decrypts_it(machine: Path) -> None:
    assert back_up(machine) == 0
    (encrypted,) = backups_in(machine)
    assert PLAIN_TEXT not in encrypted
    assert stat.S_IMODE((machine / FILE).stat().st_mode) == 0o600
    assert subprocess.check_output(["age", "--decrypt", "--identity", "backup.key", FILE], cwd=machine) == PLAIN_TEXT


@pytest.mark.parametrize("ending", ["exit 5", "kill -KILL $$", "kill -TERM $PPID"])
def test_a_backup_that_fails_halfway_leaves_only_the_earlier_file(machine: Path, ending: str) -> None:
    assert back_up(machine, ending=ending) != 0
    assert backups_in(machine) == [EARLIER]


def test_a_missing_public_key_leaves_only_the_earlier_file(machine: Path) -> None:
    assert back_up(machine, public_key="missing.pub") != 0
    assert backups_in(machine) == [EARLIER]


def test_a_killed_script_keeps_the_earlier_file_and_leaves_no_plain_text(machine: Path) -> None:
    assert back_up(machine, ending="kill -KILL $PPID") != 0
    assert (machine / FILE).read_bytes() == EARLIER
    assert not any(PLAIN_TEXT in content for content in backups_in(machine))
