"""Tests that need real files: modes, other processes, and errors of the system."""

from __future__ import annotations

import errno
import math
import os
import stat
import subprocess
import sys
from contextlib import closing, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from minicloud.common.system import held_files
from minicloud.parsing.data_key_lines import PLAIN, key_id
from minicloud.raft.entries import HardState
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.errors import Damaged, FolderInUse, FolderUnreachable, StorageFailed, UnsafeFolder
from minicloud.storage.folder import replace_folder
from minicloud.storage.fs import real_files
from minicloud.storage.fs.files import read_all
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.hard_state import read_hard_state
from minicloud.storage.identity import Identity
from minicloud.storage.storage import Storage
from tests.support.links import link_or_skip
from tests.support.processes import SLOWNESS
from tests.support.storage import (
    KEY_A,
    append_synced,
    entries,
    key_ids_in,
    meta,
    open_in_cluster,
    open_storage,
    take_snapshot,
)

PROCESS_TIMEOUT_S = 30 * SLOWNESS
"""For a child process, which needs well below a second."""

needs_posix = pytest.mark.skipif(os.name == "nt", reason="modes, fdatasync and folder syncs are POSIX")

OPEN_IN_A_CHILD = """
import sys
from pathlib import Path
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.storage import Storage
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.errors import FolderInUse
try:
    storage = Storage.open(RealFiles(Path(sys.argv[1])), node_id="n1", new_instance_id=lambda: "a" * 32, keys=NO_KEYS)
except FolderInUse as error:
    print(error)
    raise SystemExit(3)
print("open", flush=True)
sys.stdin.read()
"""


def child(folder):
    return subprocess.Popen(
        [sys.executable, "-c", OPEN_IN_A_CHILD, str(folder)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        cwd=Path(__file__).parents[3],
    )


@needs_posix
@pytest.mark.parametrize("name", ["", "log", "hard_state"])
def test_a_folder_that_every_user_may_write_to_is_rejected_with_the_command_that_fixes_it(tmp_path, name):
    folder = tmp_path / "my data"
    open_storage(RealFiles(folder)).close()
    (folder / name).chmod(0o777)
    with pytest.raises(UnsafeFolder) as caught:
        open_storage(RealFiles(folder))
    command = str(caught.value).partition("run: ")[2]
    subprocess.run(command, shell=True, check=True)
    open_storage(RealFiles(folder)).close()


@needs_posix
@pytest.mark.parametrize("mode", [0o700, 0o755, 0o775, 0o2770])
def test_a_folder_that_its_group_may_write_to_is_accepted(tmp_path, mode):
    folder = tmp_path / "data"
    folder.mkdir()
    folder.chmod(mode)
    open_storage(RealFiles(folder)).close()


@needs_posix
def test_a_mounted_folder_that_shows_the_same_mode_for_all_files_is_accepted(tmp_path, monkeypatch):
    monkeypatch.setattr(real_files, "_others_may_write", lambda found: True)
    open_storage(RealFiles(tmp_path / "data")).close()


@pytest.mark.parametrize("name", ["log", "lock", "snapshots/planted"])
def test_a_symbolic_link_inside_a_data_folder_is_rejected_and_not_followed(tmp_path, name):
    folder, elsewhere = tmp_path / "data", tmp_path / "elsewhere"
    (folder / name).parent.mkdir(parents=True)
    link_or_skip(folder / name, elsewhere)
    with pytest.raises(UnsafeFolder, match="symbolic link"):
        open_storage(RealFiles(folder))
    assert not elsewhere.exists()


def test_a_subfolder_that_may_be_listed_but_not_entered_does_not_stop_a_start(tmp_path, monkeypatch):
    """``chmod -R 600 data/audit`` has that effect, except on root."""
    (tmp_path / "audit").mkdir()
    (tmp_path / "audit/changes.jsonl").touch()
    lstat = Path.lstat

    def refuse_in_audit(path):
        if path.parent.name == "audit":
            raise PermissionError(errno.EACCES, "Permission denied")
        return lstat(path)

    monkeypatch.setattr(Path, "lstat", refuse_in_audit)
    open_storage(RealFiles(tmp_path)).close()
    assert (tmp_path / "identity.json").is_file()


def test_the_data_folder_itself_may_be_a_symbolic_link(tmp_path):
    (tmp_path / "disk").mkdir()
    link_or_skip(tmp_path / "data", tmp_path / "disk")
    open_storage(RealFiles(tmp_path / "data")).close()
    assert (tmp_path / "disk" / "identity.json").is_file()


@needs_posix
def test_only_the_owner_can_read_the_data_folder(tmp_path):
    folder = tmp_path / "data" / "n1"
    storage = open_storage(RealFiles(folder))
    storage.close()
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    for path in folder.rglob("*"):
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600), path


