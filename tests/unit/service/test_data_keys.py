"""The file that ``data_key_file`` names: how it is read, and what a start, ``--check`` and ``recover`` say without the key."""

import errno
import hashlib
import os
import sys
from contextlib import closing
from pathlib import Path

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from minicloud.common.errors import StartError
from minicloud.config import load_settings
from minicloud.parsing.data_key_lines import PLAIN, key_id
from minicloud.raft.configuration import Configuration, Member
from minicloud.raft.entries import Entry, EntryKind, HardState
from minicloud.service import recover
from minicloud.service.check import check_node
from minicloud.service.credentials import Credentials
from minicloud.service.data_keys import key_lines_at_start
from minicloud.storage.fs.real_files import RealFiles
from tests.support.saved_files import SAVED
from tests.support.storage import (
    KEY_A,
    KEY_B,
    append_synced,
    data_files,
    entries,
    key_ids_in,
    open_in_cluster,
    open_storage,
)

CONFIG = "node_id: n1\nlisten_addr: 127.0.0.1:9001\ndata_dir: data\njoin_url: http://127.0.0.1:9002\n"


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in list(os.environ):
        if name.startswith(("MINICLOUD_", "AUTH_TOKEN")):
            monkeypatch.delenv(name)


def configure(content=None, path="data.key"):
    """Write the config, and the key file if it has a ``content``. Return the settings."""
    if content is not None:
        Path(path).write_bytes(content.encode() if isinstance(content, str) else content)
    Path("node.yaml").write_text(CONFIG + (f"data_key_file: '{path}'\n" if path else ""))
    return load_settings(Path("node.yaml"), {})


def refusal(settings):
    with pytest.raises(StartError) as caught:
        key_lines_at_start(settings)
    return str(caught.value)


def test_the_id_is_the_start_of_the_hash_of_the_characters():
    assert (key_id(KEY_A), key_id(PLAIN)) == (hashlib.sha256(KEY_A.encode()).hexdigest()[:16], "")


@pytest.mark.parametrize("saved", SAVED)
def test_a_key_file_is_read_however_it_was_saved(saved):
    text = f"# Schlüssel\nplain\n  {KEY_B}  # since March\n\n{KEY_A}\n"
    assert key_lines_at_start(configure(SAVED[saved](text))) == (PLAIN, KEY_B, KEY_A)


def test_files_that_were_joined_and_many_keys_are_read():
    keys = [f"{number:064x}" for number in range(30)]
    assert key_lines_at_start(configure(b"".join(f"{key}\r\n".encode("utf-8-sig") for key in keys))) == tuple(keys)


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (KEY_A[:-1], "63 digits"),
        (KEY_A + KEY_A, "128 digits"),
        (KEY_A.upper(), "capital letters"),
        (f"DATA_KEY={KEY_A}", "other characters"),
        (f'"{KEY_A}"', "other characters"),
        (f"{KEY_A} {KEY_A}", "other characters"),
        ("a1a1 correct horse", "other characters"),
        ("Plain", "other characters"),
    ],
)
def test_any_other_line_is_refused_and_not_quoted(line, cause):
    said = refusal(configure(f"{KEY_B}\n{line}\n"))
    assert said.startswith("data_key_file: data.key: line 2: expected a key")
    assert said.endswith(f"found {cause}")
    assert "a1a1" not in said.lower()


@pytest.mark.parametrize("content", ["", "\n \n", f"# {KEY_A}\n"])
def test_an_empty_file_does_not_mean_plain(content):
    assert "found none" in refusal(configure(content))


def test_a_key_in_the_place_of_the_path_is_not_quoted():
    assert refusal(configure(path=KEY_A)) == "data_key_file: expected the path of a file that exists"


@pytest.mark.parametrize("path", ["data/own.key", "data/log/../own.key", "data/log/own.key"])
def test_a_file_inside_the_data_folder_is_refused(path):
    Path("data/log").mkdir(parents=True)
    assert "outside data_dir" in refusal(configure(KEY_A, path))
    assert key_lines_at_start(configure(KEY_A, "data.key")) == (KEY_A,)


@pytest.mark.skipif(sys.platform == "win32", reason="Links need a privilege on Windows.")
def test_a_link_does_not_hide_that_the_file_is_inside():
    Path("volume").mkdir()
    Path("data").symlink_to("volume")
    Path("link.key").symlink_to("volume/own.key")
    for path in ("volume/own.key", "link.key"):
        assert "outside data_dir" in refusal(configure(KEY_A, path))


def test_the_path_may_be_relative_to_the_config():
    Path("etc").mkdir()
    Path("etc/data.key").write_text(KEY_A)
    Path("etc/node.yaml").write_text(f"{CONFIG}relative_to: config\ndata_key_file: data.key\n")
    assert key_lines_at_start(load_settings(Path("etc/node.yaml"), {})) == (KEY_A,)


def test_the_log_hides_every_key_but_not_the_word_plain():
    redacted = []
    keys = Credentials(configure(f"{KEY_B}\nplain\n{KEY_A}\n"), Clock(), redacted).data_keys
    assert (keys.current_id, redacted) == (key_id(KEY_B), [KEY_B, KEY_A])


