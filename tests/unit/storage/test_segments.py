"""Reading segments that the tests build byte by byte: what is torn, what is damaged, and where."""

from __future__ import annotations

import pytest

from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.errors import Damaged
from minicloud.storage.frames import HEADER_BYTES, frame, magic
from minicloud.storage.wal.log_reader import read_log
from minicloud.storage.wal.segment import (
    LOG_FOLDER,
    Segment,
    SegmentChecker,
    SegmentContent,
    SegmentHeader,
    encode_records,
    new_segment,
    read_header,
    read_newest_segment,
    segment_path,
)
from minicloud.wire.entries import encode_entries
from tests.support.memory_files import MemoryFiles
from tests.support.storage import entries, meta

SECTOR_BYTES = 512
RECORD_OVERHEAD_BYTES = HEADER_BYTES + 4
EMPTY, START = new_segment(1, SegmentHeader(1))
"""A segment without records, and where its first record would begin."""


def folder(segments: dict[int, bytes]) -> MemoryFiles:
    files = MemoryFiles()
    files.make_dir(LOG_FOLDER)
    for number, data in segments.items():
        files.put(segment_path(number), bytes(data))
    return files


def with_record(data: bytes, payload: bytes, proven: int = 0) -> bytes:
    """Append a record to the first segment."""
    return data + encode_records(1, len(data), proven, [payload])


def read_newest(data: bytes) -> SegmentContent:
    files = folder({1: data})
    return read_newest_segment(files, 1, *read_header(files, 1))


def segment(number: int, first_index: int, last_index: int, previous: bytes = b"") -> bytes:
    """Return a segment with a record for each entry."""
    data, start = new_segment(number, SegmentHeader(first_index, previous_bytes=len(previous)))
    payloads = [encode_entries([entry]) for entry in entries(first_index, last_index)]
    return data + encode_records(number, start, 0, payloads)


def damage_of(read, *arguments) -> tuple[str, int, str]:
    """Return the name of the damaged file, the offset and the reason."""
    with pytest.raises(Damaged) as caught:
        read(*arguments)
    return caught.value.file[-len(segment_path(1)) :], caught.value.offset, caught.value.reason


# Cuts


@pytest.mark.parametrize("kept_records", [0, 1])
@pytest.mark.parametrize("zeros", [0, 100])
def test_a_newest_segment_that_is_cut_between_its_carried_records_is_damaged(kept_records, zeros):
    """They were synced with the header, so they may be acknowledged. No record is broken, so only the header shows the loss."""
    data, start = new_segment(1, SegmentHeader(1), [b"one", b"two"])
    assert [bytes(payload) for payload in read_newest(data).payloads] == [b"one", b"two"]
    end = start + kept_records * (RECORD_OVERHEAD_BYTES + 3)
    assert damage_of(read_newest, data[:end] + bytes(zeros)) == (segment_path(1), end, "it is cut short")


def test_a_cut_within_a_carried_record_is_not_a_torn_write():
    data, start = new_segment(1, SegmentHeader(1), [b"one"])
    assert damage_of(read_newest, data[:-1]) == (segment_path(1), start, "a record is cut short")


def test_an_older_segment_that_is_cut_between_two_records_is_damaged():
    whole, cut = segment(1, 1, 3), segment(1, 1, 2)
    files = folder({1: cut, 2: segment(2, 4, 4, whole)})
    assert damage_of(read_log, files, None, NO_KEYS) == (segment_path(1), len(cut), "it is cut short")


# Torn or damaged


@pytest.mark.parametrize("hole_bytes", [600, 601])
@pytest.mark.parametrize("payload", [b"x", b"x" * 300], ids=["short", "long"])
def test_a_record_right_after_a_hole_proves_that_the_hole_was_synced(hole_bytes, payload):
    data = EMPTY + bytes(hole_bytes)
    assert read_newest(with_record(data, payload, proven=START)).torn
    assert damage_of(read_newest, with_record(data, payload, proven=len(data)))[1] == START


def test_a_mark_proves_that_the_last_record_was_synced():
    data = with_record(EMPTY, b"entries")
    closed = with_record(data, b"", proven=len(data))
    assert read_newest(data.replace(b"entries", b"damaged")).torn
    assert damage_of(read_newest, closed.replace(b"entries", b"damaged"))[1] == START