@pytest.mark.thorough
def test_a_second_process_cannot_open_the_same_folder(tmp_path):
    storage = open_storage(RealFiles(tmp_path / "n1"))
    other = child(tmp_path / "n1")
    output, _ = other.communicate(timeout=PROCESS_TIMEOUT_S)
    assert other.returncode == 3
    assert "is in use by another process" in output
    assert str(tmp_path / "n1") in output
    storage.close()


@pytest.mark.thorough
def test_a_killed_process_releases_the_lock(tmp_path):
    other = child(tmp_path / "n1")
    try:
        assert other.stdout.readline() == "open\n"
        with pytest.raises(FolderInUse):
            open_storage(RealFiles(tmp_path / "n1"))
    finally:
        other.kill()
        other.communicate(timeout=PROCESS_TIMEOUT_S)
    open_storage(RealFiles(tmp_path / "n1")).close()


def test_a_write_is_complete_although_the_system_writes_it_in_parts(tmp_path, monkeypatch):
    files = RealFiles(tmp_path)
    write = os.write
    monkeypatch.setattr(real_files.os, "write", lambda descriptor, data: write(descriptor, bytes(data[:3])))
    file = files.create("a")
    file.write(b"0123456789")
    file.close()
    monkeypatch.undo()
    assert read_all(files, "a") == b"0123456789"


def test_a_read_is_complete_although_the_system_reads_it_in_parts(tmp_path):
    files = RealFiles(tmp_path)
    (tmp_path / "a").write_bytes(b"0123456789")

    class InParts:
        def __init__(self, file):
            self.file = file

        def seek(self, offset):
            self.file.seek(offset)

        def read(self, length):
            return self.file.read(min(3, length))

    reader = files.open_read("a")
    whole = reader._file
    reader._file = InParts(whole)
    assert reader.read(1, 100) == b"123456789"
    assert reader.read(1, 7) == b"1234567"
    whole.close()


@pytest.fixture
def without_full_sync(monkeypatch):
    """Sync with ``os.fsync`` even on macOS, whose ``F_FULLFSYNC`` has a test of its own."""
    monkeypatch.setattr(real_files, "sys", SimpleNamespace(platform="linux"))


@needs_posix
@pytest.mark.usefixtures("without_full_sync")
def test_fsync_is_used_if_there_is_no_fdatasync(tmp_path, monkeypatch):
    synced = []
    monkeypatch.delattr(real_files.os, "fdatasync", raising=False)
    monkeypatch.setattr(real_files.os, "fsync", synced.append)
    file = RealFiles(tmp_path).create("a")
    file.sync()
    file.close()
    assert len(synced) == 1


@needs_posix
@pytest.mark.usefixtures("without_full_sync")
@pytest.mark.parametrize(("number", "is_raised"), [(errno.EINVAL, False), (errno.EIO, True)])
def test_an_unsupported_folder_sync_is_ignored_and_a_failed_one_raises(tmp_path, monkeypatch, number, is_raised):
    def fsync(descriptor):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(real_files.os, "fsync", fsync)
    if is_raised:
        with pytest.raises(OSError):
            RealFiles(tmp_path).sync_dir("")
    else:
        RealFiles(tmp_path).sync_dir("")


def test_a_file_that_another_program_has_open_for_a_moment_is_renamed_after_that(tmp_path, monkeypatch):
    """Windows does not rename a file while a virus scanner reads it."""
    folder = tmp_path / "data"
    storage = open_storage(RealFiles(folder))
    replace, attempts = real_files._replace, []

    def replace_later(old, new):
        attempts.append(new.name)
        if len(attempts) < 4:
            raise PermissionError(
                errno.EACCES, "The process cannot access the file because it is being used by another process"
            )
        replace(old, new)

    monkeypatch.setattr(real_files, "_replace", replace_later)
    storage.save_hard_state(HardState(3, "n2"))
    assert attempts == ["hard_state"] * 4
    storage.close()
    assert open_storage(RealFiles(folder)).recovered.hard_state == HardState(3, "n2")


