"""A failed disk stops the node for good; a full disk only until there is room."""

from __future__ import annotations

import errno
import os

import pytest

from minicloud.raft.entries import HardState
from minicloud.storage.errors import DiskFull, FolderUnreachable, StorageError, StorageFailed
from minicloud.storage.fs import garbage
from tests.support.memory_files import MemoryFiles
from tests.support.storage import (
    CHANGES,
    CLUSTER_ID,
    PAYLOADS,
    KeepNothing,
    append_synced,
    entries,
    entry,
    every_outcome,
    log_files,
    meta,
    oldest_index,
    open_in_cluster,
    open_storage,
    receive,
    snapshot_bytes,
    take_snapshot,
)
from tests.unit.storage.model import ModelledStorage
from tests.unit.storage.scripts import MAX_STEPS, SCRIPTS

pytestmark = pytest.mark.usefixtures("with_and_without_key")

SEEDS = range(3)


def test_nothing_is_written_after_a_failed_sync():
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 6))
    take_snapshot(storage, meta(2))
    writer = storage.create_snapshot(meta(3))
    data = snapshot_bytes(meta(30))
    half = storage.receive_snapshot(meta(30), len(data))
    whole = receive(storage, meta(30), data)
    storage.append(entries(7, 8))
    files.fail_sync()
    with pytest.raises(StorageFailed, match=r"data directory .*: .*Input/output error") as caught:
        storage.sync()
    assert "\n" not in str(caught.value)
    steps = []
    files.before_step = lambda operation, path: steps.append(operation)
    for write in (
        lambda: storage.append([entry(9)]),
        storage.sync,
        lambda: storage.save_hard_state(HardState(99, "n1")),
        lambda: storage.compact(2),
        lambda: storage.create_snapshot(meta(4)),
        lambda: storage.receive_snapshot(meta(30), 1000),
        lambda: writer.write(b"1"),
        writer.commit,
        lambda: half.write_chunk(0, data),
        lambda: storage.install_snapshot(whole),
        storage.open_snapshot,
    ):
        with pytest.raises(StorageFailed, match="the node no longer uses the disk"):
            write()
    storage.close()
    assert not CHANGES & set(steps), "a failed sync is not retried"
    found = open_storage(files.crash(KeepNothing())).recovered
    assert found.entries == tuple(entries(1, 6))
    assert found.snapshot == meta(2)


def test_a_cluster_id_counts_only_once_it_is_saved():
    files = MemoryFiles()
    storage = open_storage(files)
    files.fail_sync()
    for _ in range(2):
        with pytest.raises(StorageFailed):
            storage.set_cluster(CLUSTER_ID)
        assert storage.identity.cluster_id == ""


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("script", SCRIPTS)
@pytest.mark.parametrize("operations", [{"sync", "sync_dir"}, CHANGES])
def test_any_disk_error_stops_the_node_and_loses_nothing(script, operations):
    """A failed sync also loses its data without a sign: it can still be read, but is not on disk."""
    for step in range(MAX_STEPS):
        files = MemoryFiles()
        if operations == CHANGES:
            fail_before(files, step)
        else:
            files.fail_sync(after=step)
        pair = ModelledStorage(files)
        try:
            script(pair)
        except StorageFailed:
            _assert_stopped(pair)
            failed = True
        else:
            failed = files._syncs_until_failure is None and operations != CHANGES
            failed = failed or getattr(files, "has_failed", False)
        for survivor in every_outcome(files, SEEDS):
            successor = ModelledStorage(survivor)
            successor.allowed = pair.allowed
            successor.open()
            successor.files = survivor.crash(KeepNothing())
            successor.open()
        if not failed:
            return
    pytest.fail("the script never ended")


def fail_before(files, step):
    count = 0
    files.has_failed = False

    def before_step(operation, path):
        nonlocal count
        if operation in CHANGES:
            if count == step:
                files.has_failed = True
                count += 1
                raise OSError(errno.EIO, os.strerror(errno.EIO), path)
            count += 1

    files.before_step = before_step


def _assert_stopped(pair):
    if pair.storage is not None:
        with pytest.raises(StorageFailed):
            pair.storage.save_hard_state(HardState(1000, "n1"))
        pair.storage.close()


