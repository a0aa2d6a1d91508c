"""The JSON in the responses of ``GET /history``."""

from __future__ import annotations

from typing import Any, Literal

import msgspec
from msgspec import UNSET, Struct, UnsetType

from minicloud.common.timestamps import time_text
from minicloud.kv.history.reads import NotKept, key_at
from minicloud.kv.history.versions import Forgetting, Version
from minicloud.kv.store import Store
from minicloud.web.bodies.items import text_or_bytes
from minicloud.web.limits import MAX_PAGE_BYTES

_encode = msgspec.json.Encoder().encode


class VersionDocument(Struct, kw_only=True, gc=False):
    """One version of a key: the change that one revision made to it."""

    key: str
    """The whole key, with its prefix."""
    revision: int
    """The revision that changed the key."""
    time: str | None
    """The leader's time in RFC 3339, with milliseconds. Null if it is unknown."""
    by: str | None
    """The author: the name of a token, ``(admin)`` or ``(anonymous)``. Null if it is unknown."""
    note: str | None
    """The note that the write sent in its ``Minicloud-Note`` header."""
    kind: Literal["put", "delete", "expiring"]
    """``expiring`` means that the key got a TTL or a lease. Such a value is not kept."""
    value: str | UnsetType | None = UNSET
    """The new value. Null unless ``kind`` is ``put``."""
    value_base64: bytes | UnsetType = UNSET
    """Replaces ``value`` if the value is not valid UTF-8."""
    size_bytes: int | UnsetType = UNSET
    """With ``keys_only``: the size of the value, instead of the value."""
    flags: int | UnsetType = UNSET
    """The number that a client of Consul's API has stored with the value. Absent if it is 0."""
    keys_in_revision: int | None
    """How many permanent keys the revision has changed; null if that is unknown."""
    previous_kind: Literal["put", "absent", "unknown"] | UnsetType = UNSET
    """Only with ``previous``: whether the key had a value before this version."""
    previous_value: str | UnsetType = UNSET
    """The value before this version, if ``previous_kind`` is ``put``."""
    previous_value_base64: bytes | UnsetType = UNSET
    """Replaces ``previous_value`` if the previous value is not valid UTF-8."""
    previous_size_bytes: int | UnsetType = UNSET
    """With ``keys_only``: the size of the previous value, which replaces ``previous_value``."""
    previous_flags: int | UnsetType = UNSET
    """The flags before this version. Absent if they were 0."""


class GapDocument(Struct, gc=False):
    """A key that has lost versions."""

    key: str
    """The whole key, with its prefix."""
    kind: Literal["older", "repeats"]
    """``older``: the versions before ``revision`` are gone.

    ``repeats``: the only lost versions are writes that repeated the same value.
    """
    revision: int
    """For ``older``: the oldest version that is still kept.

    For ``repeats``: the version whose value the lost writes repeated.
    """
    time: str | None
    """The time of that revision in RFC 3339. Null if it is unknown."""


class ForgottenDocument(Struct, kw_only=True, gc=False):
    """A record of a ``POST /forget``: who removed the history of a key or a prefix, and when."""

    key: str | UnsetType = UNSET
    """The key, if one key was forgotten."""
    prefix: str | UnsetType = UNSET
    """The prefix, if all keys with it were forgotten."""
    revision: int
    """The revision at which the values were forgotten."""
    time: str | None
    """The time of that revision in RFC 3339. Null if it is unknown."""
    by: str | None
    """The author of that revision. Null if it is unknown."""


class HistoryDocument(Struct):
    """Body of the response to GET /history."""

    versions: list[VersionDocument]
    """The versions on this page, the newest first."""
    forgotten: list[ForgottenDocument]
    """The calls of ``POST /forget`` that concern these keys, the newest first."""
    complete_since: int
    """The history is complete after this revision.

    Keys that were deleted up to this revision may be missing.
    """
    revision: int
    """The store's revision when it was read."""
    next_cursor: str | None
    """Send it as ``cursor`` to get the next page. Null on the last page."""
    keeps_history: bool
    """False if the cluster has no history rule. Only current values are listed then."""
    gaps: list[GapDocument] | UnsetType = UNSET
    """Only on the first page: the first 100 keys that have lost versions in the requested span."""
    gap_count: int | UnsetType = UNSET
    """Only on the first page: how many keys have lost versions in the requested span."""
    authors: list[str] | UnsetType = UNSET
    """Only if ``by`` matches no change: the authors who did make changes in the requested span."""


def encoded_versions(
    store: Store, found: list[tuple[str, Version]], *, keys_only: bool, with_previous: bool
) -> list[Any]:
    shown: list[Any] = []
    remaining_bytes = MAX_PAGE_BYTES
    for key, version in found:
        document = _version(key, version, keys_only)
        if with_previous:
            _add_previous(document, store, keys_only)
        encoded = _encode(document)
        remaining_bytes -= len(encoded)
        if shown and remaining_bytes < 0:
            break
        shown.append(msgspec.Raw(encoded))
    return shown


def _version(key: str, version: Version, keys_only: bool) -> VersionDocument:
    shown = VersionDocument(
        key=key,
        revision=version.revision,
        time=time_text(version.time_ms),
        by=version.by,
        note=version.note or None,
        kind=version.kind,
        flags=version.flags or UNSET,
        keys_in_revision=version.keys or None,
    )
    if version.value is None:
        shown.value = None
    elif keys_only:
        shown.size_bytes = len(version.value)
    else:
        shown.value, shown.value_base64 = text_or_bytes(version.value)
    return shown


def _add_previous(shown: VersionDocument, store: Store, keys_only: bool) -> None:
    try:
        previous = key_at(store, shown.key, shown.revision - 1)
    except NotKept:
        shown.previous_kind = "unknown"
        return
    if previous is None or previous.value is None:
        shown.previous_kind = "absent"
        return
    shown.previous_kind = "put"
    shown.previous_flags = previous.flags or UNSET
    if keys_only:
        shown.previous_size_bytes = len(previous.value)
    else:
        shown.previous_value, shown.previous_value_base64 = text_or_bytes(previous.value)


def forgotten_document(each: Forgetting) -> ForgottenDocument:
    return ForgottenDocument(
        key=UNSET if each.is_prefix else each.name,
        prefix=each.name if each.is_prefix else UNSET,
        revision=each.revision,
        time=time_text(each.time_ms),
        by=each.by,
    )
