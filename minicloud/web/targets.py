"""Decodes request targets: they are percent-decoded once, and not changed otherwise (RFC 3986, section 2)."""

from __future__ import annotations

import re
from urllib.parse import unquote_to_bytes

from minicloud.http.messages import Problem, bad_request
from minicloud.kv.commands import MAX_KEY_BYTES, key_problem

_PLAIN_KEY = re.compile(rb"[ -$&-~]{1,%d}" % MAX_KEY_BYTES)
"""Matches printable ASCII without a percent sign. Most keys match, and need no decoding or further checks."""
_BROKEN_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})")


def decode_key(raw: bytes) -> str:
    """Return the key from the part of a path after ``/kv/``.

    Keys are not normalised: ``a//b`` and ``a/../b`` stay as they are. ``%2Fa`` decodes to the key ``/a``.
    Raises Problem (400 ``invalid_key``).
    """
    if _PLAIN_KEY.fullmatch(raw):
        return raw.decode()
    key = percent_decode(raw)
    if key is None:
        raise _invalid_key("a percent sign in a path must be followed by two hexadecimal digits")
    problem = key_problem(key)
    if problem is not None:
        raise _invalid_key(problem if key else "the key is empty; to list keys, GET /kv")
    return key.decode("utf-8")


def _invalid_key(detail: str) -> Problem:
    return bad_request(detail, "invalid_key", "Invalid key")


def percent_decode(raw: bytes) -> bytes | None:
    """Return the decoded bytes, or None if a percent sign is not followed by two hexadecimal digits."""
    return None if _BROKEN_ESCAPE.search(raw) else unquote_to_bytes(raw)