@pytest.mark.thorough
def test_a_write_to_a_full_disk_changes_nothing_and_works_once_there_is_room(thorough):
    files = MemoryFiles()
    pair = ModelledStorage(files)
    pair.open()
    pair.set_cluster(CLUSTER_ID)
    pair.append(entries(1, 5))
    pair.sync()
    start = files.clone()
    allowed = pair.allowed
    roomy = 0
    for free_bytes in range(0, 3000, 3 if thorough else 25):
        pair = ModelledStorage(start.clone())
        pair.allowed = allowed
        pair.open()
        pair.files.capacity = _used(pair.files) + free_bytes
        full = _use_up(pair)
        for survivor in every_outcome(pair.files, ()):
            _assert_has_room_again(pair, survivor)
        roomy += not full
    assert roomy


def _used(files):
    files.capacity = 1 << 40
    return files.capacity - files.free_bytes()


def _use_up(pair):
    """Make every kind of call, and return how many found no room. Each call must succeed completely or change nothing."""
    calls = [
        lambda: pair.append(entries(6, 9)),
        pair.sync,
        lambda: pair.save_hard_state(HardState(5, "n1")),
        lambda: pair.append([entry(pair.model.now.next_index, text="x" * 200)]),
        pair.sync,
        lambda: pair.take_snapshot(meta(5)),
        lambda: pair.append(entries(6, 6, term=2)),
        lambda: pair.append([entry(pair.model.now.next_index, 2)]),
        pair.sync,
        lambda: pair.install(meta(20)),
        lambda: pair.save_hard_state(HardState(6, "")),
        pair.sync,
    ]
    full = 0
    for call in calls:
        try:
            call()
        except DiskFull as error:
            assert "no room" in str(error)
            assert "\n" not in str(error)
            full += 1
    return full


def _assert_has_room_again(pair, survivor):
    survivor.capacity = None
    successor = ModelledStorage(survivor)
    successor.allowed = pair.allowed
    successor.open()
    successor.append([entry(successor.model.now.next_index, 9)])
    successor.sync()
    successor.files = survivor.crash(KeepNothing())
    successor.open()


def test_the_same_storage_continues_once_there_is_room():
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 3))
    files.capacity = _used(files) + 10
    for _ in range(3):
        with pytest.raises(DiskFull):
            storage.append(entries(4, 6))
        files.capacity = _used(files) + 10  # the preallocated zeros are gone
        with pytest.raises(DiskFull):
            storage.save_hard_state(HardState(3, "n2"))
        with pytest.raises(DiskFull):
            take_snapshot(storage, meta(2))
    assert storage.open_snapshot() is None
    files.capacity = None
    storage.append(entries(4, 6))
    storage.save_hard_state(HardState(3, "n2"))
    storage.sync()
    take_snapshot(storage, meta(2))
    storage = open_storage(files.crash(KeepNothing()))
    assert storage.recovered.entries == tuple(entries(1, 6))
    assert storage.recovered.hard_state == HardState(3, "n2")
    assert storage.recovered.snapshot == meta(2)
    assert storage.recovered.notes == ()


@pytest.mark.parametrize("number", [errno.EMFILE, errno.ENFILE])
def test_too_many_open_files_do_not_count_as_a_failed_disk(number):
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 3))

    def before_step(operation, path):
        if operation == "create":
            raise OSError(number, os.strerror(number), path)

    files.before_step = before_step
    for call in (lambda: storage.save_hard_state(HardState(3, "n2")), lambda: take_snapshot(storage, meta(2))):
        with pytest.raises(DiskFull, match=f"no room to open .*: {os.strerror(number)}"):
            call()
    files.before_step = None
    storage.save_hard_state(HardState(3, "n2"))
    take_snapshot(storage, meta(2))
    assert open_storage(files.crash(KeepNothing())).recovered.hard_state == HardState(3, "n2")