@pytest.mark.parametrize(("length", "leading_zeros"), [(100, 3), (255, 3), (256, 2), (65_535, 2), (65_536, 1)])
@pytest.mark.parametrize("bytes_in_sector", [1, 2, 3, 4])
def test_the_zeros_that_begin_a_length_are_told_from_an_unwritten_sector(length, leading_zeros, bytes_in_sector):
    """The record begins at the very end of a sector, and another record of the same sync follows it."""
    offset = SECTOR_BYTES - bytes_in_sector
    data = with_record(EMPTY, b"x" * (offset - START - RECORD_OVERHEAD_BYTES))
    data = with_record(with_record(data, b"y" * (length - 4)), b"later")
    assert damage_of(read_newest, data.replace(b"y" * 20, b"z" * 20, 1))[1] == offset
    unwritten = read_newest(data[:offset] + bytes(bytes_in_sector) + data[SECTOR_BYTES:])
    assert unwritten.end == (offset if bytes_in_sector > leading_zeros else len(data))


def test_a_record_without_a_proven_offset_is_invalid():
    assert read_newest(EMPTY + frame(1, START, b"abc")).torn == "a record is too short"


def test_a_damaged_header_is_reported_at_its_offset():
    found = damage_of(read_newest, EMPTY.replace(b"next_index", b"next_indey"))
    assert found == (segment_path(1), len(magic("log")), "a record's checksum does not match")


# Gaps


def test_a_single_entry_that_is_missing_between_two_segments_is_damage():
    first = segment(1, 1, 2)
    found = damage_of(read_log, folder({1: first, 2: segment(2, 4, 3, first)}), None, NO_KEYS)
    assert found == (segment_path(2), 0, "entries are missing: it begins at entry 4 instead of 3")


def test_a_missing_segment_is_named():
    first = segment(1, 1, 2)
    found = damage_of(read_log, folder({1: first, 3: segment(3, 5, 6)}), None, NO_KEYS)
    assert found == (segment_path(2), 0, "it is missing")


def test_a_single_entry_that_is_missing_after_the_snapshot_is_damage():
    files = folder({2: segment(2, 5, 6)})
    assert read_log(files, meta(4), NO_KEYS).entries == entries(5, 6)
    found = damage_of(read_log, files, meta(3), NO_KEYS)
    assert found == (segment_path(2), 0, "entries are missing: the log begins at entry 5 instead of 4")


def test_a_log_continues_a_snapshot_that_ends_right_before_it_or_at_any_of_its_entries():
    """Otherwise, the start would discard the entries after the snapshot."""
    content = read_log(folder({2: segment(2, 5, 6)}), meta(4), NO_KEYS)
    assert [index for index in range(9) if content.continues(meta(index))] == [4, 5, 6]


@pytest.mark.parametrize("snapshot", [meta(7), meta(6, term=2)], ids=["ends before it", "has another term"])
def test_a_break_is_damage_unless_the_later_segments_continue_the_snapshot(snapshot):
    files = folder({1: segment(1, 1, 2), 3: segment(3, 5, 6)})
    assert read_log(files, meta(6), NO_KEYS).leftover_paths == [segment_path(1)]
    with pytest.raises(Damaged):
        read_log(files, snapshot, NO_KEYS)


# Checking a segment in pieces


def check_in_pieces(data: bytes, size: int, piece_bytes: int) -> None:
    checker = SegmentChecker(Segment(1, size, first_index=1))
    for offset in range(0, len(data), piece_bytes):
        checker.feed(data[offset : offset + piece_bytes])
    checker.finish()


@pytest.mark.parametrize("piece_bytes", [20, 200, 10_000])
def test_the_checker_finds_the_same_in_pieces_of_any_size(piece_bytes):
    data, last = segment(1, 1, 9), len(segment(1, 1, 8))
    check_in_pieces(data, len(data), piece_bytes)
    for damaged, reason in ((data[:-1], "it is cut short"), (data[:-1] + b"?", "a record's checksum does not match")):
        assert damage_of(check_in_pieces, damaged, len(data), piece_bytes) == (segment_path(1), last, reason)
