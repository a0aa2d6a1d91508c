"""Parses an *entry*: one key with its value, in the JSON format that an export writes.

Nodes and ``cloudctl`` share these rules. A line is first given to the fast parser, msgspec, which
accepts only the exact export format. Other lines go to the slow parser, ``json_text``, which is
more tolerant and has better error messages.
"""

from __future__ import annotations

import re
from base64 import b64decode
from typing import Any

import msgspec
from msgspec.structs import replace

from minicloud.common.durations import parse_ttl_ms
from minicloud.common.keys import key_problem
from minicloud.common.limits import MAX_FLAGS
from minicloud.parsing import json_text
from minicloud.parsing.json_text import as_text, describe
from minicloud.parsing.text import BadInput, decode


class ImportedKey(msgspec.Struct, frozen=True, gc=False):
    key: str
    value: bytes
    ttl_ms: int = 0  # 0 for a permanent key
    flags: int = 0
    # An import skips locks, because the holder would not know of the imported lock, and would never
    # release it.
    is_lock: bool = False
    has_etcd_lease: bool = False  # Whether the key expires in etcd, whose export does not say when.


# Lines up to this length go to the slow parser unchecked. It needs at most a few milliseconds for
# them.
_SHORT_LINE_BYTES = 64 * 1024

_FIELDS = ("key", "value", "value_base64", "expires_in", "ttl")
_RARE_FIELDS = ("flags", "lock")
_IGNORED_FIELDS = ("lease", "revision", "create_revision", "version", "size_bytes")


class _KeyLine(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """A key with its value.

    The line's revisions and version are ignored: the store assigns new ones.
    """

    key: str
    value: str | None = None
    value_base64: bytes | None = None
    expires_in: str | None = None
    revision: int = 0
    create_revision: int = 0
    version: int = 0
    lease: int = 0
    flags: int | None = None
    lock: bool = False


_decode = msgspec.json.Decoder(_KeyLine).decode


def from_line(text: bytes) -> ImportedKey:
    """Raises BadInput."""
    try:
        line = _decode(text)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        # The line is not exactly in the export format. The slow parser accepts more, and has better
        # error messages.
        return _from_unusual_line(text)
    # If a field is repeated, the fast parser silently keeps the last value, whereas the slow parser
    # reports an error. Parsing each line twice would slow down every import, so use the slow parser
    # only if a field name occurs more than once in the line.
    if text.count(b'"key"') > 1 or text.count(b'"value') > 1 or text.count(b'"expires_in"') > 1:
        return _from_unusual_line(text)
    if line.flags is not None or line.lock:
        return _from_unusual_line(text)
    return _entry(line.key, line.value, line.value_base64, line.expires_in)


def _from_unusual_line(text: bytes) -> ImportedKey:
    # Check the shape of a long line first. If it held a list of millions of numbers, the slow
    # parser would block the node for seconds.
    if len(text) > _SHORT_LINE_BYTES and not _is_flat(text):
        raise BadInput('expected valid JSON such as {"key": "a", "value": "1"}, without lists or inner objects')
    return from_object(json_text.parse(decode(text)))


def _is_flat(text: bytes) -> bool:
    """Return whether a line is an object with only a few fields, none of them a list or an object.

    The quotes are counted before the line is decoded. Decoding merges repeated fields, so it would
    not reveal a line that repeats one field very many times.
    """
    max_fields = len(_FIELDS + _RARE_FIELDS + _IGNORED_FIELDS)
    max_quotes = 4 * max_fields  # two for a name, and two for a value
    if text.count(b'"') > max_quotes:
        without_escaped_backslashes = text.replace(b"\\\\", b"")
        escaped_quotes = without_escaped_backslashes.count(b'\\"')
        if text.count(b'"') - escaped_quotes > max_quotes:
            return False
    try:
        fields = msgspec.json.decode(text, type=dict[str, str | int | float | bool | None])
    except (msgspec.DecodeError, UnicodeDecodeError):
        return False
    return len(fields) <= max_fields


def from_object(found: Any) -> ImportedKey:
    """Raises BadInput."""
    if not isinstance(found, dict):
        raise BadInput(f'expected an object such as {{"key": "a", "value": "1"}}, not {describe(found)}')
    fields = {name.lower(): value for name, value in found.items()}  # PowerShell's objects have Key and Value.
    if len(fields) < len(found):
        raise BadInput("a field occurs twice, in upper and in lower case")
    for name in fields:
        if name not in _FIELDS + _RARE_FIELDS + _IGNORED_FIELDS:
            raise BadInput(f"unknown field {describe(name)}; expected {', '.join(_FIELDS[:-1])} or {_FIELDS[-1]}")
    key, value, encoded, expires_in, ttl = (_text(name, fields.get(name)) for name in _FIELDS)
    if key is None:
        raise BadInput("expected the field `key`")
    if expires_in is not None and ttl is not None:
        raise BadInput("expected either expires_in or ttl")
    if "flags" in fields and value is not None and "revision" not in fields:
        raise BadInput("with flags, expected value_base64. If this is from Consul, use --format consul")
    raw = None if encoded is None else from_base64("value_base64", encoded)
    entry = _entry(key, value, raw, ttl if expires_in is None else expires_in)
    lock = _text("lock", fields.get("lock"))
    if lock not in (None, "true", "false"):
        raise BadInput(f"lock: expected true or false, not {describe(lock)}")
    return replace(entry, flags=flags_of(fields.get("flags")), is_lock=lock == "true")


def flags_of(value: Any) -> int:
    text = _text("flags", value) or "0"
    if not re.fullmatch("[0-9]{1,20}", text) or int(text) > MAX_FLAGS:
        raise BadInput(f"flags: expected a number from 0 to {MAX_FLAGS}, not {describe(value)}")
    return int(text)


def _text(name: str, value: Any) -> str | None:
    text = as_text(value)
    if text is None and value is not None:
        raise BadInput(f"{name}: expected text, a number, true or false, not {describe(value)}")
    return text


def _entry(key: str, text: str | None, raw: bytes | None, ttl: str | None) -> ImportedKey:
    check_key(key)
    if (text is None) == (raw is None):
        raise BadInput("expected either value or value_base64")
    ttl_ms = 0 if ttl is None else parse_ttl_ms(ttl)
    if ttl_ms is None:
        raise BadInput(f"ttl: expected a duration such as 500ms, 30s or 5m, not {describe(ttl)}")
    value = (raw or b"") if text is None else to_bytes(text)
    return ImportedKey(key, value, ttl_ms)


def check_key(key: str) -> None:
    if problem := key_problem(to_bytes(key)):
        # An editor may not show a control character, so show such a key with its escapes.
        raise BadInput(problem if key.isprintable() else f"{problem}: {key[:60]!r}")


def to_bytes(text: str) -> bytes:
    try:
        return text.encode("utf-8")
    except UnicodeEncodeError:
        raise BadInput("expected Unicode text, without lone surrogates") from None


def from_base64(name: str, text: Any) -> bytes:
    """The text may have line breaks, as the program ``base64`` writes them. Raises BadInput."""
    if not isinstance(text, str):
        raise BadInput(f"{name}: expected base64" + (" as text, without !!binary" if isinstance(text, bytes) else ""))
    try:
        return b64decode("".join(text.split()), validate=True)
    except ValueError:
        raise BadInput(f"{name}: expected base64") from None