@pytest.mark.plain_files
def test_the_old_segment_grows_if_there_is_no_room_for_a_new_one():
    files = MemoryFiles()
    storage = open_storage(files, segment_bytes=400)
    append_synced(storage, entries(1, 3))
    storage.append([entry(4, text="x" * 100)])
    files.capacity = _used(files)
    storage.sync()
    assert len(log_files(files)) == 1
    files.capacity = None
    append_synced(storage, [entry(5)])
    assert len(log_files(files)) == 2
    assert open_storage(files.crash(KeepNothing())).recovered.entries == (
        *entries(1, 3),
        entry(4, text="x" * 100),
        entry(5),
    )


@pytest.mark.parametrize(
    "write",
    [
        lambda storage: append_synced(storage, [entry(4, text="x" * 10_000)]),
        lambda storage: storage.save_hard_state(HardState(3, "n2")),
        lambda storage: receive(storage, meta(50), snapshot_bytes(meta(50))),
    ],
    ids=["an entry", "a vote", "a received snapshot"],
)
def test_obsolete_files_make_room_on_a_full_disk(write):
    """Usually, syncs remove them. But a node that has no room to write, or only receives snapshots, does not sync."""
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 3))
    take_snapshot(storage, meta(2), PAYLOADS)
    take_snapshot(storage, meta(3))
    files.capacity = _used(files)
    write(storage)


@pytest.mark.plain_files
def test_a_received_snapshot_without_room_is_dropped_and_can_be_sent_again():
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 3))
    data = snapshot_bytes(meta(20))
    files.capacity = _used(files) + len(data) - 1
    with pytest.raises(DiskFull):
        receive(storage, meta(20), data, chunk_bytes=50)
    assert files.list("snapshots") == []
    files.capacity = _used(files) + len(data) + 20
    incoming = receive(storage, meta(20), data)
    with pytest.raises(DiskFull):
        storage.install_snapshot(incoming)
    assert storage.snapshot is None
    assert oldest_index(storage) == 1
    files.capacity = None
    assert storage.install_snapshot(incoming)
    assert oldest_index(storage) == 21


@pytest.mark.plain_files
def test_a_folder_that_could_not_be_created_without_room_is_still_new():
    for capacity in range(0, 600, 20):
        files = MemoryFiles()
        files.capacity = capacity
        try:
            open_storage(files).close()
        except DiskFull:
            files.capacity = None
            assert open_storage(files).is_new
        else:
            return
    pytest.fail("there was never enough room")


@pytest.mark.parametrize("operation", ["make_dir", "lock", "create", "sync", "rename"])
def test_a_full_disk_is_reported_whichever_operation_fails(operation):
    """Some file systems report it only at a sync."""
    files = MemoryFiles()

    def before_step(step, path):
        if step == operation:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)

    files.before_step = before_step
    with pytest.raises(DiskFull, match=r"^no room to write memory:/"):
        open_storage(files)
    files.before_step = None
    assert open_storage(files).is_new


def hold(files: MemoryFiles, *held: str) -> None:
    """Make it impossible to remove or truncate files whose path has one of these parts, as on Windows while another program reads them."""

    def before_step(operation, path):
        if operation in {"remove", "open_append", "truncate"} and any(part in path for part in held):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), path)

    files.before_step = before_step


def test_an_old_file_that_cannot_be_removed_does_not_stop_the_node(monkeypatch):
    """The first segment and the first snapshot cannot be removed for a while."""
    monkeypatch.setattr(garbage, "RETRY_STEPS", 3)
    files = MemoryFiles()
    storage = open_in_cluster(files)
    hold(files, log_files(files)[0], f"{10:020d}")
    for last in range(10, 60, 10):
        append_synced(storage, entries(last - 9, last))
        take_snapshot(storage, meta(last))
        storage.compact(last)
    append_synced(storage, entries(51, 60))
    assert len(files.list("snapshots")) == 2, "the first and the newest"
    held = log_files(files)
    assert len(held) > 5, "segments are removed in order"
    clean = files.clone()
    assert open_storage(clean).recovered.entries[-1] == entry(60)
    files.before_step = None
    append_synced(storage, entries(61, 80))
    assert len(files.list("snapshots")) == 1
    assert held[0] not in log_files(files)


