"""The audit log's files stay whole and within their limit, and say what they lack."""

import errno
from random import Random

import pytest

from minicloud.audit import log as log_module
from minicloud.audit.log import STALL_S, AuditLog, Position, line_of
from tests.support.audit_files import lines_in
from tests.support.memory_files import MachineStopped, MemoryFiles

LIMIT = 8000
NOON = 1_700_000_000.0


def open_log(files, max_bytes=LIMIT, disk_bytes=0, now=lambda: 0.0):
    return AuditLog(files, max_bytes, disk_bytes, now, lambda: NOON)


def add(log, revisions):
    for revision in revisions:
        line = line_of({"revision": revision, "action": "put", "key": "k" * 50})
        log.add_changes(line, revision, Position("c", revision, 1, revision))


def write(log, revisions):
    add(log, revisions)
    log.write_queued()


def revisions_in(files):
    return [line["revision"] for line in lines_in(files)]


def size_of(files, stem="changes"):
    return sum(files.size(name) for name in files.list("") if name.startswith(stem))


def refuse(files, operations, error=errno.EACCES):
    def before_step(operation, path):
        if operation in operations and path.endswith(".jsonl"):
            raise OSError(error, "refused")

    files.before_step = before_step


@pytest.mark.parametrize("batch", [1, 7, 300])
def test_the_newest_lines_are_kept_within_the_limit(batch):
    files = MemoryFiles()
    log = open_log(files)
    for first in range(1, 301, batch):
        write(log, range(first, min(301, first + batch)))
        assert size_of(files) <= LIMIT
    kept = revisions_in(files)
    assert kept == list(range(kept[0], 301))
    assert size_of(files) > LIMIT * 0.7


def test_the_default_limit_is_an_eighth_of_the_disk():
    files = MemoryFiles()
    write(open_log(files, max_bytes=None, disk_bytes=8 * LIMIT), range(1, 301))
    assert LIMIT * 0.7 < size_of(files) <= LIMIT


def test_a_flood_of_reads_pushes_out_no_change():
    files = MemoryFiles()
    log = open_log(files)
    add(log, [1])
    for number in range(500):
        assert log.add_access({"key": f"k{number}"})
    log.write_queued()
    assert revisions_in(files) == [1]
    assert size_of(files, "access") <= LIMIT
    assert lines_in(files, "access")[-1] == {"time": "2023-11-14T22:13:20.000Z", "key": "k499"}


def hold_open(files):
    rename = files.rename

    def rename_unless_held(old, new, **options):
        if old == "changes.jsonl":
            raise PermissionError(errno.EACCES, "in use")
        rename(old, new, **options)

    files.rename = rename_unless_held


def test_a_rotation_that_keeps_failing_pushes_out_no_line():
    files = MemoryFiles()
    log = open_log(files)
    write(log, range(1, 30))
    hold_open(files)
    refuse(files, ("truncate",))
    for revision in range(30, 60):
        write(log, [revision])
    assert log.problem
    files.before_step = None
    log.write_queued()
    assert revisions_in(files) == list(range(1, 60))


def test_files_that_a_shipper_holds_open_on_windows_are_rotated():
    files = MemoryFiles()
    log = open_log(files)
    hold_open(files)
    refuse(files, ("remove",))
    write(log, range(1, 301))
    kept = revisions_in(files)
    assert (log.problem, kept) == ("", list(range(kept[0], 301)))
    assert LIMIT * 0.7 < size_of(files) <= LIMIT


@pytest.mark.parametrize("operation", ["open_append", "write", "sync"])
def test_lines_wait_while_the_file_cannot_be_written(operation):
    files = MemoryFiles()
    log = open_log(files)
    write(log, [1])
    refuse(files, (operation,), errno.EIO)
    write(log, [2])
    write(log, [3])
    assert (log.problem, log.synced_position.revision) == ("changes.jsonl: refused", 1)
    files.before_step = None
    log.write_queued()
    assert (log.problem, log.synced_position.revision, revisions_in(files)) == ("", 3, [1, 2, 3])


def test_a_folder_that_cannot_be_written_is_reported_before_the_first_line():
    files = MemoryFiles()
    files.is_blocked = True
    log = open_log(files)
    log.write_queued()
    assert log.problem == "changes.jsonl: Permission denied"
    files.is_blocked = False
    log.write_queued()
    assert log.problem == ""


def test_a_gap_stands_for_the_lines_that_found_the_queue_full(monkeypatch):
    monkeypatch.setattr(log_module, "MAX_QUEUED_BYTES", 1)
    files = MemoryFiles()
    log = open_log(files)
    add(log, range(1, 6))
    assert [log.add_access({"key": key}) for key in "ab"] == [True, False]
    log.write_queued()
    write(log, [6])
    first, gap, last = lines_in(files)
    assert (first["revision"], gap["action"], gap["from"], gap["to"], last["revision"]) == (1, "gap", 2, 5, 6)
    time = "2023-11-14T22:13:20.000Z"
    assert lines_in(files, "access")[1] == {"time": time, "by": "(node)", "action": "gap", "from": time, "to": time}


def test_the_log_leaves_room_on_its_disk():
    files = MemoryFiles()
    files.capacity = 4000
    log = open_log(files, disk_bytes=files.capacity)
    for revision in range(1, 100):
        write(log, [revision])
    assert "No space" in log.problem
    assert files.free_bytes() >= 4000 / 16 - 10


def test_a_disk_that_hangs_is_reported():
    files = MemoryFiles()
    times = [0.0]
    log = open_log(files, now=lambda: times[-1])
    seen = []

    def hang(_operation, _path):
        times.append(times[-1] + STALL_S + 1)
        seen.append(log.problem)

    files.before_step = hang
    write(log, [1])
    assert (seen[0], log.problem) == ("the disk does not respond", "")


def test_two_nodes_cannot_share_a_folder():
    files = MemoryFiles()
    first, second = open_log(files), open_log(files)
    write(first, [1])
    write(second, [2])
    assert "must be a folder of its own" in second.problem
    assert revisions_in(files) == [1]


def test_a_start_removes_only_the_damaged_lines():
    files = MemoryFiles()
    files.put("changes.jsonl", b'{"revision":1}\n\0\0\0":2}\n{"revision":3}\n{"revi')
    write(open_log(files), [4])
    assert revisions_in(files) == [1, 3, 4]


@pytest.mark.parametrize("steps", range(0, 90, 3))
def test_after_a_power_loss_the_lines_up_to_the_position_are_there(steps):
    files = MemoryFiles()
    log = open_log(files)
    write(log, range(1, 9))
    left = iter(range(steps))

    def lose_power(operation, _path):
        if next(left, None) is None:
            raise MachineStopped(operation)

    files.before_step = lose_power
    with pytest.raises(MachineStopped):
        for first in range(9, 70, 4):
            write(log, range(first, first + 4))
    files = files.crash(Random(steps))
    log = open_log(files)
    log.write_queued()
    assert log.synced_position.revision >= 8
    assert set(revisions_in(files)) >= set(range(1, log.synced_position.revision + 1))
