"""Forwards the renewal of a lease or a session, and repeats it if its leader is replaced meanwhile.

A follower repeats no other write that the leader may have got. But a second renewal only restarts
the TTL again, whereas a lost one can cost a program its lock.
"""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.defer import TimeoutError as DeferredTimeout
from twisted.python.failure import Failure

from minicloud.http.messages import Response, Result
from minicloud.http.problems import Code, Problem
from minicloud.http.tracebacks import drop_traceback
from minicloud.kv.commands import RenewLease
from minicloud.kv.outcomes import Outcome
from minicloud.node.errors import NodeError
from minicloud.web.forwarding.relay import outcome_unknown
from minicloud.web.request import KvRequest
from minicloud.web.site import Site
from minicloud.web.writing.attributions import attribution_of

_WITHOUT_RESPONSE = (Code.OUTCOME_UNKNOWN, Code.LEADER_UNREACHABLE)

# The lease is renewed, or it has ended. Either is true whatever became of the first attempt.
_CONCLUSIVE = (HTTPStatus.OK, HTTPStatus.NOT_FOUND)


def forward_renewal(
    site: Site, request: KvRequest[Any], command: RenewLease, error: NodeError, respond: Callable[[Outcome], Result]
) -> Deferred[Any]:
    """Like ``Forwarder.try_leader``, for a renewal that this node has refused with ``error``.

    If this node becomes the leader, it renews the lease itself, and ``respond`` makes the response.
    """
    node = site.node
    first_leader = (node.leader_id, node.term)

    async def repeat(timeout_s: float) -> Any:
        # If this process was paused, the client may be long gone, and its lease should expire.
        node.check_age(has_begun=True)
        renewed: Deferred[Any] = node.propose(command, timeout_s, attribution_of(site, request))
        renewed.addCallback(respond)
        renewed.addErrback(site.forwarder.try_leader, request)
        try:
            return await renewed.addTimeout(timeout_s, site.reactor)
        except DeferredTimeout:
            raise outcome_unknown() from None

    def repeat_if_leader_is_gone(failure: Failure) -> Deferred[Any] | Failure:
        problem = failure.value
        if not isinstance(problem, Problem) or problem.code not in _WITHOUT_RESPONSE:
            return failure
        left_s = request.started_at + request.options.timeout_s - site.now()
        if (node.leader_id, node.term) == first_leader or left_s <= 0:
            return failure
        drop_traceback(failure)
        repeated = Deferred.fromCoroutine(repeat(left_s))
        if problem.code == Code.OUTCOME_UNKNOWN:
            repeated.addBoth(_conclusive_or_unknown)
        return repeated

    forwarded: Deferred[Any] = fail(error).addErrback(site.forwarder.try_leader, request)
    return forwarded.addErrback(repeat_if_leader_is_gone)


def _conclusive_or_unknown(result: Response | Failure) -> Response | Failure:
    """Replace an error such as "nothing was written": the first attempt may have counted."""
    answer = result.value if isinstance(result, Failure) else result
    if isinstance(answer, Response | Problem) and answer.status not in _CONCLUSIVE:
        raise outcome_unknown()
    return result
