"""Base types for the messages and records that nodes send to each other and store on disk.

Each of these is encoded as one line of JSON. The packages ``raft`` and ``wire`` use these types.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

from msgspec import Meta, Struct

MAX_INT = 2**63 - 1  # With this limit, any language can store a line's numbers in signed 64-bit integers.

# A number that may be 0, such as a size or the last index of a log.
Count: TypeAlias = Annotated[int, Meta(ge=0, le=MAX_INT)]

# A number that is at least 1, such as the term or index of an entry.
Positive: TypeAlias = Annotated[int, Meta(ge=1, le=MAX_INT)]


class Line(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, gc=False):
    """Base of the structs for messages, entries and snapshots.

    They never form reference cycles, so ``gc=False`` is safe.
    """


class TaggedLine(Line, frozen=True, tag_field="type"):
    """Base of the structs that are identified by a ``type`` field."""
