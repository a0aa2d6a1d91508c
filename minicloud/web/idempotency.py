"""The header ``Idempotency-Key``: a write that a client repeats is applied only once."""

from __future__ import annotations

from hashlib import blake2b

import msgspec

from minicloud.http.problems import Code
from minicloud.kv.commands import IdempotentRequest, RenewLease, RetryableCommand
from minicloud.web.request import KvRequest
from minicloud.web.routing import Header

_MAX_KEY_BYTES = 128

IDEMPOTENCY_KEY = Header(
    "Idempotency-Key",
    "The same request with the same `Idempotency-Key` is applied only once.",
    f"[ -~]{{1,{_MAX_KEY_BYTES}}}",
    (Code.IDEMPOTENCY_KEY_REUSED,),
)
"""Each route that calls ``propose`` declares this header."""

_new_fingerprint = blake2b(digest_size=16).copy
"""Copying a hash is faster than making one."""

_encode_command = msgspec.msgpack.Encoder().encode


def only_once(
    request: KvRequest, command: RetryableCommand | RenewLease, number: int = 0
) -> RetryableCommand | RenewLease | IdempotentRequest:
    """If the request has an ``Idempotency-Key``, wrap the command so that it is applied only once.

    A request may propose several commands; ``number`` is this command's index. A retry numbers its commands the same way.
    """
    idempotency_key = request.headers.get(b"idempotency-key")
    if idempotency_key is None or isinstance(command, RenewLease):
        return command
    text = idempotency_key.decode("latin-1")
    if not (0 < len(text) <= _MAX_KEY_BYTES and text.isascii() and text.isprintable()):
        raise Code.BAD_REQUEST("Idempotency-Key: expected 1 to 128 printable ASCII characters.")
    # Later commands need their own idempotency keys. Headers cannot contain a newline, so the suffix cannot collide with a client's key.
    suffix = f"\n{number}" if number else ""
    # Each token has its own idempotency keys, or it could fetch another's outcome. A client's key cannot contain a tab.
    owner = "" if request.token is None else f"{request.token.owner_id}\t"
    fingerprint = _new_fingerprint()
    fingerprint.update(_encode_command(command))
    return IdempotentRequest(owner + text + suffix, fingerprint.digest(), command)
