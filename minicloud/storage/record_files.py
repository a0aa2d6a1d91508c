"""``<name>.record``: small facts that a node must remember across restarts, one in each file.

Each record stores the instance id of its folder, and is ignored if that id does not match. Such
records exist in a folder that minicloud 0.2 has rebuilt, because it left these files in place.

A record is a msgspec Struct. Unknown fields are ignored, so a later version may add fields.
"""

from __future__ import annotations

from typing import TypeVar

import msgspec
from msgspec import Raw, Struct

from minicloud.storage.errors import DELETE_ADVICE, Damaged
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
    """Return None if the record is missing, or was written for another instance.

    Raises Damaged, or UnsupportedFormat if a later version wrote it.
    """
    envelope = _read_envelope(files, name)
    if envelope is None or envelope.instance_id != instance_id:
        return None
    return _decode(envelope.content, kind, files.describe(name + RECORD_SUFFIX))


def read_owner(files: Files, name: str) -> str:
    """Return the instance id in a record; "" if it is missing. Raises as :func:`read_record`."""
    envelope = _read_envelope(files, name)
    return "" if envelope is None else envelope.instance_id


def _read_envelope(files: Files, name: str) -> _OwnedRecord | None:
    path = name + RECORD_SUFFIX
    file = files.describe(path)
    try:
        data = read_all(files, path)
    except FileNotFoundError:
        return None
    return _decode(check_record(data, file), _OwnedRecord, file)


def check_record(data: bytes, file: str) -> bytes:
    """Return the payload from a file's content. Raises as :func:`read_record`."""
    try:
        return only_payload(data, _KIND, file)
    except Damaged as damage:
        raise damage.advising(DELETE_ADVICE) from None


def _decode(payload: bytes | Raw, kind: type[Record], file: str) -> Record:
    try:
        return msgspec.json.decode(payload, type=kind)
    except msgspec.DecodeError:
        raise Damaged(file, 0, "it holds another kind of record", DELETE_ADVICE) from None


def encode_record(instance_id: str, record: Struct) -> bytes:
    return with_one_frame(_KIND, msgspec.json.encode(_OwnedRecord(instance_id, Raw(msgspec.json.encode(record)))))


def write_record(files: Files, name: str, instance_id: str, record: Struct) -> None:
    """The write is atomic, see ``replace_atomically``."""
    replace_atomically(files, name + RECORD_SUFFIX, encode_record(instance_id, record))


def record_paths(files: Files) -> list[str]:
    return [name for name in files.list("") if name.endswith(RECORD_SUFFIX)]