@pytest.fixture
def held(monkeypatch):
    """No file can be replaced or removed until the pauses add up to ``held.for_s``. The long wait is that of Windows."""
    held = SimpleNamespace(for_s=0.0, pauses=[])

    def refusing(change):
        def change_if_released(*paths):
            if sum(held.pauses) < held.for_s:
                raise PermissionError(errno.EACCES, "Access is denied")
            change(*paths)

        return change_if_released

    monkeypatch.setattr(real_files, "_replace", refusing(real_files._replace))
    monkeypatch.setattr(Path, "unlink", refusing(Path.unlink))
    monkeypatch.setattr(real_files, "LONG_WAIT_S", 60.0)
    monkeypatch.setattr(held_files.time, "sleep", held.pauses.append)
    return held


def test_a_vote_whose_file_is_held_is_not_saved_and_can_be_saved_later(tmp_path, held):
    storage = open_storage(RealFiles(tmp_path / "data"))
    held.for_s = math.inf
    with pytest.raises(FolderUnreachable, match="Access is denied"):
        storage.save_hard_state(HardState(3, "n2"))
    assert 0.5 < sum(held.pauses) < 2
    assert read_hard_state(RealFiles(tmp_path / "data")) == HardState()
    held.for_s = 0
    storage.save_hard_state(HardState(3, "n2"))
    assert read_hard_state(RealFiles(tmp_path / "data")) == HardState(3, "n2")
    storage.close()


@pytest.mark.parametrize(
    "change",
    [Storage.begin_segment, Storage.leave_cluster, lambda storage: storage.set_cluster("ours"), Storage.close],
    ids=["a new segment", "leaving", "joining", "closing"],
)
def test_every_other_change_outlasts_a_file_that_is_held_for_long(tmp_path, held, change):
    storage = open_storage(RealFiles(tmp_path / "data"))
    append_synced(storage, entries(1, 3))
    held.for_s = 30
    change(storage)
    assert held.pauses
    storage.close()
    with closing(open_storage(RealFiles(tmp_path / "data"))) as again:
        assert again.recovered.entries == (() if change is Storage.leave_cluster else tuple(entries(1, 3)))
        assert again.identity == storage.identity


@pytest.mark.parametrize("is_replaced", [True, False], ids=["the snapshot", "an unfinished file"])
def test_a_change_of_the_data_key_outlasts_a_file_that_is_held_for_long(tmp_path, held, is_replaced):
    """The next start would write its copies anew, and a virus scanner would hold those, too."""
    files = RealFiles(tmp_path / "data")
    with closing(open_in_cluster(files, keys=[PLAIN])) as storage:
        append_synced(storage, entries(1, 3))
        take_snapshot(storage, meta(2))
    if not is_replaced:
        (tmp_path / "data/snapshots/7.tmp").touch()
    held.for_s = 30
    with closing(open_storage(files, keys=[KEY_A])) as storage:
        assert storage.recovered.entries == tuple(entries(1, 3))
    assert held.pauses
    assert key_ids_in(files) == {key_id(KEY_A)}


def test_a_running_node_does_not_wait_for_an_obsolete_file(tmp_path, held):
    with closing(open_in_cluster(RealFiles(tmp_path / "data"))) as storage:
        append_synced(storage, entries(1, 14))
        take_snapshot(storage, meta(14))
        held.for_s = math.inf
        storage.compact(14)
        assert storage.has_garbage
        assert not held.pauses


def test_a_segment_that_can_never_be_renamed_is_an_error(tmp_path, held):
    storage = open_storage(RealFiles(tmp_path / "data"))
    append_synced(storage, entries(1, 3))
    held.for_s = math.inf
    with pytest.raises(StorageFailed, match="Access is denied"):
        storage.begin_segment()
    storage.close()


@needs_posix
def test_a_file_system_without_locks_is_an_error(tmp_path, monkeypatch):
    def flock(descriptor, how):
        raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))

    monkeypatch.setattr(real_files.fcntl, "flock", flock)
    with pytest.raises(StorageFailed, match=os.strerror(errno.ENOLCK)):
        open_storage(RealFiles(tmp_path))


