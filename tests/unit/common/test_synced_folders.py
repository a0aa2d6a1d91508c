"""Which folders count as synced by OneDrive or Dropbox."""

import sys
from pathlib import Path

import pytest

from minicloud.common.system.synced_folders import sync_program


@pytest.mark.parametrize("variable", ["OneDrive", "OneDriveConsumer", "OneDriveCommercial"])
def test_windows_names_the_folder_of_onedrive(tmp_path, monkeypatch, variable):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(variable, str(tmp_path / "cloud"))
    assert sync_program(Path("cloud/clone/data")) == "OneDrive"
    assert sync_program(Path("cloudless/data")) == ""
    assert sync_program(Path("cloud/../data")) == ""
    monkeypatch.setenv(variable, "")
    assert sync_program(Path("data")) == ""


@pytest.mark.parametrize("name", ["OneDrive", "OneDrive - Shop", "OneDrive-Personal", "Dropbox", "Dropbox (Shop)"])
def test_a_default_name_needs_no_variable(tmp_path, name):
    assert sync_program(tmp_path / name / "data")
    assert sync_program(tmp_path / f"not in {name}" / "data") == ""


@pytest.mark.parametrize("name", ["OneDrive-ShopLtd", "OneDrive-SharedLibraries-Shop", "Dropbox-ShopLtd"])
def test_macos_has_a_folder_for_each_account(tmp_path, name):
    assert sync_program(tmp_path / "Library/CloudStorage" / name / "clone/data") == name.partition("-")[0]
    assert sync_program(tmp_path / "code" / name / "data") == ""


def test_the_marker_of_dropbox_is_a_file(tmp_path):
    (tmp_path / ".dropbox").mkdir()
    (tmp_path / "cloud").mkdir()
    (tmp_path / "cloud/.dropbox").touch()
    assert sync_program(tmp_path / "cloud/clone/data") == "Dropbox"
    assert sync_program(tmp_path / "clone/data") == ""


@pytest.mark.skipif(sys.platform == "win32", reason="Windows needs privileges for a link")
def test_a_link_is_followed(tmp_path):
    (tmp_path / "documents").symlink_to(tmp_path / "OneDrive")
    assert sync_program(tmp_path / "documents/data") == "OneDrive"
