"""The audit log's files stay whole and within their limit, and say what they lack."""

import errno
import json
from random import Random

import pytest

from minicloud.audit import log as log_module
from minicloud.audit.format import checksum, piece_number
from minicloud.audit.log import STALL_S, AuditLog, Position
from minicloud.audit.rotation import line_of
from tests.support.audit_files import lines_in, names_in
from tests.support.memory_files import MachineStopped, MemoryFiles

LIMIT = 8000
NOON = 1_700_000_000.0
DAY_S = 86400


def open_log(files, max_bytes=LIMIT, disk_bytes=0, now=lambda: 0.0, wall_s=lambda: NOON):
    return AuditLog(files, "n1", max_bytes, disk_bytes, now, wall_s)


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
    assert (log.problem, revisions_in(files)) == ("", list(range(1, 301))), "no piece is emptied"
    files.before_step = None
    write(log, range(301, 321))
    kept = revisions_in(files)
    assert kept == list(range(kept[0], 321))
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
    assert "must be a directory of its own" in second.problem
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
    write(log, [70])
    check_starts(files)


# Days and starts


class Calendar:
    """A wall clock that a test sets to another day."""

    day = 0

    def __call__(self):
        return NOON + self.day * DAY_S


def revisions_by_file(files):
    found = lines_in(files, with_starts=True)
    counts = [len(files.content(name).splitlines()) for name in names_in(files)]
    by_file = [[found.pop(0) for _ in range(count)] for count in counts]
    return [[line["revision"] for line in lines if line.get("action") != "start"] for lines in by_file]


def check_starts(files):
    before = b""
    for name in names_in(files):
        texts = files.content(name).splitlines()
        assert not texts or b'"start"' in texts[0]
        for text in texts:
            if (line := json.loads(text))["action"] == "start":
                assert line["previous"] == (checksum(before) if before else None)
                assert line["revision"] == (json.loads(before)["revision"] if before else 0)
            before = text


def test_a_new_day_rotates_both_files_without_a_request_and_an_idle_day_adds_none():
    files, calendar = MemoryFiles(), Calendar()
    log = open_log(files, wall_s=calendar)
    log.add_access({"key": "k"})
    write(log, [1])
    for calendar.day in (1, 2):
        log.write_queued()
        assert revisions_by_file(files) == [[1], []]
        assert [bool(files.size(name)) for name in names_in(files, "access")] == [True, False]
    write(log, [2])
    write(log, [3])
    assert revisions_by_file(files) == [[1], [2, 3]]
    check_starts(files)


@pytest.mark.parametrize(("day", "expected"), [(0, [[1, 2]]), (1, [[1], [2]]), (-1, [[1], [2]])])
def test_a_restart_rotates_only_on_another_day(day, expected):
    files = MemoryFiles()
    write(open_log(files), [1])
    files = files.kill()
    log = open_log(files, wall_s=lambda: NOON + day * DAY_S)
    log.write_queued()
    assert len(names_in(files)) == len(expected)
    write(log, [2])
    assert revisions_by_file(files) == expected
    assert [line["action"] for line in lines_in(files, with_starts=True)] == ["start", "put"] * 2
    check_starts(files)


def test_the_day_of_a_file_is_not_that_of_its_changes():
    """A node that catches up writes lines with the times of earlier days."""
    files = MemoryFiles()
    log = open_log(files)
    log.add_changes(line_of({"revision": 1, "time": "2020-01-01T00:00:00.000Z"}), 1, Position("c", 1, 1, 1))
    log.write_queued()
    open_log(files := files.kill()).write_queued()
    assert names_in(files) == ["changes.jsonl"]


@pytest.mark.parametrize(("date", "expected"), [("2023-11-14", [[1], [2, 3, 4]]), ("2023-11-13", [[1], [2, 3], [4]])])
def test_the_files_of_0_22_are_continued(date, expected):
    files = MemoryFiles()
    last = line_of({"revision": 3, "time": f"{date}T01:00:00.000Z"})
    files.put("changes-20231114221320.jsonl", b'{"revision":1}\n')
    files.put("changes.jsonl", b'{"revision":2,"time":null}\n' + last)
    write(open_log(files), [4])
    assert revisions_by_file(files) == expected
    start = lines_in(files, with_starts=True)[-2]
    assert (start["previous"], start["revision"]) == (checksum(last), 3)


def test_the_pieces_keep_their_order_if_the_clock_goes_back():
    files, calendar = MemoryFiles(), Calendar()
    log = open_log(files, wall_s=calendar)
    for revision, calendar.day in enumerate((0, 400, 1, 2, -5), 1):
        write(log, [revision])
    assert revisions_by_file(files) == [[1], [2], [3], [4], [5]]


def test_a_node_with_a_new_folder_reuses_no_name_of_a_piece():
    folders = MemoryFiles(), MemoryFiles()
    for files in folders:
        write(open_log(files), range(1, 30))
    first, second = (names_in(files)[:-1] for files in folders)
    assert [piece_number(name, "changes") for name in first] == [piece_number(name, "changes") for name in second]
    assert first and not set(first) & set(second)


