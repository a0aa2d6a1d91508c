"""The timeouts of requests, and durations as users write them: ``500ms``, ``30s``, ``5m``, ``2h``."""

from __future__ import annotations

import re

DEFAULT_TIMEOUT_S = 10.0
"""How long a request waits for the cluster, unless the client sets another timeout."""

MAX_TIMEOUT_S = 300.0
"""Longest timeout that a client may set. It is limited because a waiting request occupies a connection."""

MAX_TTL_S = 1_000_000_000 * 3600.0
"""Longest ttl. Converted to milliseconds, it must fit into the ttl field of a log entry."""

PATTERN = r"([0-9]{1,13}(?:\.[0-9]{1,9})?)(ms|s|m|h)?"
"""What :func:`parse_seconds` accepts. It allows 13 digits before the decimal point, enough for MAX_TTL_S."""
_DURATION = re.compile(PATTERN)
_UNIT_S = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, None: 1.0}


def parse_ttl_ms(text: str) -> int | None:
    """Return a ttl in milliseconds, or None if the text is invalid or out of range (1 ms to MAX_TTL_S)."""
    seconds = parse_seconds(text) or 0.0
    return round(seconds * 1000) or None if seconds <= MAX_TTL_S else None


def format_ttl(seconds: float) -> str:
    """Format a remaining ttl, such as ``29.987s``. The result is at least 1 ms, so that :func:`parse_ttl_ms` accepts it."""
    return f"{max(seconds, 0.001):.3f}".rstrip("0").rstrip(".") + "s"


def parse_seconds(text: str) -> float | None:
    """Return a duration in seconds, or None if the text is invalid. A number without a unit is in seconds."""
    match = _DURATION.fullmatch(text)
    return float(match[1]) * _UNIT_S[match[2]] if match else None
