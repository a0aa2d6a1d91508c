"""Conditional requests (RFC 9110, section 13). A key's ETag is its revision, as a strong tag."""

from __future__ import annotations

import re

from minicloud.http.messages import Headers
from minicloud.kv.commands import ALWAYS, Precondition
from minicloud.web.limits import MAX_CONDITION_TAGS
from minicloud.web.problems import bad_condition
from minicloud.web.routes import Header
from minicloud.wire.limits import MAX_INT

_REVISION_TAG = re.compile(rb'"(0|[1-9][0-9]{0,18})"')
_BARE_REVISION = re.compile(rb"[0-9]{1,19}")
_ENTITY_TAG = re.compile(rb'[ \t]*(?:(W/)?"([!#-~\x80-\xff]*)"[ \t]*)?(?:,|$)')
"""One element of a list of tags, possibly an empty one (RFC 9110, sections 5.6.1 and 8.8.3). The trailing whitespace must stay inside
the optional group. Otherwise, the regex would backtrack for seconds on a header full of spaces."""

_HEADER = r'\*|"(0|[1-9][0-9]{0,18})"|0|[1-9][0-9]{0,18}', ("400 bad_condition", "412 precondition_failed")

CONDITIONS = (
    Header("If-Match", "Only if the key is at this revision; `*`: only if it exists.", *_HEADER),
    Header(
        "If-None-Match",
        "`*`: only if the key does not exist. A GET may send a revision instead, and gets a 304 if the key has not changed.",
        *_HEADER,
    ),
)

_MUST_EXIST = Precondition(exists=True)
_MUST_NOT_EXIST = Precondition(exists=False)


def write_precondition(headers: Headers) -> Precondition:
    """Return the precondition from ``If-Match`` or ``If-None-Match`` of a PUT or DELETE.

    A tag that can never match, such as a weak tag, raises a 400 rather than a 412.
    """
    match = headers.get(b"if-match")
    none_match = headers.get(b"if-none-match")
    if match is None and none_match is None:
        return ALWAYS
    if match is not None and none_match is not None:
        raise bad_condition("If-Match and If-None-Match cannot be combined on a write")
    if none_match is not None:
        if none_match != b"*":
            raise bad_condition("If-None-Match on a write can only be *: the key must not exist")
        return _MUST_NOT_EXIST
    assert match is not None
    if match == b"*":
        return _MUST_EXIST
    return Precondition(revisions=_revisions(match))


def not_modified(headers: Headers, revision: int) -> bool:
    """Return whether ``If-None-Match`` of a GET names the revision. Weak tags match, too (RFC 9110, section 13.1.2)."""
    values = headers.get(b"if-none-match")
    return values is not None and _matches(values, revision, allow_weak=True)


def is_outdated(headers: Headers, revision: int | None) -> bool:
    """Return whether ``If-None-Match`` of a GET names only other revisions. ``revision`` is None if the key does not exist."""
    values = headers.get(b"if-none-match", b"*")
    return values != b"*" and (revision is None or not _matches(values, revision, allow_weak=True))


def mismatched(headers: Headers, revision: int | None) -> bool:
    """Return whether a GET must get a 412 because of its ``If-Match``. ``revision`` is None if the key does not exist."""
    values = headers.get(b"if-match")
    if values is None:
        return False
    return revision is None or not _matches(values, revision, allow_weak=False)


def _quoted(text: bytes) -> bytes:
    """Put quotes around bare revisions. Windows PowerShell drops them from the arguments of a program."""
    if b'"' in text:
        return text
    parts = [part.strip(b" \t") for part in text.split(b",", MAX_CONDITION_TAGS)]
    return b",".join(b'"%b"' % part for part in parts) if all(map(_BARE_REVISION.fullmatch, parts)) else text


def _revisions(text: bytes) -> tuple[int, ...]:
    revisions = []
    for part in _quoted(text).split(b",", MAX_CONDITION_TAGS - 1):
        tag = _REVISION_TAG.fullmatch(part.strip(b" \t"))
        if tag is None or int(tag[1]) > MAX_INT:
            raise bad_condition(
                f'expected * or up to {MAX_CONDITION_TAGS} revisions, separated by commas ("7", "9"); weak tags never match'
            )
        revisions.append(int(tag[1]))
    return tuple(revisions)


def _matches(text: bytes, revision: int, allow_weak: bool) -> bool:
    if text == b"*":
        return True
    text, wanted = _quoted(text), b"%d" % revision
    position, found = 0, False
    while position < len(text):
        element = _ENTITY_TAG.match(text, position)
        if element is None or element.end() == position:
            raise bad_condition('expected * or entity tags, separated by commas ("7", "9")')
        found = found or (element[2] == wanted and (allow_weak or not element[1]))
        position = element.end()
    return found