def encrypted_folder():
    files = RealFiles(Path("data"))
    members = tuple(Member(name, "127.0.0.1:1", "127.0.0.1:1") for name in ("n1", "n2"))
    with closing(open_in_cluster(files, keys=[KEY_A])) as storage:
        storage.save_hard_state(HardState(1))
        first = Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=Configuration(members))
        append_synced(storage, [first, *entries(2, 4)])
    return files


def check(settings):
    warnings = []
    check_node(settings, Path("node.yaml").absolute(), Clock(), warnings.append)
    return warnings


@pytest.mark.medium
@pytest.mark.parametrize("is_damaged", [False, True])
@pytest.mark.parametrize(
    ("content", "path"),
    [(KEY_B, "data.key"), (PLAIN, "data.key"), ("", "data.key"), (None, "gone.key"), (None, "")],
    ids=["another key", "plain", "empty", "no file", "no setting"],
)
def test_check_and_recover_name_the_missing_key_and_change_nothing(content, path, is_damaged, capsys):
    encrypted_folder()
    if is_damaged:
        Path("data/hard_state").write_bytes(b"?")
    settings = configure(content, path)
    before = {file: file.read_bytes() for file in Path("data").rglob("*") if file.is_file()}
    with pytest.raises(StartError) as caught:
        check(settings)
    assert recover.main(["node.yaml", "--yes"]) == 1
    for said in (str(caught.value), capsys.readouterr().err):
        assert f"data key {key_id(KEY_A)}" in said
        assert "data-*.key" in said
        assert "damaged" not in said
    assert {file: file.read_bytes() for file in Path("data").rglob("*") if file.is_file()} == before


def fail_with(monkeypatch, method, number):
    """Root may open every file, and Windows has no modes, so the error is simulated."""
    usual = getattr(Path, method)

    def failing(path, *arguments, **options):
        if path.name == "data.key":
            raise OSError(number, os.strerror(number), str(path))
        return usual(path, *arguments, **options)

    monkeypatch.setattr(Path, method, failing)


@pytest.mark.parametrize("method", ["stat", "open"])
@pytest.mark.parametrize("number", [errno.EACCES, errno.EIO], ids=["permission", "disk"])
def test_a_key_file_that_cannot_be_opened_gets_its_cause_and_no_advice_for_a_lost_key(monkeypatch, method, number):
    encrypted_folder()
    settings = configure(KEY_A)
    fail_with(monkeypatch, method, number)
    assert refusal(settings).endswith(f": {os.strerror(number)}")


def test_a_directory_in_the_place_of_the_key_file_is_called_one():
    encrypted_folder()
    Path("data.key").mkdir()
    assert refusal(configure()) == "data_key_file: data.key: expected a regular file, not a directory"


EMPTY, OVERRIDDEN = "data_key_file is empty", "own.key is not used, because MINICLOUD_DATA_KEY_FILE overrides"


@pytest.mark.parametrize(
    ("line", "variable", "warning"),
    [
        ("data_key_file:", None, EMPTY),
        ("data_key_file: ''", None, EMPTY),
        ("data_key_file: ${UNSET_KEY_FILE:-}", None, EMPTY),
        ("", "", EMPTY),
        ("data_key_file: own.key", "sealed.key", OVERRIDDEN),
        ("", None, None),
        ("", "sealed.key", None),
        ("data_key_file: own.key", None, None),
        ("data_key_file: own.key", "", None),
        ("data_key_file: own.key", "./own.key", None),
        ("data_key_file: ''", "sealed.key", None),
        ("data_key_file: never-copied.key", "sealed.key", None),
        ("data_key_file: ${MINICLOUD_DATA_KEY_FILE}", "sealed.key", None),
    ],
)
def test_a_start_and_check_warn_of_a_setting_that_is_empty_or_overridden(monkeypatch, line, variable, warning):
    if variable is not None:
        monkeypatch.setenv("MINICLOUD_DATA_KEY_FILE", variable)
    Path("own.key").write_text(KEY_B)
    Path("sealed.key").write_text(KEY_A)
    Path("node.yaml").write_text(CONFIG + line)
    with capturedLogs() as events:
        check(load_settings(Path("node.yaml"), os.environ))
    said = [text for text in map(formatEvent, events) if "data_key_file" in text]
    assert [warning in text for text in said] == ([True] if warning else [])


@pytest.mark.medium
def test_check_passes_with_a_new_first_key_and_recover_writes_with_it(monkeypatch):
    monkeypatch.setattr(recover, "_check_stopped", lambda others: None)
    files = encrypted_folder()
    before = data_files(files)
    assert check(configure(f"{KEY_B}\n{KEY_A}\n")) == []
    assert data_files(files) == before
    assert recover.main(["node.yaml", "--yes"]) == 0
    assert key_ids_in(files) == {key_id(KEY_A), key_id(KEY_B)}
    with closing(open_storage(files, keys=[KEY_B, KEY_A])) as storage:
        assert len(recover.read_survivor(storage).store) == 3
    assert key_ids_in(files) == {key_id(KEY_B)}
