"""The commands in ``docs/encryption.md`` that create and seal a key file, also when they fail."""

import os
import stat
import subprocess
import sys

import pytest

from minicloud.config.secret_files import read_data_keys
from tests.support.document import examples

pytestmark = [pytest.mark.medium, pytest.mark.skipif(sys.platform == "win32", reason="The commands are for Linux.")]


def run(mark, folder):
    """Run a block in ``folder``, which also stands for the root directory and has the programs."""
    (text,) = [each.block.text for each in examples("docs/encryption.md") if each.block.mark == mark]
    text = text.replace(" /run/", " run/").replace(" /etc/", " etc/").replace("python3", f"'{sys.executable}'")
    environment = os.environ | {"PATH": f"{folder}{os.pathsep}{os.environ['PATH']}"}
    return subprocess.run(["sh", "-c", text], cwd=folder, env=environment, umask=0o022, check=False).returncode


def test_a_new_key_file_is_private_and_is_not_overwritten(tmp_path):
    assert run("new-data-key", tmp_path) == 0
    key_file = tmp_path / "data.key"
    keys = read_data_keys(key_file)
    assert stat.S_IMODE(key_file.stat().st_mode) == 0o600
    assert run("new-data-key", tmp_path) != 0
    assert read_data_keys(key_file) == keys


@pytest.mark.parametrize("status", [0, 1])
def test_the_node_is_restarted_and_the_key_is_deleted_only_if_sealing_has_worked(tmp_path, status):
    for name, script in {"systemd-creds": f"exit {status}", "systemctl": 'touch "$1"'}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "run").mkdir()
    (tmp_path / "run/data.key").touch()
    assert run("systemd-seal", tmp_path) == status
    changes = [(tmp_path / "etc").exists(), (tmp_path / "restart").exists(), not (tmp_path / "run/data.key").exists()]
    assert changes == [status == 0] * 3