def test_a_start_names_the_node_and_for_changes_the_cluster():
    files = MemoryFiles()
    log = open_log(files)
    log.write_queued()
    assert size_of(files) == 0
    write(log, [1])
    start = {"time": "2023-11-14T22:13:20.000Z", "by": "(node)", "action": "start", "node": "n1", "previous": None}
    assert lines_in(files, "access", with_starts=True)[0] == start
    assert lines_in(files, with_starts=True)[0] == start | {"cluster": "c", "revision": 0}
    log.add_changes(line_of({"revision": 1, "action": "put"}), 1, Position("another", 1, 1, 1))
    log.write_queued()
    assert [line.get("cluster") for line in lines_in(files, with_starts=True)] == ["c", None, "another", None]


def test_each_piece_of_a_long_batch_has_its_start():
    files = MemoryFiles()
    write(open_log(files), range(1, 50))
    assert len(names_in(files)) > 3
    check_starts(files)


@pytest.mark.parametrize("end", ["none", "stop", "crash", "crash after a rotation"])
def test_a_start_names_the_line_before_it_although_a_shipper_has_taken_that(end):
    """Otherwise, a reader could not tell that the taken file is missing in its archive."""
    files, calendar = MemoryFiles(), Calendar()
    earlier = open_log(files, wall_s=calendar)
    write(earlier, [6])
    earlier.close()
    log = open_log(files, wall_s=calendar)
    write(log, [7])
    last = files.content("changes.jsonl").splitlines()[-1]
    if end == "stop":
        log.close()
    elif end == "crash after a rotation":
        calendar.day = 1
        log.write_queued()
    for name in names_in(files):
        files.remove(name)
    if end != "none":
        log = open_log(files := files.kill(), wall_s=calendar)
    write(log, [8])
    start, _ = lines_in(files, with_starts=True)
    assert (start["previous"], start["revision"]) == (checksum(last), 7)


@pytest.mark.parametrize("content", [b"", b"\xff\0", b"[]", b'{"revision":"x"}'])
def test_a_damaged_note_of_the_last_line_gives_way_to_the_newest_piece(content):
    files = MemoryFiles()
    write(open_log(files), [1])
    open_log(files := files.kill(), wall_s=lambda: NOON + DAY_S).write_queued()
    files.put("last-changes", content)
    write(open_log(files := files.kill(), wall_s=lambda: NOON + DAY_S), [2])
    check_starts(files)


@pytest.mark.parametrize("last_step", ["rename", "create", "sync_dir", "write"])
def test_a_power_cut_during_a_rotation_loses_no_synced_line(last_step):
    """The power goes right after the first such step from the rename on."""
    for seed in range(12):
        files = MemoryFiles()
        log = open_log(files)
        write(log, [1, 2])
        log.close()
        steps = []

        def lose_power(operation, path, files=files, steps=steps):
            if last_step in steps:
                files.stop()
            elif steps or (operation == "rename" and path.endswith(".jsonl")):
                steps.append(operation)

        files.before_step = lose_power
        with pytest.raises(MachineStopped):
            write(open_log(files, wall_s=lambda: NOON + DAY_S), [3])
        files = files.crash(Random(seed))
        open_log(files).write_queued()
        assert revisions_in(files)[:2] == [1, 2]


def test_each_process_and_each_new_data_folder_writes_a_start_at_once():
    files, fields = MemoryFiles(), {"folder": "f1"}
    for _ in range(2):
        log = AuditLog(files, "n1", LIMIT, 0, lambda: 0.0, lambda: NOON, lambda: fields)
        for _ in range(3):
            log.write_queued()
        log.close()
    fields["folder"] = "f2"
    write(log, [1])
    assert [line["folder"] for line in lines_in(files, "access", with_starts=True)] == ["f1", "f1", "f2"]
    assert lines_in(files, with_starts=True)[0]["folder"] == "f2"


def test_the_starts_of_a_crash_loop_stay_within_the_limit():
    files = MemoryFiles()
    for _ in range(30):
        log = open_log(files, max_bytes=2000)
        log.write_queued()
        log.close()
    assert 0 < size_of(files, "access") <= 2000


@pytest.mark.parametrize("earlier", [[], [1]], ids=["new file", "new process"])
@pytest.mark.parametrize("syncs", [0, 1])
def test_a_power_cut_leaves_no_line_without_its_start(earlier, syncs):
    """A power cut can lose the first sector of a write, and keep a later one."""
    for seed in range(20):
        files = MemoryFiles()
        first = open_log(files, max_bytes=None)
        write(first, earlier)
        first.close()
        log = open_log(files, max_bytes=None)
        log.write_queued()
        allowed = iter(range(syncs))

        def lose_power(operation, path, files=files, allowed=allowed):
            if (operation, path) == ("sync", "changes.jsonl") and next(allowed, None) is None:
                files.stop()
                raise MachineStopped(operation)

        files.before_step = lose_power
        with pytest.raises(MachineStopped):
            write(log, range(2, 100))
        files = files.crash(Random(seed))
        open_log(files, max_bytes=None).write_queued()
        later = lines_in(files, with_starts=True)[2 * len(earlier) :]
        assert not later or later[0]["action"] == "start"
