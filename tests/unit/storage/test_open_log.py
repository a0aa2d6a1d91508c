"""The log of a running node: its terms, new segments, and segments that somebody else has changed."""

from __future__ import annotations

import pytest

from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.frames import magic
from minicloud.storage.fs.garbage import Garbage
from minicloud.storage.wal.log import Log, make_empty_log
from minicloud.storage.wal.log_reader import read_log
from minicloud.storage.wal.segment import LOG_FOLDER, LOG_VERSION, segment_path
from minicloud.wire.entries import encode_entries
from tests.support.memory_files import MemoryFiles
from tests.support.storage import entries, entry, meta


@pytest.fixture
def disk():
    files = MemoryFiles()
    files.make_dir(LOG_FOLDER)
    make_empty_log(files)
    return files


def open_log(files) -> Log:
    content = read_log(files, None, NO_KEYS)
    log = Log(files, Garbage(files, in_slices=False), 10_000, content, NO_KEYS)
    log.resume(content)
    return log


def append(log: Log, new) -> None:
    log.append(new, encode_entries(new))
    log.sync()


def held(log: Log) -> list[tuple[int, int]]:
    """Return the index and the term of each entry."""
    return [(index, term) for index in range(9) for term in range(9) if log.holds(index, term)]


def test_each_entry_of_a_record_keeps_its_own_term(disk):
    """The terms decide whether a received snapshot replaces the log."""
    log = open_log(disk)
    append(log, [entry(1, term=1), entry(2, term=2), entry(3, term=3)])
    assert held(log) == [(1, 1), (2, 2), (3, 3)]


def test_a_record_replaces_the_entries_of_several_terms(disk):
    log = open_log(disk)
    append(log, [entry(index, term=index) for index in range(1, 6)])
    append(log, [entry(index, term=6) for index in range(2, 5)])
    assert held(log) == [(1, 1), (2, 6), (3, 6), (4, 6)]


def test_a_log_that_a_snapshot_has_replaced_forgets_its_terms(disk):
    log = open_log(disk)
    append(log, [entry(index, term=index) for index in range(1, 6)])
    log.restart(log.prepare_restart(next_index=3))
    append(log, [entry(3, term=6)])
    assert held(log) == [(3, 6)]


@pytest.mark.parametrize(("snapshot_term", "continues"), [(1, False), (2, True), (3, False)])
def test_a_log_continues_only_a_snapshot_whose_last_entry_has_the_same_term(disk, snapshot_term, continues):
    """Paper, figure 8: an entry that is never committed may have a later term than the one that is."""
    append(open_log(disk), [entry(index, term=2) for index in range(1, 4)])
    assert read_log(disk, None, NO_KEYS).continues(meta(2, snapshot_term)) == continues


@pytest.mark.parametrize("restarts", [False, True])
def test_a_new_segment_is_begun_only_if_the_newest_has_entries(disk, restarts):
    log = open_log(disk)
    append(log, entries(1, 2))
    if restarts:
        log.close()
        log = open_log(disk)
    for _ in range(2):
        log.begin_segment()
        assert [segment.first_index for segment in log.segments] == [1, 3]
    assert read_log(disk, None, NO_KEYS).entries == entries(1, 2)


@pytest.mark.parametrize("number", [1, 2, 3])
@pytest.mark.parametrize("change", ["removed", "cut short"])
def test_a_segment_that_somebody_has_removed_or_cut_is_named(disk, number, change):
    log = open_log(disk)
    for index in (1, 2):
        append(log, [entry(index)])
        log.begin_segment()
    assert log.lost_segment() == ""
    segment = log.segments[number - 1]
    if change == "removed":
        disk.lose(segment.path)
    else:
        disk.put(segment.path, disk.content(segment.path)[: segment.size - 1])
    assert log.lost_segment() == segment.path


def test_a_segment_of_the_first_version_gets_no_new_records(disk):
    """They would not have the format that its first line names."""
    old = disk.content(segment_path(1)).replace(magic("log", LOG_VERSION), magic("log", 1))
    disk.put(segment_path(1), old)
    append(open_log(disk), entries(1, 2))
    assert disk.content(segment_path(1)) == old
    assert read_log(disk, None, NO_KEYS).entries == entries(1, 2)


def test_the_log_waits_for_a_new_segment_that_another_program_has_open(disk, monkeypatch):
    """On Windows, a virus scanner opens new files. The segment is already part of the log, so giving up would stop the node."""
    open_append = disk.open_append

    def open_held_file(path, *, insist=False):
        if not insist:
            raise PermissionError(path)
        return open_append(path)

    log = open_log(disk)
    append(log, [entry(1)])
    monkeypatch.setattr(disk, "open_append", open_held_file)
    log.begin_segment()
    append(log, [entry(2)])
    assert read_log(disk, None, NO_KEYS).entries == entries(1, 2)


def test_a_log_that_is_replaced_at_the_start_continues_at_the_given_index(disk):
    append(open_log(disk), entries(1, 2))
    content = read_log(disk, None, NO_KEYS)
    log = Log(disk, Garbage(disk, in_slices=False), 10_000, content, NO_KEYS)
    log.replace_at_start(content, next_index=9)
    append(log, entries(9, 10))
    assert read_log(disk, meta(8), NO_KEYS).entries == entries(9, 10)
