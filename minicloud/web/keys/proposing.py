"""Code shared by all writes: options, proposing, and forwarding to the leader."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from hashlib import blake2b
from typing import ClassVar, TypeAlias, TypeVar

import msgspec
from attrs import frozen
from twisted.python.failure import Failure

from minicloud.http.messages import Response, Result, Uncancellable, bad_request
from minicloud.kv.commands import (
    Add,
    Delete,
    DeletePrefix,
    Fence,
    Keyed,
    Outcome,
    Put,
    Transaction,
)
from minicloud.node.errors import NodeError
from minicloud.web.options import FLAG, KEY, REVISION, ClusterOptions, OptionKind, matching, option
from minicloud.web.problems import CHANGE_PROBLEMS, bad_parameter
from minicloud.web.request import KvRequest
from minicloud.web.routes import Header
from minicloud.web.services import Services

_IDEMPOTENCY_KEY_PATTERN = re.compile(rb"[ -~]{1,128}")

IDEMPOTENCY_KEY = Header(
    "Idempotency-Key",
    "The same request with the same `Idempotency-Key` is applied only once.",
    _IDEMPOTENCY_KEY_PATTERN.pattern.decode("ascii"),
    ("422 idempotency_key_reused",),
)
"""Each route that calls ``propose`` declares this header."""

_FINGERPRINT_BYTES = 16

_encode = msgspec.msgpack.Encoder().encode

OnceCommand: TypeAlias = Put | Delete | Add | DeletePrefix | Transaction
_Command = TypeVar("_Command", bound=OnceCommand)
_Respond: TypeAlias = Callable[[Services, _Command, Outcome], Result]

_PROPOSED = Uncancellable()


def _fence(text: str) -> Fence | None:
    key, _, number = text.rpartition(":")
    create_revision = REVISION.parse(number)
    return None if create_revision is None else Fence(KEY.parse(key), create_revision)


_FENCE = OptionKind(
    "a key, a colon and its create_revision, such as lock:17",
    _fence,
    matching(r"[^\u0000-\u001f\u007f-\u009f]+:[0-9]{1,18}", examples=["lock:17"]),
)


@frozen
class WriteOptions(ClusterOptions):
    """The options of all writes."""

    problems: ClassVar = ("307", "412 fence_lost", *CHANGE_PROBLEMS)

    forward: bool = option(FLAG, "A follower forwards the request to the leader.", False)
    redirect: bool = option(FLAG, "A follower redirects the client to the leader.", False)
    fence: Fence | None = option(_FENCE, "Only if this lock is still held. The format is `key:create_revision`.", None)

    def __attrs_post_init__(self) -> None:
        if self.forward and self.redirect:
            raise bad_parameter("forward and redirect cannot be combined")


def begin_write(site: Services, request: KvRequest) -> Response | None:
    """Redirect a write to the leader before its body is read.

    Return None if this node leads, cannot locate the leader, or will forward the write. Also return None if the write was forwarded to
    this node.
    """
    if request.method == b"PUT":
        request.max_body_bytes = site.settings.max_value_bytes
    leader = site.forwarder.other_leader()
    return None if leader is None or forwards(site, request) else site.forwarder.redirect_early(request, leader)


def forwards(site: Services, request: KvRequest) -> bool:
    """Return whether to forward a write instead of redirecting it.

    By default, a write with a token is forwarded, because HTTP clients drop ``Authorization`` on a redirect to another port.
    """
    options: WriteOptions = request.options
    if options.forward or options.redirect:
        return options.forward
    return site.settings.forward_writes or b"authorization" in request.headers


def propose(site: Services, request: KvRequest, command: _Command, respond: _Respond[_Command]) -> Result:
    """Propose a command, or send the request to the leader."""
    proposed = only_once(request, command) if b"idempotency-key" in request.headers else command
    on_outcome = partial(request.resume, _finish, site, request, command, respond)
    site.node.submit(proposed, request.options.timeout_s, on_outcome)
    return _PROPOSED


def _finish(
    site: Services, request: KvRequest, command: _Command, respond: _Respond[_Command], outcome: Outcome | NodeError
) -> Result:
    if not isinstance(outcome, NodeError):
        return respond(site, command, outcome)
    return site.forwarder.try_leader(Failure(outcome), request, forwards(site, request), request.options.timeout_s)


def only_once(request: KvRequest, command: OnceCommand, number: int = 0) -> OnceCommand | Keyed:
    """If the request has an ``Idempotency-Key``, wrap the command so that it is applied only once.

    A request may propose several commands; ``number`` is this command's index. A retry numbers its commands the same way.
    """
    if b"idempotency-key" not in request.headers:
        return command
    idempotency_key = request.headers[b"idempotency-key"]
    if not _IDEMPOTENCY_KEY_PATTERN.fullmatch(idempotency_key):
        raise bad_request("Idempotency-Key: expected 1 to 128 printable ASCII characters.")
    # Later commands need their own idempotency keys. Headers cannot contain a newline, so the suffix cannot collide with a client's key.
    suffix = f"\n{number}" if number else ""
    fingerprint = blake2b(_encode(command), digest_size=_FINGERPRINT_BYTES).digest()
    return Keyed(idempotency_key.decode("ascii") + suffix, fingerprint, command)
