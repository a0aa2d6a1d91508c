"""Unix times in milliseconds, as responses and the audit log show them."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)

_LAST_MS = (datetime.max.replace(tzinfo=UTC) - EPOCH) // MILLISECOND


def time_text(time_ms: int) -> str | None:
    """Format a Unix time as RFC 3339. Return None for 0, which means unknown, and after 9999."""
    if not 0 < time_ms <= _LAST_MS:
        return None
    return (EPOCH + time_ms * MILLISECOND).isoformat(timespec="milliseconds").replace("+00:00", "Z")
