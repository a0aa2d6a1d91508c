"""Which folder ``data_dir`` means. ``tests/cluster/test_same_store.py`` starts real nodes."""

import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from minicloud.common.errors import StartError
from minicloud.common.system import folder_pointers
from minicloud.common.system.folder_pointers import DataFolder
from minicloud.config import load_settings
from minicloud.service.data_folder import choose_data_folder, existing_data_folder
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.errors import StorageError
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.storage import Storage
from tests.support.processes import POWERSHELL
from tests.support.synced_folders import enter_synced_folder

DATA = Path("data/node1")
REQUIRED = {"MINICLOUD_NODE_ID": "node1", "MINICLOUD_LISTEN_ADDR": "127.0.0.1:9001"}


def choose(config: Path | None, text: str = "", **variables: str) -> DataFolder:
    """Write a config with this text, and return the data folder that it leads to."""
    if config is not None:
        config.parent.mkdir(parents=True, exist_ok=True)
        config.write_text(f"bootstrap: true\n{text}", encoding="utf-8")
    return choose_data_folder(load_settings(config, REQUIRED | variables), config, variables)


def refusal(config: Path | None, text: str = "", **variables: str) -> str:
    with pytest.raises(StartError, match=r"^data_dir: ") as caught:
        choose(config, text, **variables)
    return str(caught.value)


def make_store(folder: Path, file: str = "identity.json") -> None:
    (folder / file).parent.mkdir(parents=True, exist_ok=True)
    (folder / file).write_text("content")


# Relative paths


@pytest.fixture
def config(tmp_path, monkeypatch) -> Path:
    """Return the path of a config in ``project/configs``, and work in the folder ``elsewhere``."""
    for name in ("project/configs", "elsewhere"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "elsewhere")
    return tmp_path / "project/configs/node1.yaml"


@pytest.mark.parametrize("level", [0, 1])
def test_a_new_store_is_made_in_the_folder_of_the_config_or_in_its_parent(config, monkeypatch, level):
    monkeypatch.chdir(config.parents[level])
    assert choose(config) == DataFolder(DATA)


@pytest.mark.parametrize("text", ["", "data_dir: mine", "relative_to: working_folder"])
def test_no_store_is_made_elsewhere_until_the_config_has_a_line_from_the_message(config, text):
    message = refusal(config, text)
    assert "'relative_to: config'" in message
    assert choose(config, "relative_to: config").path == config.parent / DATA
    assert choose(config, message.rpartition("in the config: ")[2]).path.is_relative_to(Path.cwd())


def test_an_empty_folder_is_no_store(config):
    DATA.mkdir(parents=True)
    assert "has no store" in refusal(config)


@pytest.mark.parametrize("file", ["identity.json", "hard_state", "log/0000000000000002.log"])
def test_an_existing_store_opens_anywhere_even_if_it_is_damaged(config, file):
    make_store(DATA, file)
    make_store(config.parent / DATA)
    assert choose(config) == DataFolder(DATA)


@pytest.mark.parametrize(("working", "stored"), [(0, 1), (1, 0), (2, 0), (2, 1)])
def test_a_store_near_the_config_is_not_passed_over(config, monkeypatch, working, stored):
    make_store(config.parents[stored] / DATA)
    monkeypatch.chdir(config.parents[working])
    line = refusal(config).rpartition("in the config: ")[2]
    assert choose(config, line).path == config.parents[stored] / DATA


def test_variables_are_told_to_name_an_absolute_path(config):
    advice = f"set MINICLOUD_DATA_DIR to {DATA.absolute()}"
    assert refusal(None).endswith(advice)
    assert refusal(config, "relative_to: config", MINICLOUD_DATA_DIR=str(DATA)).endswith(advice)
    assert choose(None, MINICLOUD_DATA_DIR=str(DATA.absolute())).path == DATA.absolute()


def test_a_service_makes_a_store_only_in_its_own_folder(config, tmp_path):
    assert choose(config, STATE_DIRECTORY=str(Path.cwd())) == DataFolder(DATA)
    assert "has no store" in refusal(config, STATE_DIRECTORY=str(tmp_path))


@pytest.mark.parametrize("content", [b"", b"data", b"/one\n/two", b"\xff\xfe/\0a\0"])
def test_a_file_that_names_no_folder_is_refused(config, content):
    Path("file").write_bytes(content)
    assert "expected a directory, but file is a file" in refusal(config, "data_dir: file")


# Synced folders


@pytest.fixture
def synced(tmp_path, monkeypatch) -> Path:
    """Work in a clone in OneDrive, and return the path of a config in it."""
    return enter_synced_folder(tmp_path, monkeypatch) / "configs/node1.yaml"


def start(config: Path, text: str = "") -> DataFolder:
    """Do to the folders what a start does."""
    folder = choose(config, text)
    make_store(folder.path)
    folder.write_pointer()
    return folder


