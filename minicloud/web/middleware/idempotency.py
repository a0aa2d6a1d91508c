"""The header ``Idempotency-Key``: a write that a client repeats is applied only once.

The store remembers the outcome of each such write under its idempotency key, together with a
*fingerprint*: a hash of what the write asked for. If the key arrives again with the same
fingerprint, the store repeats the outcome. If the fingerprint differs, the outcome is KeyReused.
"""

from __future__ import annotations

from collections.abc import MutableMapping
from functools import cached_property
from hashlib import blake2b

import msgspec
from twisted.internet.defer import DeferredLock

from minicloud.http.problems import Code
from minicloud.kv.commands import IdempotentRequest, RenewLease, RetryableCommand
from minicloud.kv.outcomes import KeyReused, Outcome
from minicloud.kv.store import Store
from minicloud.web.problems import rejected
from minicloud.web.request import KvRequest
from minicloud.web.routing import Header

_WHOLE_REQUEST = 0  # The number for which ``_request_id`` adds no suffix.

_MAX_KEY_BYTES = 128

# Each route that calls ``propose`` declares this header.
IDEMPOTENCY_KEY = Header(
    "Idempotency-Key",
    "The same request with the same `Idempotency-Key` is applied only once. "
    "If the first attempt was refused, a later one may still be applied.",
    f"[ -~]{{1,{_MAX_KEY_BYTES}}}",
    (Code.IDEMPOTENCY_KEY_REUSED,),
)

# Returns a new hash object. Copying an empty hash object is faster than constructing a new one.
_new_fingerprint = blake2b(digest_size=16).copy

_encode_command = msgspec.msgpack.Encoder().encode


def only_once(
    request: KvRequest, command: RetryableCommand | RenewLease, number: int = 0
) -> RetryableCommand | RenewLease | IdempotentRequest:
    """If the request has an ``Idempotency-Key``, wrap the command so that it is applied only once.

    A request may propose several commands; ``number`` is this command's index. A retry numbers its
    commands the same way.
    """
    idempotency_key = request.headers.get(b"idempotency-key")
    if idempotency_key is None or isinstance(command, RenewLease):
        return command
    fingerprint = _new_fingerprint()
    fingerprint.update(_encode_command(command))
    return IdempotentRequest(_request_id(request, idempotency_key, number), fingerprint.digest(), command)


def was_applied(store: Store, command: RetryableCommand | RenewLease | IdempotentRequest) -> bool:
    """``command`` comes from ``only_once``.

    If it was applied, the request is a retry, and the store will only repeat the earlier outcome.
    """
    return isinstance(command, IdempotentRequest) and store.outcomes.get(command.id) is not None


class RememberedSteps:
    """Like :func:`only_once`, for a request whose commands differ between its attempts.

    The commands cannot identify such a request. So a retry is recognised by its body and by
    ``described``, which encodes the rest of the request, such as its route and options.
    """

    def __init__(self, request: KvRequest, described: bytes) -> None:
        self._request = request
        self._described = described
        self._key = request.headers.get(b"idempotency-key")

    @property
    def has_key(self) -> bool:
        """Without an ``Idempotency-Key``, the store does not remember the request's outcomes."""
        return self._key is not None

    @cached_property
    def _fingerprint(self) -> bytes:
        fingerprint = _new_fingerprint()
        fingerprint.update(self._described)
        fingerprint.update(self._request.body)
        return fingerprint.digest()

    def wrap(self, command: RetryableCommand, number: int) -> RetryableCommand | IdempotentRequest:
        """Return the command to propose as step ``number``, counted from 1.

        If another attempt has used that number for a different command, the outcome is KeyReused.
        """
        if self._key is None:
            return command
        of_command = _new_fingerprint()
        of_command.update(_encode_command(command))
        fingerprint = self._fingerprint + of_command.digest()
        return IdempotentRequest(_request_id(self._request, self._key, number), fingerprint, command)

    def wrap_final(self, command: RetryableCommand) -> RetryableCommand | IdempotentRequest:
        """The fingerprint covers only the request.

        So every attempt gets the outcome of the first one.
        """
        if self._key is None:
            return command
        return IdempotentRequest(_request_id(self._request, self._key, _WHOLE_REQUEST), self._fingerprint, command)

    def lock_in(self, locks: MutableMapping[str, DeferredLock]) -> DeferredLock:
        """Return the lock that all attempts of the request share."""
        if self._key is None:
            return DeferredLock()
        return locks.setdefault(_request_id(self._request, self._key, _WHOLE_REQUEST), DeferredLock())

    def final_outcome(self, store: Store) -> Outcome | None:
        return self.outcome_of(store, _WHOLE_REQUEST)

    def outcome_of(self, store: Store, number: int) -> Outcome | None:
        """Raises Problem (422) if a different request has used the same idempotency key."""
        if self._key is None:
            return None
        request_id = _request_id(self._request, self._key, number)
        earlier = store.outcomes.get(request_id)
        if earlier is None:
            return None
        if earlier.id != request_id or not earlier.fingerprint.startswith(self._fingerprint):
            raise rejected(KeyReused(earlier.revision))
        return earlier.outcome


def key_of_part(request: KvRequest, number: int) -> bytes | None:
    """Each part of a request, such as a batch of an import, needs its own ``Idempotency-Key``.

    A follower may forward it as a separate request.
    """
    idempotency_key = request.headers.get(b"idempotency-key")
    if idempotency_key is None or not number:
        return idempotency_key
    digest = _new_fingerprint()
    digest.update(idempotency_key)
    return b"minicloud-part:%b:%d" % (digest.hexdigest().encode("ascii"), number)


def _request_id(request: KvRequest, idempotency_key: bytes, number: int) -> str:
    """Return the name under which the store remembers an outcome. Raises Problem (400)."""
    text = idempotency_key.decode("latin-1")
    if not (0 < len(text) <= _MAX_KEY_BYTES and text.isascii() and text.isprintable()):
        raise Code.BAD_REQUEST("Idempotency-Key: expected 1 to 128 printable ASCII characters.")
    # If a request proposes several commands, each command after the first gets its number as a
    # suffix. A header cannot contain a newline, so the result cannot collide with a client's key.
    suffix = f"\n{number}" if number else ""
    # Each application has its own namespace of idempotency keys. Otherwise it could fetch another
    # application's outcome. The tab is a safe separator, because a client's key cannot contain one.
    owner = "" if request.token is None else f"{request.token.owner_id}\t"
    return owner + text + suffix
