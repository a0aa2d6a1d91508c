"""Reads the header ``Accept`` (RFC 9110, section 12.5.1)."""

from __future__ import annotations


def prefers_type(accept: str, wanted: str, usual: str) -> bool:
    """Return whether the header names ``wanted``, ranked no lower than ``usual``.

    A wildcard such as ``*/*`` names neither media type.
    """
    ranks = {wanted: 0.0, usual: 0.0}
    for item in accept.split(","):
        media_type, *parameters = (part.strip().lower() for part in item.split(";"))
        if media_type in ranks:
            ranks[media_type] = max(ranks[media_type], _rank(parameters))
    return ranks[wanted] > 0 and ranks[wanted] >= ranks[usual]


def _rank(parameters: list[str]) -> float:
    """Return the weight in the parameter ``q``: 1 if there is none, and 0 if it is not a number."""
    for parameter in parameters:
        name, _, value = parameter.partition("=")
        if name.strip() == "q":
            try:
                return float(value)
            except ValueError:
                return 0.0
    return 1.0
