"""How rendered files are written."""

import errno
import os
import sys

import click
import pytest

from minicloud.cli.templates.targets import PRIVATE_MODE, write_files

needs_modes = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")


@pytest.fixture
def file(tmp_path):
    file = tmp_path / "app.conf"
    file.write_bytes(b"old")
    file.chmod(0o644)
    return file


@pytest.mark.parametrize("content", [b"old", b"new"])
def test_a_public_file_becomes_private_with_one_note(file, capfd, content):
    write_files({str(file): content}, PRIVATE_MODE)
    assert file.read_bytes() == content
    assert sys.platform == "win32" or file.stat().st_mode & 0o777 == 0o600
    assert "pass --mode" in capfd.readouterr().err
    write_files({str(file): b"newer"}, PRIVATE_MODE)
    assert (file.read_bytes(), capfd.readouterr().err) == (b"newer", "")


@needs_modes
@pytest.mark.parametrize(("mode", "of_old", "of_new"), [(0o640, 0o640, 0o640), (None, 0o644, 0o600)])
def test_another_mode_is_set_or_kept(file, tmp_path, capfd, mode, of_old, of_new):
    write_files({str(file): b"new", str(tmp_path / "new"): b"new"}, mode)
    assert [each.stat().st_mode & 0o777 for each in (file, tmp_path / "new")] == [of_old, of_new]
    assert capfd.readouterr().err == ""


@pytest.mark.parametrize("mode", [PRIVATE_MODE, None])
def test_a_file_that_is_right_needs_no_room_on_the_disk(file, monkeypatch, mode):
    write_files({str(file): b"new"}, mode)
    fill_disk(monkeypatch, after_files=0)
    write_files({str(file): b"new"}, mode)
    with pytest.raises(click.ClickException):
        write_files({str(file): b"now"}, mode)


@pytest.mark.parametrize("after_files", [0, 1])
def test_no_file_is_replaced_unless_all_are_on_the_disk(file, tmp_path, monkeypatch, after_files):
    fill_disk(monkeypatch, after_files)
    with pytest.raises(click.ClickException, match=r"cannot write .*: No space"):
        write_files({str(file): b"new", str(tmp_path / "other"): b"new"}, PRIVATE_MODE)
    assert {each.name: each.read_bytes() for each in tmp_path.iterdir()} == {"app.conf": b"old"}


def test_a_missing_directory_is_not_a_usage_error(file, tmp_path):
    with pytest.raises(click.ClickException, match="cannot write") as caught:
        write_files({str(file): b"new", str(tmp_path / "missing/other"): b"new"}, PRIVATE_MODE)
    assert (caught.value.exit_code, file.read_bytes()) == (1, b"old")


def fill_disk(monkeypatch, after_files):
    synced = []

    def fsync(descriptor):
        if len(synced) == after_files:
            raise OSError(errno.ENOSPC, "No space left on device")
        synced.append(descriptor)

    monkeypatch.setattr(os, "fsync", fsync)
