"""Changes of keys as server-sent events, and the ids with which clients resume."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import to_builtins

from minicloud.kv.commands import Change, Record
from minicloud.kv.history import Position
from minicloud.web.event_stream import encode_event
from minicloud.web.keys.items import item
from minicloud.web.node_interface import NodeInterface
from minicloud.web.services import Services
from minicloud.wire.limits import MAX_INT

ID_PATTERN = r"([0-9]{1,19})(?:\.([1-9][0-9]{0,8}))?"
_ID = re.compile(ID_PATTERN)


def event_id(position: Position) -> bytes:
    """Return the event id for a position.

    ``17`` means after all changes of revision 17. ``17.2`` means after its second change; more may follow.
    """
    return b"%d" % position.revision if position.ends_revision else b"%d.%d" % position


def position_of(text: str) -> Position | None:
    """Return the position that an id stands for, or None if the id is invalid."""
    match = _ID.fullmatch(text)
    if match is None or int(match[1]) > MAX_INT:
        return None
    return Position(int(match[1]), int(match[2])) if match[2] else Position(int(match[1]))


def encode_changes(site: Services, changes: Sequence[Change]) -> bytes:
    """Return an event for each change."""
    if changes is not site.encoded_changes[0]:
        site.encoded_changes = changes, b"".join([_event(site.node, change) for change in changes])
    return site.encoded_changes[1]


def _event(node: NodeInterface, change: Change) -> bytes:
    key, record = change.key, change.record
    shown = {"key": key, "revision": change.revision} if record is None else to_builtins(item(node, key, record))
    shown["previous_revision"] = change.previous_revision
    return encode_event(change.kind.encode("ascii"), shown, event_id(Position(change.revision, change.number)))


def encode_current(node: NodeInterface, records: dict[str, Record]) -> bytes:
    """Return an event for each key's current state. The events have no ids, because a client cannot resume from them."""
    shown = [to_builtins(item(node, key, record)) | {"previous_revision": None} for key, record in records.items()]
    return b"".join([encode_event(b"put", each) for each in shown])
