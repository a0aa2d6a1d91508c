"""Cursors: opaque strings that say where the next page of a listing starts.

A cursor contains the page's last entry (see ``Place``) and the length of the listing's prefix. Nodes keep no state for a listing,
so a cursor works on any node. It also works after that entry has been deleted.

A checksum detects accidents, such as truncation. Forging a cursor is harmless: the listing just starts at another key.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from zlib import crc32

from attrs import frozen

from minicloud.http.messages import Problem
from minicloud.kv.commands import key_problem
from minicloud.web.problems import bad_parameter

_AFTER_KEY, _AFTER_ROLLED_UP = b"\x01", b"\x02"
"""Values of a cursor's first byte: the listing continues after a key, or after a rolled-up prefix. A new format would use a new value."""
_LENGTH_BYTES = 2
_CHECKSUM_BYTES = 4


@frozen
class Place:
    """The last entry of a page. The listing continues after it."""

    name: str
    """A key, or a rolled-up prefix: one entry, such as ``users/``, that stands for many keys (see ``rollup``)."""
    rolled_up: bool = False
    """Whether the name is a rolled-up prefix. The listing then continues after all keys that begin with it."""


def make_cursor(prefix: str, place: Place) -> str:
    """Return a URL-safe cursor for a place. The place's name must begin with ``prefix``."""
    length = len(prefix.encode("utf-8")).to_bytes(_LENGTH_BYTES, "big")
    content = (_AFTER_ROLLED_UP if place.rolled_up else _AFTER_KEY) + length + place.name.encode("utf-8")
    checksum = crc32(content).to_bytes(_CHECKSUM_BYTES, "big")
    return urlsafe_b64encode(content + checksum).rstrip(b"=").decode("ascii")


def place_of_cursor(cursor: str, prefix: str) -> Place:
    """Return the place after which a listing of ``prefix`` continues.

    Raises Problem (400) if the cursor is invalid or belongs to another prefix.
    """
    own_prefix, place = _decode(cursor)
    # Base64 decoders ignore some errors. So encode the result again, and compare; this also verifies the checksum.
    if key_problem(place.name.encode("utf-8")) is not None or make_cursor(own_prefix, place) != cursor:
        raise _invalid_cursor()
    if own_prefix != prefix:
        raise bad_parameter("cursor: it comes from a listing of another prefix")
    return place


def _decode(cursor: str) -> tuple[str, Place]:
    """Return the prefix and the place, not validated yet."""
    try:
        content = urlsafe_b64decode(cursor.encode("ascii") + b"==")[:-_CHECKSUM_BYTES]
        kind, content = content[:1], content[1:]
        length, name = int.from_bytes(content[:_LENGTH_BYTES], "big"), content[_LENGTH_BYTES:]
        return name[:length].decode("utf-8"), Place(name.decode("utf-8"), kind == _AFTER_ROLLED_UP)
    except ValueError:
        raise _invalid_cursor() from None


def _invalid_cursor() -> Problem:
    return bad_parameter("cursor: expected the next_cursor of the page before")