def test_storage_opens_although_old_files_cannot_be_removed():
    """Unfinished files, older snapshots and superseded segments. The next start removes them."""
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 20))
    take_snapshot(storage, meta(10))
    hold(files, *log_files(files), f"{10:020d}")
    storage.install_snapshot(receive(storage, meta(50), snapshot_bytes(meta(50))))
    files = files.kill()
    removable = ["hard_state.tmp", "log/0000000000000099.log.tmp", "snapshots/3.tmp", *log_files(files)[:-1]]
    for path in removable[:3]:
        files.put(path, b"")
    hold(files, *removable, f"{10:020d}")
    storage = open_storage(files)
    assert (storage.snapshot, oldest_index(storage)) == (meta(50), 51)
    assert len(files.list("snapshots")) == 3
    files = files.kill()
    storage = open_storage(files)
    append_synced(storage, entries(51, 80))
    assert len(files.list("snapshots")) == 1
    assert not any(files.exists(path) for path in removable)


def test_a_read_error_is_reported_and_releases_the_lock():
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 3))
    take_snapshot(storage, meta(2))

    def before_step(operation, path):
        if operation in {"read", "open_read"}:
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    source = storage.open_snapshot()
    files.before_step = before_step
    with pytest.raises(StorageFailed, match=os.strerror(errno.EIO)):
        source.read(0, 10)
    files.before_step = None
    with pytest.raises(StorageFailed):
        list(source.records())
    files = files.kill()
    files.before_step = before_step
    with pytest.raises(StorageFailed, match=os.strerror(errno.EIO)):
        open_storage(files)
    files.before_step = None
    assert open_storage(files).snapshot == meta(2), "the lock was released"


def test_the_log_can_be_closed_although_its_end_mark_cannot_be_synced():
    files = MemoryFiles()
    storage = open_storage(files)
    append_synced(storage, entries(1, 3))
    files.fail_sync()
    storage.close()
    assert open_storage(files).recovered.entries == tuple(entries(1, 3))


def test_a_partial_write_that_cannot_be_truncated_stops_the_node():
    files = MemoryFiles()
    storage = open_storage(files)
    append_synced(storage, entries(1, 3))

    def before_step(operation, path):
        if operation == "truncate":
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    files.before_step = before_step
    files.capacity = _used(files) + 10
    with pytest.raises(StorageFailed):
        storage.append([entry(4)])
    with pytest.raises(StorageError):
        storage.append([entry(4)])
    files.before_step = None
    files = files.kill()
    files.capacity = None
    assert open_storage(files).recovered.entries == tuple(entries(1, 3))


@pytest.mark.parametrize(("fault", "message"), [("is_read_only", "cannot rename"), ("is_blocked", "cannot open")])
def test_a_snapshot_that_may_not_be_renamed_changes_nothing(fault, message):
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 6))
    take_snapshot(storage, meta(2))
    writer = storage.create_snapshot(meta(4))
    setattr(files, fault, True)
    with pytest.raises(FolderUnreachable, match=message):
        writer.commit()
    setattr(files, fault, False)
    writer.abort()
    assert storage.snapshot == meta(2)
    assert len(files.list("snapshots")) == 1
    take_snapshot(storage, meta(4))
    assert open_storage(files.clone()).recovered.snapshot == meta(4)


@pytest.mark.parametrize("index", [4, 30], ids=["the log stays", "the log is replaced"])
def test_a_received_snapshot_that_may_not_be_renamed_is_installed_later(index):
    def refuse_renames(operation, path):
        if operation == "rename":
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), path)

    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 6))
    incoming = receive(storage, meta(index), snapshot_bytes(meta(index)))
    files.before_step = refuse_renames
    with pytest.raises(FolderUnreachable):
        storage.install_snapshot(incoming)
    assert open_storage(files.clone()).recovered.entries == tuple(entries(1, 6))
    files.before_step = None
    assert storage.install_snapshot(incoming)
    assert open_storage(files.clone()).recovered.snapshot == meta(index)


def test_a_copy_of_the_folder_is_noticed_before_the_first_write_after_a_clean_stop():
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, entries(1, 6))
    storage.close()
    storage = open_storage(files)
    assert storage.detect_lost_file() == ""
    files.replace_all(files.clone())
    assert storage.detect_lost_file().endswith(".log")
