"""Finds a date or a time in ISO 8601 that pydantic has taken for a number of seconds.

A "before" validator gets ``20270104`` unconverted. If it passes that on, pydantic reads a day in
1970, whereas the same field without the validator is the 4th of January 2027.
"""

from __future__ import annotations

import re
from collections.abc import Set
from contextlib import suppress
from datetime import UTC, datetime, time, timedelta
from typing import Any

from minicloud.client.settings.binding.slots import Slot

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

# ``fromisoformat`` alone is too lenient: it also reads some timestamps in milliseconds.
_DATE = re.compile(r"[0-9]{8}")
_TIME = re.compile(r"([0-9]{2}){1,3}")


def refuse_if_read_as_seconds(slot: Slot, result: Any) -> None:
    """Record a fault if pydantic has misread the slot's text. ``result`` is its final value."""
    if isinstance(result, Set):  # The items have lost their positions.
        for inner in slot.inner.values():
            digits = _unconverted_text(inner)
            if _DATE.fullmatch(digits) or _TIME.fullmatch(digits):
                for item in result:
                    refuse_if_read_as_seconds(inner, item)
    elif isinstance(result, datetime | time) and _is_misread(_unconverted_text(slot), result):
        example = "10:30" if isinstance(result, time) else "2027-01-04"
        slot.refuse(f"pydantic takes digits alone for seconds, so use separators, as in {example}", "ambiguous")


def _unconverted_text(slot: Slot) -> str:
    return str(slot.value).strip() if slot.may_stay_unconverted and isinstance(slot.value, str | int) else ""


def _is_misread(digits: str, result: datetime | time) -> bool:
    if not (_TIME if isinstance(result, time) else _DATE).fullmatch(digits):
        return False
    as_seconds = _EPOCH + timedelta(seconds=int(digits))
    with suppress(ValueError):  # It is not ISO 8601.
        # An "after" validator may have dropped or changed the time zone.
        if isinstance(result, time):
            return result.replace(tzinfo=None) == as_seconds.time() != time.fromisoformat(digits)
        return as_seconds in (result, result.replace(tzinfo=UTC)) and as_seconds != datetime.fromisoformat(digits)
    return False