@pytest.mark.parametrize(("text", "pointer"), [("", "data/node1"), ("relative_to: config", "configs/data/node1")])
def test_a_new_folder_goes_to_the_local_application_data(synced, tmp_path, text, pointer):
    folder = start(synced, text)
    assert folder.path.parent == tmp_path / "local/minicloud"
    assert Path(pointer).read_text(encoding="utf-8") == f"{folder.path}\n"
    assert choose(synced, text) == DataFolder(folder.path)


def test_choosing_writes_nothing(synced, tmp_path):
    choose(synced)
    assert not (tmp_path / "local").exists()
    assert not Path("data").exists()


def test_a_pointer_counts_as_a_store_near_the_config(synced, monkeypatch):
    folder = start(synced)
    monkeypatch.chdir(synced.parent)
    assert choose(synced, refusal(synced).rpartition("in the config: ")[2]).path == folder.path


def test_an_empty_folder_gives_way_to_the_pointer(synced):
    DATA.mkdir(parents=True)
    start(synced)
    assert DATA.is_file()


def test_the_files_of_the_go_program_stay_and_a_release_without_pointers_cannot_start_beside_them(synced):
    make_store(DATA, "raft.db")
    folder = start(synced)
    assert (DATA / "raft.db").read_text() == "content"
    with pytest.raises(StorageError):
        Storage.open(RealFiles(DATA), node_id="node1", new_instance_id=lambda: "1", keys=NO_KEYS)
    assert choose(synced) == DataFolder(folder.path)


def test_a_pointer_from_powershell_is_read(synced, tmp_path):
    make_store(tmp_path / "größe")
    Path("file").write_bytes(f"{tmp_path / 'größe'}\r\n".encode("utf-8-sig"))
    assert choose(synced, "data_dir: file").path == tmp_path / "größe"


def test_a_target_that_is_emptied_or_missing_is_refused(synced):
    folder = start(synced).path
    (folder / "identity.json").unlink()
    assert f"the data is in {folder}, but that directory is missing or has no data" in refusal(synced)
    folder.rmdir()
    assert f"delete the file {DATA}" in refusal(synced)


def test_without_the_pointer_a_fresh_folder_is_made_and_the_old_one_is_named(synced):
    old = start(synced).path
    start(synced, "data_dir: other/node1")
    shutil.rmtree("data")
    folder = choose(synced)
    assert not folder.path.exists()
    assert folder.left_over == (old,)


def test_an_absolute_path_is_refused(synced, tmp_path):
    assert "Choose a path outside OneDrive" in refusal(synced, MINICLOUD_DATA_DIR=str(DATA.absolute()))


def test_local_application_data_that_is_synced_too_is_refused(synced, monkeypatch, tmp_path):
    monkeypatch.setenv("OneDrive", str(tmp_path))
    assert "Choose an absolute path outside OneDrive" in refusal(synced)


def test_recovery_finds_a_store_behind_a_pointer_and_in_a_synced_folder(synced):
    folder = start(synced).path
    assert existing_data_folder(load_settings(synced, REQUIRED)) == folder
    DATA.unlink()
    make_store(DATA)
    assert existing_data_folder(load_settings(synced, REQUIRED)) == DATA


def move_with_the_command_in_the_message(config: Path, tmp_path: Path, is_behind_pointer: bool, *shell: str) -> None:
    make_store(Path("moved") if is_behind_pointer else DATA)
    if is_behind_pointer:
        DATA.parent.mkdir()
        DATA.write_text(str(Path("moved").absolute()), encoding="utf-8")
    command = refusal(config).partition("with this command: ")[2]
    subprocess.run([*shell, command], cwd=tmp_path, check=True)
    folder = choose(config).path
    assert folder.is_relative_to(tmp_path / "local")
    assert (folder / "identity.json").read_text() == "content"
    assert not list(Path().rglob("identity.json"))


@pytest.mark.medium(but_first=1)
@pytest.mark.skipif(sys.platform == "win32", reason="on Windows, the command is for PowerShell")
@pytest.mark.parametrize("is_behind_pointer", [False, True])
def test_a_synced_store_is_refused_until_the_command_in_the_message_has_moved_it(synced, tmp_path, is_behind_pointer):
    move_with_the_command_in_the_message(synced, tmp_path, is_behind_pointer, "sh", "-c")


@pytest.mark.powershell
@pytest.mark.skipif(POWERSHELL is None, reason="needs PowerShell")
@pytest.mark.thorough
@pytest.mark.parametrize("is_behind_pointer", [False, True])
def test_the_command_for_windows_moves_a_synced_store(synced, tmp_path, monkeypatch, is_behind_pointer):
    monkeypatch.setattr(folder_pointers, "sys", SimpleNamespace(platform="win32"))
    move_with_the_command_in_the_message(synced, tmp_path, is_behind_pointer, POWERSHELL, "-NoProfile", "-Command")
