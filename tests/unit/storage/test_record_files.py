"""Small records in the data folder."""

from __future__ import annotations

import pytest
from msgspec import Struct

from minicloud.storage.errors import Damaged, UnsupportedFormat
from minicloud.storage.folder import replace_folder
from minicloud.storage.identity import Identity
from minicloud.storage.record_files import read_record, record_paths, write_record
from tests.support.memory_files import MemoryFiles


class Note(Struct):
    text: str


class LaterNote(Note):
    count: int


class Other(Struct):
    number: int


@pytest.fixture
def folder(files):
    files.make_dir("")
    write_record(files, "note", "one", LaterNote("Größe", 3))
    return files


def test_a_record_is_read_if_it_was_written(folder):
    assert read_record(folder, "note", "one", LaterNote) == LaterNote("Größe", 3)
    assert read_record(folder, "other", "one", LaterNote) is None


def test_fields_of_a_later_version_are_ignored(folder):
    assert read_record(folder, "note", "one", Note) == Note("Größe")


def test_a_record_of_another_instance_does_not_count(folder):
    assert read_record(folder, "note", "two", Note) is None


def test_another_kind_of_record_is_damage(folder):
    with pytest.raises(Damaged, match="another kind of record"):
        read_record(folder, "note", "one", Other)


def test_a_rebuilt_folder_has_no_records(folder):
    replace_folder(folder, Identity("n1", "two", "c"))
    assert record_paths(folder) == []


def test_every_flipped_byte_is_noticed():
    files = MemoryFiles()
    files.make_dir("")
    write_record(files, "note", "one", Note("text"))
    for offset in range(files.size("note.record")):
        files.flip("note.record", offset)
        with pytest.raises((Damaged, UnsupportedFormat)):
            read_record(files, "note", "one", Note)
        files.flip("note.record", offset)
