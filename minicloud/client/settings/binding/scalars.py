"""Reads a text as a declared type.

pydantic and msgspec disagree about what a text means: for example, msgspec takes ``bytes`` for
Base64. So we read the common types ourselves, and all kinds of model get the same values.

A value that is not UTF-8 is passed around as text, too, with Python's ``surrogateescape``. The
errors of this module may contain the value, so they must never be shown.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from pathlib import Path
from typing import Any, Literal, get_args, get_origin
from uuid import UUID

import msgspec

from minicloud.client.settings.binding.model_types import DeclaredType
from minicloud.common.durations import parse_typed_seconds
from minicloud.common.text import FALSE_WORDS, PADDING, TRUE_WORDS


class JsonNumber(str):
    """A number in JSON, as it was written. In a ``list[str]``, 1.10 must not become "1.1"."""

    __slots__ = ()


def parse_json(text: str) -> Any:
    """Return the JSON value in a text. Return the text itself if it is not JSON, or is a string."""
    with suppress(ValueError, RecursionError):
        parsed = json.loads(
            text.encode(), parse_int=JsonNumber, parse_float=JsonNumber, parse_constant=str, object_pairs_hook=_object
        )
        is_exact_word = type(parsed) is not str and text == text.strip(PADDING) and "\0" not in text
        if isinstance(parsed, list | dict) or is_exact_word:
            return parsed
    return text


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    by_name = dict(pairs)
    if len(by_name) < len(pairs):
        raise ValueError("a name occurs twice")
    return by_name


def untyped(parsed: Any) -> Any:
    """Return what ``Any`` gets for a parsed value. A number stays text if it would lose a digit."""
    if isinstance(parsed, list):
        return [untyped(item) for item in parsed]
    if isinstance(parsed, dict):
        return {name: untyped(item) for name, item in parsed.items()}
    if isinstance(parsed, JsonNumber):
        with suppress(ValueError):  # Python refuses thousands of digits.
            number = json.loads(parsed)
            if json.dumps(number) == parsed:
                return number
        return str(parsed)
    if isinstance(parsed, str) and not is_utf8(parsed):
        return _bytes_of(parsed)
    return parsed


def is_utf8(text: str) -> bool:
    return re.search(r"[\ud800-\udfff]", text) is None


def read_scalar(declared_type: DeclaredType, text: str) -> Any:
    """Raises whatever the type's constructor raises."""
    kind = declared_type.kind
    if get_origin(kind) is Literal:
        return _read_choice(get_args(kind), text)
    if issubclass(kind, Enum):
        return _read_enum(kind, text)
    if issubclass(kind, bytes | bytearray):
        return kind(_bytes_of(text))
    if _is_named(kind, "SecretBytes"):
        return _bytes_of(text)
    if not is_utf8(text):
        raise ValueError("expected UTF-8")
    if not (text or issubclass(kind, str) or _is_named(kind, "SecretStr")):
        raise ValueError("expected a value")  # Path("") would be the current folder.
    return _read_class(declared_type, text)


def _read_class(declared_type: DeclaredType, text: str) -> Any:
    kind = declared_type.kind
    if kind in _READERS:
        return _READERS[kind](text.strip(PADDING))
    if kind is re.Pattern:
        return re.compile(text)
    if declared_type.is_left_to_pydantic and kind is not Path:
        return text
    if kind is type:
        raise TypeError("a text cannot name a class")
    return kind(text)


def is_text_type(kind: object) -> bool:
    """Return whether this is text, bytes, a secret or a path, for which 123 is no number."""
    names = ("str", "bytes", "bytearray", "SecretStr", "SecretBytes", "PurePath")
    return isinstance(kind, type) and any(_is_named(kind, name) for name in names)


def _is_named(kind: type, name: str) -> bool:
    return any(base.__name__ == name for base in kind.__mro__)


def _bytes_of(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _read_choice(choices: tuple[Any, ...], text: str) -> Any:
    """Return the member of a Literal or of an enum that has this value."""
    values = [choice.value if isinstance(choice, Enum) else choice for choice in choices]
    # An exact match comes first, so that "1" is not True in ``Literal[True, 1]``.
    for choice, value in zip(choices, values, strict=True):
        if value is not None and str(value) == text:
            return choice
    for choice, value in zip(choices, values, strict=True):
        read = _READERS.get(type(value), _bytes_of if isinstance(value, bytes) else str)
        with suppress(ValueError, ArithmeticError):
            if read(text.strip(PADDING)) == value:
                return choice
    raise ValueError("expected one of the choices")


def _read_enum(kind: type[Enum], text: str) -> object:
    if issubclass(kind, Flag):
        return kind(_read_int(text))
    try:
        return _read_choice(tuple(kind), text)
    except ValueError:
        if not text:
            raise
        return kind(text)  # The enum may know other spellings.


def _read_bool(text: str) -> bool:
    if text.lower() not in TRUE_WORDS + FALSE_WORDS:
        raise ValueError("expected true or false")
    return text.lower() in TRUE_WORDS


def _read_int(text: str) -> int:
    """Also take ``5.0``, ``1e3`` and ``0x10``: ``apply`` stores a number as the file spells it."""
    if re.fullmatch(r"[-+]?[0-9]{1,99}(\.[0-9]{1,99})?([eE][-+]?[0-9]{1,2})?", text):
        whole, denominator = Decimal(text).as_integer_ratio()
        if denominator == 1:
            return whole
    return int(text, 0)


def _read_float(text: str) -> float:
    is_yaml_word = text.lower().lstrip("+-") in (".inf", ".nan")
    return float(text.replace(".", "") if is_yaml_word else text)


def _read_duration(text: str) -> timedelta:
    """Take ``90``, ``1m30s``, ``0:01:30`` and ``PT90S``."""
    if (seconds := parse_typed_seconds(text.lower())) is not None:  # A stored ``5M`` means minutes.
        return timedelta(seconds=seconds)
    if clock := re.fullmatch(r"(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)", text):
        return timedelta(hours=int(clock[1]), minutes=int(clock[2]), seconds=float(clock[3]))
    return msgspec.convert(text, timedelta, strict=False)


_READERS: dict[type, Callable[[str], Any]] = {
    bool: _read_bool,
    int: _read_int,
    float: _read_float,
    Decimal: Decimal,
    UUID: UUID,
    date: date.fromisoformat,
    datetime: datetime.fromisoformat,
    time: time.fromisoformat,
    timedelta: _read_duration,
}
