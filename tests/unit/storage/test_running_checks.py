"""What a running node notices about its folder, and what its next start then does."""

import errno
import os
import shutil
import sys

import pytest

from minicloud.raft.entries import HardState
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.errors import Damaged, DiskFull, FolderInUse, FolderUnreachable, StorageFailed
from minicloud.storage.extent import Applied
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.snapshots import snapshot_path
from minicloud.storage.storage import Storage
from minicloud.storage.wal.segment import segment_path
from tests.support.memory_files import MemoryFiles
from tests.support.storage import (
    NODE_ID,
    append_synced,
    entries,
    log_files,
    meta,
    open_in_cluster,
    open_storage,
    snapshot_bytes,
    take_snapshot,
)

pytestmark = pytest.mark.usefixtures("with_and_without_key")

LARGE = 1 << 20
EXTENT = "extent.record"


def running(files):
    storage = open_in_cluster(files, LARGE)
    storage.save_hard_state(HardState(3, "n2"))
    append_synced(storage, entries(1, 3))
    return storage


def contents(files):
    paths = [f"{folder}/{name}".lstrip("/") for folder in ("", "log", "snapshots") for name in files.list(folder)]
    return {path: files.content(path) for path in paths}


def with_older_log():
    """Return a folder and its node, whose log was replaced by a copy that lacks the entries 4 and 5."""
    files = MemoryFiles()
    storage = running(files)
    (path,) = log_files(files)
    older = files.content(path)
    append_synced(storage, entries(4, 5))
    files.put(path, older)
    return files, storage


def test_a_system_without_free_descriptors_neither_pauses_nor_fails_the_node(monkeypatch):
    files = MemoryFiles()
    storage = running(files)

    def fail_to_list(path):
        raise OSError(errno.ENFILE, os.strerror(errno.ENFILE), path)

    with monkeypatch.context() as patch:
        patch.setattr(files, "list", fail_to_list)
        assert not storage.detect_lost_file()
        with pytest.raises(DiskFull):
            take_snapshot(storage, meta(2))
    take_snapshot(storage, meta(2))
    assert storage.snapshot == meta(2)


# Lost data


@pytest.mark.parametrize("end", [Storage.detect_lost_file, Storage.close], ids=["killed", "stopped before a check"])
@pytest.mark.plain_files
def test_a_loss_outlasts_restarts_until_the_operator_accepts_it(end):
    files, storage = with_older_log()
    end(storage)
    files = files.kill()
    Storage.salvage(files, NODE_ID, NO_KEYS).close()
    for _ in range(2):
        with pytest.raises(Damaged, match=r"its records end here.*cloudctl recover"):
            open_storage(files)
    files.remove(EXTENT)
    assert open_storage(files).recovered.entries == tuple(entries(1, 3))


def test_a_loss_that_could_not_be_recorded_at_once_is_recorded_at_the_stop():
    files, storage = with_older_log()
    scanner = files.open_read(EXTENT)
    assert storage.detect_lost_file()
    scanner.close()
    storage.close()
    with pytest.raises(Damaged, match="its records end here"):
        open_storage(files)


def test_a_crash_before_the_repair_of_the_log_does_not_hide_the_damage():
    files = MemoryFiles()
    storage = running(files)
    (path,) = log_files(files)
    older = files.content(path)
    append_synced(storage, entries(4, 5))
    files.overwrite(path, older)
    assert storage.detect_lost_file() == ""
    storage.secure_against_damage()
    with pytest.raises(Damaged, match="its records end here"):
        open_storage(files.kill())


@pytest.mark.parametrize("is_only_voter", [True, False])
def test_only_a_node_without_peers_refuses_its_emptied_folder(is_only_voter):
    files = MemoryFiles()
    storage = running(files)
    files.replace_all(MemoryFiles())
    assert storage.detect_lost_file(is_only_voter=is_only_voter)
    files = files.kill()
    if is_only_voter:
        with pytest.raises(Damaged, match=f"deleted with all data.*{EXTENT} to start without keys"):
            open_storage(files)
        files.remove(EXTENT)
    assert open_storage(files).is_new


