"""Ranges of keys in the store's order.

Keys are ordered by their UTF-8 bytes. Python compares strings by code point, which gives the same
order (RFC 3629, section 1). Keys with the same prefix are adjacent.
"""

from __future__ import annotations

from attrs import frozen

_LAST_CHARACTER = "\U0010ffff"


def end_of_prefix(prefix: str) -> str | None:
    """Return the smallest string that sorts after every string with that prefix, or None.

    The result is the prefix with its last character incremented. A trailing U+10FFFF cannot be
    incremented, so it is removed first.

    Use the result only for comparisons. It may end in a lone surrogate, which sorts correctly but
    is not valid in a key.
    """
    kept = prefix.rstrip(_LAST_CHARACTER)
    return kept[:-1] + chr(ord(kept[-1]) + 1) if kept else None


@frozen
class KeyRange:
    """The keys that begin with ``prefix``, with an optional lower bound."""

    prefix: str = ""
    start: str = ""  # Inclusive lower bound.
    after: str | None = None  # Exclusive lower bound: the last key of the previous page.

    @property
    def first(self) -> str:
        return max(self.prefix, self.start, self.after or "")

    @property
    def includes_first(self) -> bool:
        """Whether a key that equals ``first`` is in the range."""
        return self.after is None or self.after < self.first

    @property
    def end(self) -> str | None:
        return end_of_prefix(self.prefix)