def test_a_file_in_place_of_the_data_folder_is_one_clear_error(tmp_path):
    (tmp_path / "n1").write_bytes(b"I was here first")
    with pytest.raises(StorageFailed, match="n1") as caught:
        open_storage(RealFiles(tmp_path / "n1"))
    assert "\n" not in str(caught.value)
    assert (tmp_path / "n1").read_bytes() == b"I was here first"


def test_a_relative_path_is_created_in_the_working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    storage = open_storage(RealFiles(Path("data/n1")))
    append_synced(storage, entries(1, 3))
    storage.close()
    assert (tmp_path / "data" / "n1" / "identity.json").is_file()


def test_an_append_is_written_and_synced_only_once(tmp_path, monkeypatch):
    storage = open_storage(RealFiles(tmp_path / "n1"), segment_bytes=1 << 20)
    calls = []
    write, fdatasync = os.write, real_files._sync_descriptor
    monkeypatch.setattr(real_files.os, "write", lambda *args: calls.append("write") or write(*args))
    monkeypatch.setattr(real_files, "_sync_descriptor", lambda *args: calls.append("sync") or fdatasync(*args))
    storage.append(entries(1, 100))
    storage.sync()
    storage.sync()
    assert calls == ["write", "sync"]
    storage.close()


WRITE_IN_A_CHILD = """
import sys
from pathlib import Path
from minicloud.storage.fs.real_files import RealFiles
from tests.support.storage import entries, open_storage
storage = open_storage(RealFiles(Path(sys.argv[1])), segment_bytes=2000)
index = len(storage.recovered.entries)
while True:
    storage.append(entries(index + 1, index + 2))
    storage.sync()
    index += 2
    print(index, flush=True)
"""


@pytest.mark.thorough
def test_synced_entries_survive_when_the_process_is_killed(tmp_path):
    synced_index = 0
    for round_number in range(3):
        writer = subprocess.Popen(
            [sys.executable, "-c", WRITE_IN_A_CHILD, str(tmp_path / "n1")],
            stdout=subprocess.PIPE,
            text=True,
            cwd=Path(__file__).parents[3],
        )
        try:
            for _ in range(50 + round_number):
                synced_index = int(writer.stdout.readline())
        finally:
            writer.kill()
            writer.communicate(timeout=PROCESS_TIMEOUT_S)
        storage = open_storage(RealFiles(tmp_path / "n1"), segment_bytes=2000)
        found = storage.recovered.entries
        assert len(found) >= synced_index
        assert found == tuple(entries(1, len(found)))
        storage.close()


@needs_posix
def test_new_and_moved_folders_are_synced_at_once(tmp_path, monkeypatch):
    """Otherwise, a power loss could remove them with their content."""
    synced = []
    monkeypatch.setattr(real_files, "_sync_folder", lambda folder: synced.append(str(folder.relative_to(tmp_path))))
    files = RealFiles(tmp_path / "data" / "n1")
    files.make_dir("")
    files.make_dir("log")
    assert synced == ["data", ".", "data/n1"]
    files.set_aside(["log"])
    assert synced[3:] == ["data/n1/damaged-1", "data/n1"]


WITHOUT_DESCRIPTORS = """
import contextlib, os, resource, sys
from pathlib import Path
from minicloud.common.system import held_files
from minicloud.storage.hard_state import read_hard_state
from minicloud.raft.entries import HardState
from minicloud.storage.fs.real_files import RealFiles
from tests.support.storage import append_synced, entry, meta, open_in_cluster, take_snapshot

resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
storage = open_in_cluster(RealFiles(Path(sys.argv[1])), segment_bytes=1)
def take_all():
    with contextlib.suppress(OSError):
        while True:
            os.open(os.devnull, os.O_RDONLY)
for index in range(1, 50):
    take_all()
    append_synced(storage, [entry(index)])
    take_all()
    storage.save_hard_state(HardState(index))
    take_all()
    take_snapshot(storage, meta(index))
    take_all()
    storage.open_snapshot().close()
    storage.compact(index)
    take_all()
    assert not storage.detect_lost_file()
"""


@pytest.mark.thorough
@needs_posix
def test_storage_works_although_all_file_descriptors_are_in_use(tmp_path):
    command = [sys.executable, "-c", WITHOUT_DESCRIPTORS, str(tmp_path / "data")]
    ended = subprocess.run(command, capture_output=True, text=True, cwd=Path(__file__).parents[3], check=False)
    assert (ended.returncode, ended.stderr) == (0, "")
    assert open_storage(RealFiles(tmp_path / "data")).snapshot.index == 49


