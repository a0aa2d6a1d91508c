"""``<name>.record``: small facts that a node must remember across restarts, one in each file.

Each record stores the instance id of its folder, and is ignored if that id does not match. Such
records exist in a folder that minicloud 0.2 has rebuilt, because it left these files in place.

A record is a msgspec Struct. Unknown fields are ignored, so a later version may add fields.
"""

from __future__ import annotations

from typing import TypeVar

import msgspec
from msgspec import Raw, Struct

from minicloud.storage.errors import Damaged
from minicloud.storage.frames import only_payload, with_one_frame
from minicloud.storage.fs.atomic_files import replace_atomically
from minicloud.storage.fs.files import Files, read_all

RECORD_SUFFIX = ".record"
_KIND = "record"

Record = TypeVar("Record", bound=Struct)


class _OwnedRecord(Struct):
    instance_id: str
    content: Raw


def read_record(files: Files, name: str, instance_id: str, kind: type[Record]) -> Record | None:
    """Return a record; None if it is missing, or was written for another instance.

    Raises:
        Damaged: it differs from what was written.
        UnsupportedFormat: a later version wrote it.
    """
    path = name + RECORD_SUFFIX
    file = files.describe(path)
    try:
        data = read_all(files, path)
    except FileNotFoundError:
        return None
    payload = only_payload(data, _KIND, file)
    try:
        envelope = msgspec.json.decode(payload, type=_OwnedRecord)
        return msgspec.json.decode(envelope.content, type=kind) if envelope.instance_id == instance_id else None
    except msgspec.DecodeError:
        raise Damaged(file, 0, "it holds another kind of record") from None


def write_record(files: Files, name: str, instance_id: str, record: Struct, *, insist: bool = True) -> None:
    """Write a record to disk atomically. See ``replace_atomically``."""
    payload = msgspec.json.encode(_OwnedRecord(instance_id, Raw(msgspec.json.encode(record))))
    replace_atomically(files, name + RECORD_SUFFIX, with_one_frame(_KIND, payload), insist=insist)


def record_paths(files: Files) -> list[str]:
    """Return the files of all records."""
    return [name for name in files.list("") if name.endswith(RECORD_SUFFIX)]
