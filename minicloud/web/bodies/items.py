"""The JSON form of keys in requests and responses."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import UNSET, Struct, UnsetType

from minicloud.common.durations import format_ttl, parse_ttl_ms
from minicloud.http.problems import Code
from minicloud.kv.outcomes import AddDone, DeleteDone, PutDone
from minicloud.kv.records import ExtraRecord, Record
from minicloud.node.node import Node
from minicloud.web.request import value_too_large
from minicloud.web.session_ids import lease_id
from minicloud.wire import field_checks
from minicloud.wire.errors import WireError

VALUE_TYPE = b"application/octet-stream"

# Stops a browser from running scripts in a value. Values are untrusted.
SANDBOX = b"Content-Security-Policy: sandbox\r\n"

TTL_WITH_LEASE = "ttl and lease cannot be combined: a key with a lease ends when the lease does"


class KeyDocument(Struct, kw_only=True, gc=False):
    """A key with its value, or with the size of its value."""

    key: str
    """The whole key, with its prefix."""
    value: str | UnsetType = UNSET
    """The value, if it is valid UTF-8.

    With ``keys_only``, it is included only if it is no longer than ``values_up_to``.
    """
    value_base64: bytes | UnsetType = UNSET
    """Replaces ``value`` if the value is not valid UTF-8."""
    size_bytes: int | UnsetType = UNSET
    """Only with ``keys_only``: the size of the value."""
    revision: int
    """The revision of the key's last write. It is also the key's ``ETag``."""
    create_revision: int
    """The revision that created the key."""
    version: int
    """The number of writes since the key was created, beginning with 1."""
    expires_in: str | None
    """The time that is left, such as ``29.987s``. Null for a permanent key."""
    lease: int | UnsetType = UNSET
    """The id of the lease that the key is attached to, if there is one."""
    flags: int | UnsetType = UNSET
    """The number that a client of Consul's API has stored with the value. Absent if it is 0."""
    lock: bool | UnsetType = UNSET
    """True if the key is a lock; otherwise absent. A restore and an import skip locks."""


def item(node: Node, key: str, record: Record) -> KeyDocument:
    shown = item_without_value(node, key, record)
    shown.size_bytes = UNSET
    shown.value, shown.value_base64 = text_or_bytes(record.value)
    return shown


def items_of(node: Node, records: Iterable[tuple[str, Record]]) -> list[KeyDocument]:
    """Like ``item`` for each key."""
    # Most keys are permanent and have an ASCII value. A fast path handles such keys in a third of
    # the time.
    return [
        KeyDocument(
            key=key,
            value=record.value.decode(),
            revision=record.revision,
            create_revision=record.create_revision,
            version=record.version,
            expires_in=None,
        )
        if type(record) is Record and not record.ttl_ms and record.value.isascii()
        else item(node, key, record)
        for key, record in records
    ]


def text_or_bytes(value: bytes | None) -> tuple[str | UnsetType, bytes | UnsetType]:
    """Return a value as the pair of fields ``(value, value_base64)``. At most one field is set."""
    try:
        return UNSET if value is None else value.decode("utf-8"), UNSET
    except UnicodeDecodeError as error:
        return UNSET, error.object


def item_without_value(node: Node, key: str, record: Record) -> KeyDocument:
    """Return a key as ``keys_only`` shows it: with the value's size instead of the value."""
    left_s = node.expires_in(key, record) if record.ttl_ms or type(record) is ExtraRecord else None
    shown = KeyDocument(
        key=key,
        size_bytes=len(record.value),
        revision=record.revision,
        create_revision=record.create_revision,
        version=record.version,
        expires_in=None if left_s is None else format_ttl(left_s),
    )
    if type(record) is ExtraRecord:
        extras = record.extras
        shown.lease = extras.lease or UNSET
        shown.flags = extras.flags or UNSET
        shown.lock = extras.is_lock or UNSET
    return shown


class PutDocument(Struct):
    """Body of the response to a PUT."""

    key: str
    """The key that was written."""
    revision: int
    """The key's new revision."""
    created: bool
    """True if the key did not exist before."""


class DeleteDocument(Struct):
    """Body of the response to a DELETE."""

    key: str
    """The key that the request named."""
    revision: int
    """The revision of this request."""
    deleted: bool
    """False if there was no such key."""


class AddDocument(Struct):
    """Body of the response to a POST with ``add``."""

    key: str
    """The counter's key."""
    value: int
    """The number after the addition."""
    revision: int
    """The key's new revision."""


def write_document(key: str, outcome: PutDone | DeleteDone | AddDone) -> PutDocument | DeleteDocument | AddDocument:
    if isinstance(outcome, PutDone):
        return PutDocument(key, outcome.revision, outcome.created)
    if isinstance(outcome, DeleteDone):
        return DeleteDocument(key, outcome.revision, outcome.deleted)
    return AddDocument(key, outcome.value, outcome.revision)


def check_key(key: str) -> None:
    try:
        field_checks.check_key(key)
    except WireError as error:
        raise Code.BAD_BODY(str(error)) from None


def value_bytes(text: str | None, raw: bytes | None, max_value_bytes: int) -> bytes:
    """Exactly one of ``value`` and ``value_base64`` must be set. Raises Problem (400 or 413)."""
    if (text is None) == (raw is None):
        raise Code.BAD_BODY("expected either value or value_base64")
    value = text.encode("utf-8") if text is not None else raw or b""
    if len(value) > max_value_bytes:
        raise value_too_large(max_value_bytes)
    return value


def lease_number(node: Node, lease: int | str) -> int:
    return lease if isinstance(lease, int) else lease_id(node, lease)


def ttl_ms(text: str | None) -> int:
    """Parse a TTL into milliseconds; 0 means a permanent key. Raises Problem (400)."""
    if text is None:
        return 0
    parsed = parse_ttl_ms(text)
    if parsed is None:
        raise Code.BAD_BODY(f"ttl: expected a duration such as 500ms, 30s or 5m, not {text!r}")
    return parsed
