"""Parses a point in the history that the user typed, as for ``--at`` and ``--since``.

The result is in a form that nodes accept: a revision, an age, or a time in RFC 3339.

==============================  ===================================
typed                           meaning
==============================  ===================================
``42``                          a revision
``10m``, ``10min``, ``1w``      an age
``09:30``                       that time today, in local time
``2026-12-27 09:19``            local time
``2026-12-27``                  the beginning of that day
``2026-12-27T08:19:00.250Z``    a time with its zone
==============================  ===================================
"""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time
from typing import NamedTuple

from minicloud.common.durations import capital_m_advice, format_ttl, parse_seconds, parse_typed_seconds

_TIME = re.compile(
    r"""
    (?: (?P<date> [0-9]{4}-[0-9]{2}-[0-9]{2} ) (?: [T\ ] (?=[0-9]) | $ ) )?
    (?:
        (?P<hour> [0-9]{1,2} ) (?P<rest> :[0-9]{2} (?: :[0-9]{2} (?: \.[0-9]{1,9} )? )? )
        \ ? (?P<zone> Z | UTC | [-+][0-9]{2} (?: :?[0-9]{2} )? )?
    )?
    """,
    re.VERBOSE,
)

_EXPECTED = "expected a revision (42), an age (10m, 1w), or a time (09:30, '2026-01-31 09:30', 2026-01-31T08:30:00Z)"


class TypedPointInTime(NamedTuple):
    """A *moment* is a point in the history: a revision, an age or a time."""

    text: str  # The moment in a form that nodes accept.
    understood: str = ""  # The full time to show to the user, if we had to fill in the date or the time zone.


def parse_point_in_time(typed: str, now: datetime) -> TypedPointInTime:
    """Raises ValueError, whose message says what to type instead."""
    text = typed.strip()
    if text.isascii() and text.isdigit():
        return TypedPointInTime(text)
    age = text.removesuffix(" ago")
    if age[-1:].isalpha() and (seconds := parse_typed_seconds(age)) is not None:
        return TypedPointInTime(age if parse_seconds(age) is not None else format_ttl(seconds))
    found = _TIME.fullmatch(text.upper())
    if found is None or not text:
        raise ValueError(f"{_EXPECTED}, not {typed!r}{capital_m_advice(typed)}")
    try:
        return _time(found, now)
    except (OverflowError, OSError):  # Windows has no local time before 1970.
        raise ValueError(f"{typed!r} is out of range") from None


def time_text(moment: datetime) -> str:
    return _rfc_3339(moment.astimezone(UTC), "milliseconds")


def local_time_text(moment: datetime) -> str:
    """Format a time for people: in local time, with its offset.

    ``--at`` reads a time without a zone as local time. So the text means the same moment whether it
    is typed back with its offset or without. With the milliseconds, it selects the version that was
    written at that time.
    """
    return _rfc_3339(moment.astimezone(), "milliseconds")


def as_local_time(text: str) -> str:
    """Convert a time in RFC 3339 to local time, at its own precision. Leave other text as it is."""
    try:
        return _rfc_3339(datetime.fromisoformat(text).astimezone(), "milliseconds" if "." in text else "seconds")
    except (ValueError, OverflowError, OSError):
        return text


def _rfc_3339(moment: datetime, precision: str) -> str:
    return moment.isoformat(timespec=precision).replace("+00:00", "Z")


def is_future(text: str, now: datetime) -> bool:
    is_time = text.endswith("Z")
    return is_time and datetime.fromisoformat(text) > now


def _time(found: re.Match[str], now: datetime) -> TypedPointInTime:
    zone = (found["zone"] or "").replace("UTC", "Z")
    try:
        clock = time.fromisoformat(f"{found['hour']:0>2}{found['rest']}{zone}") if found["hour"] else time()
        day = date.fromisoformat(found["date"]) if found["date"] else now.astimezone(clock.tzinfo).date()
    except ValueError as error:
        raise ValueError(f"{found[0]!r} does not exist: {error}") from None
    moment = datetime.combine(day, clock)
    if zone and found["date"]:
        return TypedPointInTime(time_text(moment))
    if not zone:
        moment = _in_local_zone(moment)
    understood = local_time_text(moment)
    if moment > now:
        advice = "" if found["date"] else ". For an earlier day, include the date"
        raise ValueError(f"{understood} is in the future{advice}")
    return TypedPointInTime(time_text(moment), understood)


def _in_local_zone(naive: datetime) -> datetime:
    """Raises ValueError for a time that a daylight saving change skips or repeats."""
    first = datetime.fromtimestamp(naive.replace(fold=0).timestamp(), UTC).astimezone()
    second = datetime.fromtimestamp(naive.replace(fold=1).timestamp(), UTC).astimezone()
    if first == second:
        return first
    shown = f"{naive:%Y-%m-%d %H:%M}"
    if first.replace(tzinfo=None) != naive:
        raise ValueError(f"{shown} does not exist in local time, because the clocks were put forward")
    choices = f"{first.isoformat()} or {second.isoformat()}"
    raise ValueError(f"{shown} occurs twice in local time, because the clocks were set back. Use {choices}")
