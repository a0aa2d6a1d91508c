"""Keys and responses in Consul's format."""

from __future__ import annotations

from typing import Any

import msgspec

from minicloud.http.messages import JSON_TYPE, NO_STORE, Response
from minicloud.kv.records import ExtraRecord, Record
from minicloud.node.node import Node
from minicloud.web.session_ids import is_session_id, session_id

encode = msgspec.json.Encoder().encode


class KeyEntry(msgspec.Struct, gc=False, rename="pascal", omit_defaults=True):
    """A key as it appears in Consul's JSON."""

    lock_index: int
    key: str
    flags: int
    value: bytes | None
    create_index: int
    modify_index: int
    session: str = ""


def entry(node: Node, key: str, record: Record) -> KeyEntry:
    shown = KeyEntry(0, key, 0, record.value or None, record.create_revision, record.revision)
    if type(record) is ExtraRecord:
        extras = record.extras
        shown.lock_index = extras.lock_index
        shown.flags = extras.flags
        shown.session = session_id(node, extras.lease)
    return shown


def session_problem(session: str) -> str | None:
    if not session:
        return "missing session"
    return None if is_session_id(session) else "failed session lookup: the id of a session is a UUID of 36 characters"


# Responses


def json_text(value: Any, pretty: bool) -> bytes:
    return msgspec.json.format(encode(value), indent=4) + b"\n" if pretty else encode(value)


def answer(value: Any, pretty: bool, header_lines: bytes = NO_STORE) -> Response:
    return Response(200, json_text(value, pretty), JSON_TYPE, header_lines)


def read_lines(node: Node, index: int, stale: bool) -> bytes:
    """An index of 0 is sent as 1.

    Clients send the index back in their next blocking query, and a query with the index 0 returns
    immediately, so they would poll in a busy loop.
    """
    return b"X-Consul-Index: %d\r\n%b" % (index or 1, leader_lines(node, stale))


def leader_lines(node: Node, stale: bool) -> bytes:
    """Return the header lines that say whether a leader is known, and when it was last heard."""
    known = not stale or node.leader is not None
    contact_ms = (node.last_contact_ms or 0) if stale else 0
    return b"X-Consul-Knownleader: %b\r\nX-Consul-Lastcontact: %d\r\n%b" % (
        b"true" if known else b"false",
        contact_ms,
        NO_STORE,
    )


class Empty(Response):
    def body_lines(self, request: object) -> bytes:
        return b"Content-Length: 0\r\n"