@pytest.mark.parametrize("is_checked_between", [True, False])
@pytest.mark.parametrize("is_record_first", [True, False])
@pytest.mark.parametrize("put", [MemoryFiles.put, MemoryFiles.overwrite])
def test_a_whole_folder_that_is_copied_over_a_running_node_starts(put, is_record_first, is_checked_between):
    files = MemoryFiles()
    running(files).close()
    backup = contents(files)
    storage = open_storage(files, LARGE)
    append_synced(storage, entries(4, 5))
    files.lose(log_files(files)[-1])
    for path in sorted(backup, reverse=not is_record_first):
        put(files, path, backup[path])
        if is_checked_between:
            storage.detect_lost_file(is_only_voter=True)
    storage.close()
    assert contents(files) == backup
    assert open_storage(files).recovered.entries == tuple(entries(1, 3))


# Foreign files


def second_process(files):
    """Return the files that a second process leaves in the folder of a running node."""
    copy = files.clone()
    storage = open_storage(copy, LARGE)
    storage.save_hard_state(HardState(4, NODE_ID))
    append_synced(storage, entries(4, 4, term=4))
    storage.close()
    return contents(copy)


@pytest.mark.parametrize("path", [segment_path(2), "hard_state", EXTENT])
def test_any_file_of_a_second_process_halts_the_node_and_is_not_overwritten(path):
    files = MemoryFiles()
    storage = running(files)
    content = second_process(files)[path]
    files.put(path, content)
    assert storage.detect_lost_file() == files.describe(path)
    storage.close()
    assert files.content(path) == content


@pytest.mark.parametrize(
    ("path", "write"),
    [
        (segment_path(2), Storage.begin_segment),
        ("hard_state", lambda storage: storage.save_hard_state(HardState(5))),
        (EXTENT, Storage.begin_segment),
        (snapshot_path(meta(3)), lambda storage: take_snapshot(storage, meta(3))),
    ],
)
@pytest.mark.plain_files
def test_no_write_between_two_checks_replaces_a_foreign_file(path, write):
    files = MemoryFiles()
    storage = running(files)
    content = second_process(files).get(path, b"a snapshot")
    files.put(path, content)
    with pytest.raises(StorageFailed, match="has not written"):
        write(storage)
    assert storage.detect_lost_file() == files.describe(path)
    assert files.content(path) == content


@pytest.mark.parametrize("path", [segment_path(2), segment_path(7), snapshot_path(meta(50))])
@pytest.mark.plain_files
def test_a_start_refuses_a_foreign_file_until_it_is_moved_away(path):
    files = MemoryFiles()
    storage = running(files)
    files.put(path, second_process(files).get(path, snapshot_bytes(meta(50))))
    append_synced(storage, entries(4, 5))
    assert storage.detect_lost_file() == files.describe(path)
    files = files.kill()
    with pytest.raises(Damaged, match=f"{path} is damaged .* move that file"):
        open_storage(files)
    files.remove(path)
    assert open_storage(files).recovered.entries == tuple(entries(1, 5))


@pytest.mark.parametrize("has_written", [True, False])
@pytest.mark.plain_files
def test_a_start_notices_a_write_that_a_second_process_has_not_seen(has_written):
    files = MemoryFiles()
    storage = running(files)
    for path, content in second_process(files).items():
        if path != segment_path(1):
            files.put(path, content)
    if has_written:
        append_synced(storage, entries(4, 4))
    files = files.kill()
    if has_written:
        with pytest.raises(Damaged, match="another process has written it"):
            open_storage(files)
        files.remove(EXTENT)
    assert open_storage(files).recovered.entries[-1].term == 4


