"""``/locks``: waits for a lock, first come, first served. The holder renews and releases it with a fenced PUT and DELETE of its key.

A *ticket* names one acquisition. A client that chooses its own can keep its place over several requests. Otherwise the place lasts as
long as the request. The leader holds the waiting requests (:mod:`minicloud.node.waiters`).
"""

from __future__ import annotations

from functools import partial
from secrets import token_hex
from typing import Literal

import msgspec
from attrs import frozen
from twisted.internet.defer import CancelledError, Deferred
from twisted.python.failure import Failure

from minicloud.durations import MAX_TIMEOUT_S, format_ttl, parse_seconds
from minicloud.http.messages import Response, Result, json_line
from minicloud.http.problems import Code, Problem
from minicloud.kv.commands import Acquire, Leave
from minicloud.kv.outcomes import Acquired, DeleteDone, NotAcquired, Outcome
from minicloud.node.errors import NodeError, NodeStopping
from minicloud.web.limits import MAX_WAITER_SHARE
from minicloud.web.options import TIMEOUT, TTL, OptionKind, matching, one_of, option, percent_decode
from minicloud.web.problems import rejected
from minicloud.web.request import LOCK_TEMPLATE, WAITING_FOR_LOCK, KvRequest, decode_key
from minicloud.web.rights import authorize, writes_key
from minicloud.web.routes.items import VALUE_TYPE
from minicloud.web.routes.writes import DeleteDocument, LeaderOptions, begin_write, forwards
from minicloud.web.routing import Access, route
from minicloud.web.site import Site
from minicloud.wire.fields import is_id

_SLOWEST_LEADER = 1.1
"""The leader measures a forwarded wait with its own clock, which may be slower than ours by this factor."""

_TICKET = OptionKind(
    "1 to 64 letters, digits, dots, underscores and hyphens",
    lambda text: text if is_id(text) else None,
    matching("[A-Za-z0-9._-]{1,64}"),
)
_WAIT = OptionKind(
    f"0, or {TIMEOUT.expected}", lambda text: 0.0 if parse_seconds(text) == 0 else TIMEOUT.parse(text), TIMEOUT.schema
)


class LockDocument(msgspec.Struct):
    """Body of the response if a lock was acquired."""

    key: str
    fence: str
    """For ``?fence=``."""
    create_revision: int
    revision: int


@frozen
class AcquireOptions(LeaderOptions):
    """The options of a POST to a lock."""

    ttl_ms: int = option(TTL, "The lock expires after this time without a renewal.", name="ttl")
    wait_s: float = option(_WAIT, "How long to wait for the lock. By default 5 minutes.", MAX_TIMEOUT_S, name="wait")
    ticket: str = option(_TICKET, "A new random text. Requests with the same ticket share a place in the queue.", "")
    mode: Literal["try", "queue", "resume"] = option(
        one_of(**{mode: mode for mode in ("queue", "try", "resume")}),
        "`queue` joins the queue if necessary. `try` never waits. `resume` goes on only if the ticket has a place, or the lock.",
        "queue",
    )

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        if self.mode == "resume" and not self.ticket:
            raise Code.BAD_PARAMETER("mode=resume needs a ticket")


@frozen
class LeaveOptions(LeaderOptions):
    """The options of a DELETE of a lock."""

    ticket: str = option(
        _TICKET,
        "The ticket that gives up.",
        if_missing="without one, release a lock with DELETE /kv/<key>?fence=<fence>",
    )


def _begin(site: Site, request: KvRequest[LeaderOptions]) -> Response | None:
    request.key = decode_key(request.rest)
    request.max_body_bytes = site.settings.max_value_bytes
    return begin_write(site, request)


@route(
    "POST",
    LOCK_TEMPLATE,
    Access.WRITER,
    options=AcquireOptions,
    body=VALUE_TYPE,
    returns=LockDocument,
    otherwise=(Code.LOCK_TAKEN, Code.TOO_MANY, Code.STORE_FULL),
    begin=_begin,
    rights=writes_key,
)
def acquire_lock(site: Site, request: KvRequest[AcquireOptions]) -> Result:
    """Wait for a lock, and take it. The body becomes the value of its key."""
    options = request.options
    if not options.wait_s or options.mode == "try":
        return Deferred.fromCoroutine(_acquire(site, request, 0.0))
    if site.is_stopping:
        raise NodeStopping
    request.route = WAITING_FOR_LOCK
    waiting = Deferred.fromCoroutine(_acquire(site, request, options.wait_s))
    site.lock_waits[waiting] = None
    return waiting.addBoth(partial(_end_wait, site, waiting))


def _end_wait(site: Site, waiting: Deferred[Response], result: Response | Failure) -> Response | Failure:
    del site.lock_waits[waiting]
    if not (isinstance(result, Failure) and result.check(CancelledError)):
        return result
    if site.is_stopping:
        raise NodeStopping
    raise Code.BAD_REQUEST("The client has closed its side of the connection. Keep it open while you wait for a lock.")


