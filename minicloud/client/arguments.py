"""Converts and checks what programs pass to the clients."""

from __future__ import annotations

import os
from datetime import timedelta
from typing import Any, TypeAlias

from minicloud.addresses import DEFAULT_SERVER
from minicloud.durations import format_ttl, parse_seconds
from minicloud.limits import MAX_TOKEN_BYTES, is_token

Duration: TypeAlias = float | timedelta | str
"""Seconds, a timedelta, or a text such as ``"30s"``."""


def seconds_of(name: str, duration: Duration) -> float:
    """Return a duration in seconds. Raises ValueError unless it is valid and above zero. ``name``: of the argument."""
    if isinstance(duration, timedelta):
        seconds = duration.total_seconds()
    elif not isinstance(duration, str):
        seconds = duration
    elif (parsed := parse_seconds(duration)) is not None:
        seconds = parsed
    else:
        raise ValueError(f"{name} must be a duration such as '500ms', '30s' or '1h30m', not {duration!r}")
    if not seconds > 0:
        raise ValueError(f"{name} must be more than 0 seconds, not {duration}")
    return seconds


def duration_text(name: str, duration: Duration | None) -> str | None:
    """Return a duration as nodes read it. See :func:`seconds_of`."""
    return None if duration is None else format_ttl(seconds_of(name, duration))


def value_bytes(value: bytes | str) -> bytes:
    """Return a value as it is stored: text in UTF-8. Raises TypeError."""
    if isinstance(value, str):
        return value.encode()
    if not isinstance(value, bytes):
        raise TypeError(f"a value must be bytes or str, not {type(value).__name__}")
    return value


def check_token(token: str) -> None:
    """Raise ValueError if no node can have this token. The message does not show it."""
    if token and not is_token(token):
        hint = "; if it comes from a file, strip() it" if is_token(token.strip()) else ""
        raise ValueError(f"a token must be at most {MAX_TOKEN_BYTES} printable ASCII characters without spaces{hint}")


def from_environment() -> dict[str, Any]:
    """Return the arguments ``servers`` and ``token`` from the variables that cloudctl reads."""
    return {
        "servers": os.environ.get("MINICLOUD_SERVER") or DEFAULT_SERVER,
        "token": os.environ.get("AUTH_TOKEN", "").strip(),
    }
