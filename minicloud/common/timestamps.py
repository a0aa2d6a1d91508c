"""Unix times in milliseconds, as responses and the audit log show them."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from functools import lru_cache

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)

_LAST_MS = (datetime.max.replace(tzinfo=UTC) - EPOCH) // MILLISECOND


def time_text(time_ms: int) -> str | None:
    """Format a Unix time as RFC 3339. Return None for 0, which means unknown, and after 9999."""
    if not 0 < time_ms <= _LAST_MS:
        return None
    return f"{_second_text(time_ms // 1000)}.{time_ms % 1000:03}Z"


@lru_cache(maxsize=4)
def _second_text(time_s: int) -> str:
    """The audit log needs a time for nearly each write, and this is the slow part."""
    return (EPOCH + timedelta(seconds=time_s)).isoformat().removesuffix("+00:00")
