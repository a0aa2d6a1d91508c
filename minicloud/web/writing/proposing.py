"""How a route writes: the leader proposes a command, and a follower redirects or forwards."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial, wraps
from typing import Any, ClassVar, TypeAlias, TypeVar

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from minicloud.http.messages import UNCANCELLABLE, Response, Result
from minicloud.http.problems import Code
from minicloud.kv.commands import Command, Fence, RenewLease, RetryableCommand
from minicloud.kv.outcomes import Outcome
from minicloud.node.errors import NodeError, NotLeader
from minicloud.node.writes.preconditions import LeaderPrecondition
from minicloud.web.middleware.idempotency import only_once
from minicloud.web.options import KEY, REVISION, ClusterOptions, LeaderOptions, OptionKind, matching, option
from minicloud.web.problems import rejected
from minicloud.web.reading import confirmed
from minicloud.web.request import KvRequest
from minicloud.web.rights import authorize
from minicloud.web.site import Site
from minicloud.web.writing.attributions import attribution_of
from minicloud.web.writing.renewals import forward_renewal

_Command = TypeVar("_Command", bound=RetryableCommand | RenewLease)
_Outcome = TypeVar("_Outcome", bound=Outcome)
_Request = TypeVar("_Request", bound=KvRequest[Any])
_Respond: TypeAlias = Callable[[Site, _Command, Outcome], Result]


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
class WriteOptions(LeaderOptions):
    problems: ClassVar = (*LeaderOptions.problems, Code.FENCE_LOST)

    fence: Fence | None = option(_FENCE, "Only if this lock is still held. The format is `key:create_revision`.", None)


def begin_write(site: Site, request: KvRequest[LeaderOptions]) -> Response | None:
    """Redirect a write to the leader before its body is read, see ``Forwarder.redirect_early``."""
    if request.method == b"PUT":
        request.max_body_bytes = site.settings.max_value_bytes
    return site.forwarder.redirect_early(request)


def on_leader(
    function: Callable[[Site, _Request], Coroutine[Any, Any, Response]],
) -> Callable[[Site, _Request], Deferred[Response]]:
    """Decorate a route's coroutine so that a NotLeader error sends the whole request to the leader.

    The leader then runs the coroutine from the beginning, which would repeat any change that has
    been made already. So once the coroutine has changed anything, it must not raise NotLeader.
    Instead, it must raise a Problem that says what has been done (see ``Problem.amended``).

    PUT and DELETE of a key use ``propose`` instead of this decorator, because ``propose`` is
    faster.
    """

    @wraps(function)
    def respond(site: Site, request: _Request) -> Any:
        done: Any = Deferred.fromCoroutine(function(site, request))
        return done.addErrback(site.forwarder.try_leader, request)

    return respond


async def catch_up_as_leader(site: Site, timeout_s: float) -> None:
    """Wait until the store has all committed writes.

    This is for a write that must read first. Raises NotLeader if another node is the leader.
    """
    if site.node.follows_another_node:
        raise NotLeader(site.node.leader)
    # If this process was just paused, the request may be old: its client may have given up long
    # ago. Carrying it out now could overwrite newer writes, so ``check_age`` raises in that case.
    site.node.check_age()
    await confirmed(site.node, timeout_s)


async def commit(
    site: Site,
    request: KvRequest[ClusterOptions],
    command: Command,
    expected: type[_Outcome],
    precondition: LeaderPrecondition | None = None,
) -> _Outcome:
    """Propose a command in the name of the request's author, and wait for its outcome.

    Raises Problem if the outcome is not of the ``expected`` type.
    """
    outcome = await site.node.propose(command, request.options.timeout_s, attribution_of(site, request), precondition)
    if not isinstance(outcome, expected):
        raise rejected(outcome)
    return outcome


def propose(site: Site, request: KvRequest[LeaderOptions], command: _Command, respond: _Respond[_Command]) -> Result:
    """Propose a command, or send the request to the leader."""
    if request.token is not None:
        command = authorize(site.node.store, request, command)
    proposed = only_once(request, command) if b"idempotency-key" in request.headers else command
    on_outcome = partial(request.resume, _finish, site, request, command, respond)
    site.node.submit(proposed, request.options.timeout_s, on_outcome, attribution_of(site, request))
    return UNCANCELLABLE


def _finish(
    site: Site,
    request: KvRequest[LeaderOptions],
    command: _Command,
    respond: _Respond[_Command],
    outcome: Outcome | NodeError,
) -> Result:
    if not isinstance(outcome, NodeError):
        return respond(site, command, outcome)
    if isinstance(command, RenewLease):
        return forward_renewal(site, request, command, outcome, partial(respond, site, command))
    return site.forwarder.try_leader(Failure(outcome), request)
