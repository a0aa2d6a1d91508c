"""Size limits. Both encoding and decoding enforce them."""

from __future__ import annotations

from minicloud.kv.commands import MAX_KEY_BYTES, REVISION_BYTES
from minicloud.limits import MAX_VALUE_BYTES_LIMIT

MAX_INT = 2**63 - 1
"""Largest number in a line, so that any language can store it in a signed 64-bit integer."""

MAX_REVISIONS = 4096
"""Limit on the revisions in one precondition. An HTTP header line of 16 KiB cannot hold more."""

MAX_REQUEST_ID_CHARACTERS = 160
"""Longest request id (``Idempotency-Key``). Clients send up to 128 characters. The node adds a suffix if one request needs
several commands."""

MAX_FINGERPRINT_BYTES = 32
"""Longest fingerprint of a request: enough for a SHA-256 hash."""

MAX_MEMBERS = 64
"""Limit on the members of a configuration. Every pair of members has a link. With more members, heartbeats would take too long."""

MAX_ADDRESS_CHARACTERS = 320
"""Longest ``host:port``. A host name has up to 253 characters (RFC 1035, section 2.3.4)."""

MAX_CHUNK_BYTES = 256 * 1024
"""Limit on the snapshot bytes in one InstallSnapshot. At 1 Gbit/s, a chunk delays a heartbeat by only a few milliseconds."""

MAX_LINE_BYTES = 16 * 1024 * 1024
"""Longest line between peers, and longest record on disk. Enough for one entry with the largest value in base64."""

MAX_HANDSHAKE_LINE_BYTES = 4 * 1024
"""Longest line before a peer is authenticated, so that a stranger cannot fill the memory."""

MAX_DETAIL_CHARACTERS = 256
"""Longest explanation of a rejection. It becomes part of one log line."""


def base64_bytes(raw_bytes: int) -> int:
    """Return the size of that many bytes in padded base64 (RFC 4648, section 4)."""
    return (raw_bytes + 2) // 3 * 4


_FRAME_BYTES = 1024
"""Generous upper bound on the JSON overhead of a line: field names, quotes and numbers."""

MAX_COMMAND_BYTES = (
    base64_bytes(MAX_VALUE_BYTES_LIMIT) + 4 * MAX_KEY_BYTES + MAX_REVISIONS * REVISION_BYTES + _FRAME_BYTES
)
"""Longest encoded single-key command. The factor 4 allows for two keys (the command's and its fence's), each doubled by JSON
escaping. A key cannot grow more than that, because it contains no control characters."""

MAX_MANY_BYTES = MAX_LINE_BYTES - 16 * 1024
"""Longest encoded multi-key command. The other 16 KiB of a line are for the fields of the entry and the request id."""

_MAX_MEMBER_BYTES = 2 * MAX_ADDRESS_CHARACTERS + _FRAME_BYTES

assert MAX_COMMAND_BYTES + 2 * _FRAME_BYTES <= MAX_LINE_BYTES, "an entry with the largest value fits into a line"
assert base64_bytes(MAX_CHUNK_BYTES) + MAX_MEMBERS * _MAX_MEMBER_BYTES + _FRAME_BYTES <= MAX_LINE_BYTES, (
    "a chunk fits into a line"
)
assert MAX_DETAIL_CHARACTERS + _FRAME_BYTES <= MAX_HANDSHAKE_LINE_BYTES, "a rejection fits into a handshake line"