@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not delete an open file")
def test_a_second_process_stays_out_although_the_lock_file_is_deleted(tmp_path):
    storage = running(RealFiles(tmp_path))
    (tmp_path / "lock").unlink()
    with pytest.raises(FolderInUse):
        open_storage(RealFiles(tmp_path))
    assert storage.detect_lost_file() == ""
    storage.close()
    open_storage(RealFiles(tmp_path)).close()


# Small files and permissions


@pytest.mark.parametrize("name", ["hard_state", "identity.json", EXTENT])
def test_a_small_file_that_is_cut_just_before_the_stop_is_repaired(name, tmp_path):
    storage = running(RealFiles(tmp_path))
    os.truncate(tmp_path / name, 20)
    storage.close()
    storage = open_storage(RealFiles(tmp_path))
    assert storage.recovered.hard_state == HardState(3, "n2")
    storage.close()


def test_an_outdated_vote_is_repaired():
    files = MemoryFiles()
    storage = running(files)
    older = files.content("hard_state")
    storage.save_hard_state(HardState(4, ""))
    files.put("hard_state", older)
    assert (storage.detect_lost_file(), storage.scrubber.damaged_paths()) == ("", ["hard_state"])
    storage.secure_against_damage()
    assert open_storage(files.kill()).recovered.hard_state == HardState(4, "")


@pytest.mark.parametrize("use", [Storage.detect_lost_file, lambda storage: take_snapshot(storage, meta(2))])
def test_a_missing_folder_for_snapshots_is_made_again(use, tmp_path):
    storage = running(RealFiles(tmp_path))
    shutil.rmtree(tmp_path / "snapshots")
    assert not use(storage)
    assert (tmp_path / "snapshots").is_dir()
    storage.close()


@pytest.mark.parametrize("folder", ["", "log", "snapshots"])
def test_a_probe_finds_a_folder_that_only_looks_writable(folder):
    def refuse(operation, path):
        if operation == "create" and path.rpartition("/")[0] == folder:
            raise PermissionError(errno.EACCES, "Access is denied")

    files = MemoryFiles()
    storage = running(files)
    before = contents(files)
    files.before_step = refuse
    storage.request_probe()
    for _ in range(2):
        with pytest.raises(FolderUnreachable, match=f"cannot write to memory:/{folder}:"):
            storage.detect_lost_file()
    files.before_step = None
    assert storage.detect_lost_file() == ""
    assert contents(files) == before


def test_a_check_that_finds_nothing_opens_no_file():
    files = MemoryFiles()
    storage = running(files)
    take_snapshot(storage, meta(2))
    storage.begin_segment()
    steps = []
    files.before_step = lambda *step: steps.append(step)
    for _ in range(2):
        assert storage.detect_lost_file() == ""
    assert (steps, storage.scrubber.changed) == ([], {})


# How much was applied


def stopped_after(applied):
    files = MemoryFiles()
    storage = running(files)
    storage.note_applied(applied)
    storage.close()
    return files


def test_after_a_crash_the_applied_entry_of_the_last_stop_is_only_a_lower_bound():
    files = stopped_after(Applied(2, 1, is_final=True))
    assert open_storage(files).recovered.applied == Applied(2, 1, is_final=True)
    assert open_storage(files.kill()).recovered.applied == Applied(2, 1, is_final=False)


def test_so_it_is_after_a_release_that_does_not_update_the_record():
    files = stopped_after(Applied(2, 1, is_final=True))
    record = files.content(EXTENT)
    storage = open_storage(files)
    append_synced(storage, entries(4, 4))
    storage.close()
    files.put(EXTENT, record)
    assert open_storage(files).recovered.applied == Applied(2, 1, is_final=False)


@pytest.mark.parametrize("applied", [Applied(2, 7, is_final=True), Applied(4, 1, is_final=True)])
def test_an_applied_entry_that_the_log_lacks_is_ignored(applied):
    assert open_storage(stopped_after(applied)).recovered.applied == Applied()