async def _acquire(site: Site, request: KvRequest[AcquireOptions], wait_s: float) -> Response:
    options, key = request.options, request.key
    until_s, may_wait_here = site.now() + wait_s, wait_s and site.forwarder.other_leader() is None
    try:
        outcome = await _take_turn(site, request, wait_s)
    except NodeError as error:
        if may_wait_here:
            wait_s = max(0.0, until_s - site.now())
            _shorten_wait(request, wait_s)
        return await _try_leader(site, request, error, wait_s)
    if isinstance(outcome, NotAcquired):
        raise _lock_taken(key, outcome, outcome.is_queued and bool(options.ticket))
    if not isinstance(outcome, Acquired):
        raise rejected(outcome)
    site.operations.puts += 1
    document = LockDocument(key, f"{key}:{outcome.create_revision}", outcome.create_revision, outcome.revision)
    return Response(200, json_line(document), identity_lines=site.identity_lines(outcome.revision))


def _shorten_wait(request: KvRequest[AcquireOptions], left_s: float) -> None:
    """Change the target for a redirect or for forwarding, so that the next leader waits only for the time that is left."""
    others = [part for part in request.query.split(b"&") if percent_decode(part.partition(b"=")[0]) != b"wait"]
    request.query = b"&".join([*others, b"wait=" + format_ttl(left_s).encode("ascii")])
    request.target = request.target.partition(b"?")[0] + b"?" + request.query


async def _take_turn(site: Site, request: KvRequest[AcquireOptions], wait_s: float) -> Outcome:
    options, key, node = request.options, request.key, site.node
    ticket = options.ticket or token_hex(16)
    if wait_s and site.forwarder.other_leader() is None:
        now = node.store.not_acquired(key, ticket)
        if now.is_permanent and not now.is_queued:
            wait_s = 0.0  # It is probably no lock at all. Say so, instead of waiting in silence.
        elif not node.store.has_turn(key, ticket):
            _check_room(site)
    mode = options.mode if options.ticket or wait_s else "try"
    command = authorize(node.store, request, Acquire(key, request.body, options.ttl_ms, ticket, mode))
    outcome = None
    try:
        outcome = await node.acquire(command, wait_s, options.timeout_s)
        return outcome
    finally:
        may_have_place = outcome is None or (isinstance(outcome, NotAcquired) and outcome.is_queued)
        if may_have_place and not options.ticket:
            # Nobody else knows this ticket. If this fails, the next leader drops it, or the lock expires.
            leaving = node.leave(Leave(key, (ticket,), releases=True), options.timeout_s)
            leaving.addErrback(lambda failure: failure.trap(NodeError))


def _check_room(site: Site) -> None:
    limit = int(site.settings.max_connections * MAX_WAITER_SHARE)
    if len(site.lock_waits) >= limit:
        raise Code.OVERLOADED(f"{limit} requests wait for locks already.")


def _lock_taken(key: str, outcome: NotAcquired, is_queued: bool) -> Problem:
    if outcome.is_permanent:
        detail = f"The key {key!r} never expires, so it is not a lock. Use another name, or delete the key."
    else:
        detail = "Another client holds the lock, or comes first."
    return Code.LOCK_TAKEN(
        detail, queued=is_queued, permanent=outcome.is_permanent, current_revision=outcome.current_revision
    )


async def _try_leader(site: Site, request: KvRequest[LeaderOptions], error: NodeError, wait_s: float = 0.0) -> Response:
    timeout_s = request.options.timeout_s + wait_s * _SLOWEST_LEADER
    result = site.forwarder.try_leader(Failure(error), request, forwards(site, request), timeout_s)
    if isinstance(result, Failure):
        raise error
    return await result if isinstance(result, Deferred) else result


@route(
    "DELETE",
    LOCK_TEMPLATE,
    Access.WRITER,
    options=LeaveOptions,
    returns=DeleteDocument,
    is_vital=True,
    begin=_begin,
    rights=writes_key,
)
def leave_lock(site: Site, request: KvRequest[LeaveOptions]) -> Result:
    """Leave the queue of a lock. If the ticket holds the lock, release it."""
    return Deferred.fromCoroutine(_leave(site, request))


async def _leave(site: Site, request: KvRequest[LeaveOptions]) -> Response:
    options = request.options
    command = authorize(site.node.store, request, Leave(request.key, (options.ticket,), releases=True))
    try:
        outcome = await site.node.leave(command, options.timeout_s)
    except NodeError as error:
        return await _try_leader(site, request, error)
    assert isinstance(outcome, DeleteDone), "a Leave is never rejected"
    site.operations.deletes += outcome.deleted
    document = DeleteDocument(request.key, outcome.revision, outcome.deleted)
    return Response(200, json_line(document), identity_lines=site.identity_lines(outcome.revision))