@needs_posix
@pytest.mark.parametrize("ending", ["/log", ".log"], ids=["to sync the folder", "to append to the new segment"])
def test_a_change_that_has_begun_waits_until_the_system_has_a_file_descriptor(tmp_path, monkeypatch, ending):
    storage = open_storage(RealFiles(tmp_path), segment_bytes=1)
    real_open, pauses = os.open, []

    def open_later(path, *arguments):
        if str(path).endswith(ending) and len(pauses) < 3:
            raise OSError(errno.ENFILE, os.strerror(errno.ENFILE))
        return real_open(path, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(real_files.os, "open", open_later)
        patch.setattr(real_files.time, "sleep", pauses.append)
        append_synced(storage, entries(1, 3))
    assert len(pauses) == 3
    storage.close()
    assert open_storage(RealFiles(tmp_path)).recovered.entries == tuple(entries(1, 3))


@pytest.mark.parametrize("moved", [1, 2, 3])
def test_a_folder_that_was_moved_aside_only_in_part_counts_as_damaged(tmp_path, monkeypatch, moved) -> None:
    """Then the next start goes on to rebuild the node."""
    files = RealFiles(tmp_path)
    open_storage(files).close()
    rename, renamed = Path.rename, []

    def crash_later(path: Path, target: Path) -> None:
        if len(renamed) == moved:
            raise KeyboardInterrupt
        renamed.append(path)
        rename(path, target)

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(Path, "rename", crash_later)
        replace_folder(files, Identity("n1", "i", "c"))
    with pytest.raises(Damaged):
        open_storage(files)


@needs_posix
@pytest.mark.parametrize(
    ("number", "calls"),
    [(0, ["full"]), (errno.ENOTSUP, ["full", "fsync"]), (errno.ENOTTY, ["full", "fsync"]), (errno.EIO, ["full"])],
)
def test_macos_falls_back_to_fsync_only_where_a_full_sync_is_not_supported(tmp_path, monkeypatch, number, calls):
    made = []

    def full_sync(descriptor, command):
        made.append(command)
        if number:
            raise OSError(number, os.strerror(number))

    monkeypatch.setattr(real_files, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(real_files, "fcntl", SimpleNamespace(fcntl=full_sync, F_FULLFSYNC="full"))
    monkeypatch.setattr(os, "fsync", lambda descriptor: made.append("fsync"))
    files = RealFiles(tmp_path)
    with closing(files.create("file")) as file:
        for sync in (file.sync, lambda: files.sync_dir("")):
            with pytest.raises(OSError, match=os.strerror(number)) if number == errno.EIO else nullcontext():
                sync()
    assert made == calls * 2


@pytest.mark.parametrize("number", [errno.EACCES, errno.EIO, errno.ESTALE])
def test_a_folder_that_cannot_be_looked_into_is_not_lost(tmp_path, monkeypatch, number):
    def fail(path, **options):
        raise OSError(number, os.strerror(number))

    storage = Storage.open(RealFiles(tmp_path / "data"), node_id="n1", new_instance_id=lambda: "i" * 32, keys=NO_KEYS)
    with closing(storage):
        with monkeypatch.context() as patch, pytest.raises(FolderUnreachable, match=os.strerror(number)):
            patch.setattr(Path, "stat", fail)
            storage.detect_lost_file()
        assert storage.detect_lost_file() == ""
        storage.save_hard_state(HardState(2))
        (tmp_path / "data" / "hard_state").unlink()
        assert storage.detect_lost_file().endswith("hard_state")


def test_a_mount_that_cannot_be_moved_aside_is_named(tmp_path, monkeypatch):
    rename = Path.rename

    def rename_unless_mounted(path, target):
        if path.name == "log":
            raise OSError(errno.EBUSY, "Device or resource busy")
        return rename(path, target)

    files = RealFiles(tmp_path / "n1")
    open_storage(files).close()
    monkeypatch.setattr(Path, "rename", rename_unless_mounted)
    with pytest.raises(StorageFailed, match=r"log seems to be a mount.*Unmount it"):
        replace_folder(files, Identity("n1", "new", "c1"))
