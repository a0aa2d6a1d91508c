"""Size limits. Both encoding and decoding enforce them."""

from __future__ import annotations

from minicloud.kv.commands import MAX_KEY_BYTES, REVISION_BYTES
from minicloud.limits import MAX_VALUE_BYTES_LIMIT

MAX_INT = 2**63 - 1
"""Largest number in a line: terms, indexes, revisions and sizes fit in a signed 64-bit integer in any language."""

MAX_REVISIONS = 4096
"""Limit on the revisions in one precondition. An HTTP header line of 16 KiB cannot hold more."""

MAX_REQUEST_ID_CHARACTERS = 160
"""Longest id of a request that is applied only once. Clients send up to 128 characters. The rest is for a suffix, if one
request takes several commands."""

MAX_FINGERPRINT_BYTES = 32
"""Longest fingerprint of such a request: enough for a SHA-256 hash."""

MAX_MEMBERS = 64
"""Limit on the members of a configuration. Each has a link to every other one: with more, heartbeats would take too much time."""

MAX_ADDRESS_CHARACTERS = 320
"""Longest ``host:port``, with some reserve: a host name has up to 253 characters (RFC 1035, section 2.3.4), an IPv6 address
fewer."""

MAX_CHUNK_BYTES = 256 * 1024
"""Limit on the snapshot bytes in one InstallSnapshot: a heartbeat behind it waits a few milliseconds on a 1 Gbit/s link."""

MAX_LINE_BYTES = 16 * 1024 * 1024
"""Longest line between peers, and longest record on disk. It holds one entry with the largest value allowed, in base64."""

MAX_HANDSHAKE_LINE_BYTES = 4 * 1024
"""Longest line before a peer is authenticated, so that a stranger cannot fill the memory."""

MAX_DETAIL_CHARACTERS = 256
"""Longest explanation of a rejection. It becomes part of one log line."""


def base64_bytes(raw_bytes: int) -> int:
    """Return the size of that many bytes in padded base64 (RFC 4648, section 4)."""
    return (raw_bytes + 2) // 3 * 4


_FRAME_BYTES = 1024
"""Reserve for the names, quotes and numbers around the large part of a line. Lines need much less."""

MAX_COMMAND_BYTES = (
    base64_bytes(MAX_VALUE_BYTES_LIMIT) + 4 * MAX_KEY_BYTES + MAX_REVISIONS * REVISION_BYTES + _FRAME_BYTES
)
"""Longest encoded single-key command. MAX_KEY_BYTES counts four times: the fence may name a second key, and JSON escaping can
double the size of each key. Only control characters would grow more, and keys cannot contain them."""

MAX_MANY_BYTES = MAX_LINE_BYTES - 16 * 1024
"""Longest encoded command for many keys. The other 16 KiB of a line are for the fields of the entry and the request id."""

_MAX_MEMBER_BYTES = 2 * MAX_ADDRESS_CHARACTERS + _FRAME_BYTES

assert MAX_COMMAND_BYTES + 2 * _FRAME_BYTES <= MAX_LINE_BYTES, "an entry with the largest value fits into a line"
assert base64_bytes(MAX_CHUNK_BYTES) + MAX_MEMBERS * _MAX_MEMBER_BYTES + _FRAME_BYTES <= MAX_LINE_BYTES, (
    "a chunk fits into a line"
)
assert MAX_DETAIL_CHARACTERS + _FRAME_BYTES <= MAX_HANDSHAKE_LINE_BYTES, "a rejection fits into a handshake line"
