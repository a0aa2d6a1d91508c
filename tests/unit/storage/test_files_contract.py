"""Promises of every implementation of Files."""

from __future__ import annotations

import sys

import pytest

from minicloud.storage.fs.files import read_all
from minicloud.storage.fs.real_files import RealFiles
from tests.support.memory_files import MemoryFiles


@pytest.fixture(params=["real", "memory"])
def files(request, tmp_path):
    made = RealFiles(tmp_path / "some" / "where") if request.param == "real" else MemoryFiles()
    made.make_dir("")
    return made


def write(files, path, data):
    file = files.create(path)
    file.write(data)
    file.close()


def test_written_data_can_be_read(files):
    file = files.create("a")
    file.write(b"one")
    file.write(b"")
    file.write(b"two")
    file.sync()
    file.close()
    assert read_all(files, "a") == b"onetwo"
    assert files.size("a") == 6


def test_appending_continues_at_the_end_of_a_file(files):
    write(files, "a", b"one")
    file = files.open_append("a")
    file.write(b"two")
    file.close()
    assert read_all(files, "a") == b"onetwo"


def test_creating_a_file_truncates_an_existing_one(files):
    write(files, "a", b"one")
    files.create("a").close()
    assert read_all(files, "a") == b""


def test_writing_after_a_truncation_continues_at_the_new_end(files):
    file = files.create("a")
    file.write(b"one two")
    file.truncate(3)
    file.write(b"!")
    file.close()
    assert read_all(files, "a") == b"one!"


def test_a_read_ends_at_the_end_of_the_file(files):
    write(files, "a", b"0123456789")
    file = files.open_read("a")
    assert file.read(2, 3) == b"234"
    assert file.read(8, 5) == b"89"
    assert file.read(10, 5) == b""
    assert file.read(99, 5) == b""
    assert file.size() == 10
    file.close()


def test_a_reader_sees_data_that_is_appended_later(files):
    writer = files.create("a")
    reader = files.open_read("a")
    writer.write(b"later")
    assert reader.read(0, 100) == b"later"
    assert reader.size() == 5
    writer.close()
    reader.close()


def test_a_closed_file_can_be_closed_again_but_not_used(files):
    writer = files.create("a")
    reader = files.open_read("a")
    for file in (writer, reader):
        file.close()
        file.close()
    with pytest.raises(ValueError):
        writer.write(b"x")
    with pytest.raises(ValueError):
        writer.sync()
    with pytest.raises(ValueError):
        writer.truncate(0)
    with pytest.raises(ValueError):
        reader.read(0, 1)


def test_a_rename_replaces_an_existing_file(files):
    write(files, "a", b"old")
    write(files, "a.tmp", b"new")
    files.rename("a.tmp", "a")
    assert files.list("") == ["a"]
    assert read_all(files, "a") == b"new"


def test_a_removed_file_does_not_exist_any_more(files):
    write(files, "a", b"x")
    assert files.exists("a")
    files.remove("a")
    assert not files.exists("a")
    assert files.list("") == []


def test_a_listing_is_sorted_and_has_only_files(files):
    files.make_dir("folder")
    write(files, "folder/c", b"")
    for name in ("b", "a", "c"):
        write(files, name, b"")
    assert files.list("") == ["a", "b", "c"]
    assert files.list("folder") == ["c"]
    assert not files.exists("folder")


def test_creating_an_existing_folder_changes_nothing(files):
    files.make_dir("folder")
    write(files, "folder/a", b"x")
    files.make_dir("folder")
    files.make_dir("")
    assert read_all(files, "folder/a") == b"x"


def test_a_synced_folder_can_be_listed(files):
    files.make_dir("folder")
    write(files, "folder/a", b"x")
    files.sync_dir("folder")
    files.sync_dir("")
    assert files.list("folder") == ["a"]


@pytest.mark.parametrize(
    "use",
    [
        lambda files: files.open_append("no"),
        lambda files: files.open_read("no"),
        lambda files: files.size("no"),
        lambda files: files.remove("no"),
        lambda files: files.rename("no", "a"),
        lambda files: files.list("no"),
        pytest.param(
            lambda files: files.sync_dir("no"),
            marks=pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot sync a folder"),
        ),
        lambda files: files.create("no/a"),
        lambda files: files.open_read("no/a"),
    ],
)
def test_using_a_missing_file_raises_file_not_found(files, use):
    with pytest.raises(FileNotFoundError):
        use(files)


def test_a_lock_can_only_be_held_once(files):
    lock = files.lock("lock")
    assert lock is not None
    assert files.lock("lock") is None
    lock.release()
    lock.release()
    again = files.lock("lock")
    assert again is not None
    again.release()


def test_a_description_names_the_file(files):
    assert files.describe("log/a.log").replace("\\", "/").endswith("/log/a.log")
    assert files.describe("")


def test_the_newest_three_folders_that_were_set_aside_are_kept(files):
    for number in range(1, 6):
        files.make_dir("log")
        write(files, "log/1", b"%d" % number)
        write(files, "identity", b"i%d" % number)
        assert files.set_aside(["log", "missing", "identity"]) == files.describe(f"damaged-{number}")
        assert files.list("") == []
        with pytest.raises(FileNotFoundError):
            files.list("log")
    for number in (1, 2):
        with pytest.raises(FileNotFoundError):
            files.list(f"damaged-{number}")
    for number in (3, 4, 5):
        assert read_all(files, f"damaged-{number}/log/1") == b"%d" % number
        assert read_all(files, f"damaged-{number}/identity") == b"i%d" % number
