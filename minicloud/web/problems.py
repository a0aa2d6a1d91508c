"""Turns errors of the node and the store into Problems: HTTP error responses (RFC 9457). Also builds Problems that modules share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from attrs import evolve

from minicloud.http.messages import RETRY_SOON, Problem, bad_request, overloaded
from minicloud.kv.outcomes import (
    FenceLost,
    KeyReused,
    NoLease,
    NotANumber,
    Outcome,
    PreconditionNotMet,
    RestoreLost,
    ResultsTooLarge,
    TooMany,
)
from minicloud.kv.tokens import Token
from minicloud.node import errors
from minicloud.raft.configuration import Member

CLUSTER_PROBLEMS = tuple(
    f"503 {code}" for code in ("no_leader", "not_leader", "removed", "starting", "stopping", "suspended")
)
"""The errors of any request that needs the cluster."""

CHANGE_PROBLEMS = (
    *CLUSTER_PROBLEMS,
    *(f"503 {code}" for code in ("leader_unconfirmed", "leader_unreachable", "proposal_lost", "upgrade_needed")),
    "504 outcome_unknown",
)
"""The errors of any write or membership change."""


def bad_parameter(detail: str) -> Problem:
    """Return a 400 about the query string."""
    return bad_request(detail, "bad_parameter", "Bad query parameter")


def bad_condition(detail: str) -> Problem:
    """Return a 400 about a conditional header."""
    return bad_request(detail, "bad_condition", "Bad condition")


def unavailable(code: str, title: str, detail: str, leader: Member | None = None) -> Problem:
    """Return a 503: nothing was changed, and the request may succeed soon. ``leader`` tells the client where to retry."""
    extra = {} if leader is None else {"leader": leader.node_id, "leader_http": leader.http_addr}
    return Problem(503, code, title, detail, retryable=True, header_lines=RETRY_SOON, extra=extra)


def no_leader() -> Problem:
    """Return a 503: there is currently no leader to serve the request."""
    return unavailable("no_leader", "No leader", "No leader is known at the moment; an election may be under way.")


def removed() -> Problem:
    """Return a 503: this node was removed, and will not find a leader."""
    return unavailable("removed", "Node was removed", "This node was removed from its cluster; ask a member.")


def not_leader(leader: Member | None, detail: str = "This node does not lead.") -> Problem:
    """Return a 503: only the leader can serve the request."""
    return unavailable("not_leader", "Not the leader", detail, leader)


def unauthorized(detail: str) -> Problem:
    """Return a 401: the request has no valid token (RFC 6750, section 3)."""
    return Problem(401, "unauthorized", "Unauthorized", detail, header_lines=b"WWW-Authenticate: Bearer\r\n")


def token_gone(token: Token) -> Problem:
    """Return a 401 for a request that began while its token was valid."""
    return unauthorized(f"The token {token.name!r} was revoked, or has expired.")


class Unconfirmed(Problem):
    """A 503: this node's store may be too old to judge a request. The Site catches up with the leader, and tries once more."""

    @classmethod
    def of(cls, what: str, reason: str = "") -> Unconfirmed:
        """Return the problem for a token or a lease."""
        detail = f"This node cannot check the {what} before it has caught up with the leader. {reason}".rstrip()
        return cls(503, "not_caught_up", "Not caught up", detail, retryable=True, header_lines=RETRY_SOON)


def outcome_unknown(detail: str) -> Problem:
    """Return a 504: the write may or may not be carried out."""
    return Problem(504, "outcome_unknown", "Outcome unknown", detail)


def rejected(outcome: Outcome | ResultsTooLarge) -> Problem:
    """Return the problem for a committed command that the store rejected."""
    match outcome:
        case PreconditionNotMet():
            return condition_failed(outcome.current_revision)
        case FenceLost():
            detail = (
                f"The lock {outcome.key!r} is not held with that create_revision any longer, so the write was rejected."
            )
            return Problem(
                412, "fence_lost", "Lock is lost", detail, extra={"create_revision": outcome.create_revision}
            )
        case NotANumber():
            detail = "The sum has more than 64 bits." if outcome.overflows else "The value is not a decimal integer."
            extra = {"current_revision": outcome.current_revision}
            return Problem(409, "not_a_number", "Not a number", detail, extra=extra)
        case ResultsTooLarge():
            detail = f"A transaction may read at most {outcome.limit_bytes} bytes of values."
            return Problem(409, "results_too_large", "Results too large", detail)
        case KeyReused():
            detail = f"Another request used this Idempotency-Key at revision {outcome.revision}; use a new one for each request."
            extra = {"revision": outcome.revision}
            return Problem(422, "idempotency_key_reused", "Idempotency-Key reused", detail, extra=extra)
        case NoLease():
            detail = f"The lease {outcome.lease} has expired, was revoked, or never existed; nothing was changed."
            return Problem(404, "lease_not_found", "Lease not found", detail, extra={"lease": outcome.lease})
        case TooMany():
            detail = f"The limit of {outcome.limit} {outcome.what} is reached; nothing was changed."
            return Problem(409, "too_many", "Too many", detail, extra={"limit": outcome.limit})
        case RestoreLost():
            detail = "A newer restore replaced this one, or no data arrived for too long; nothing was changed."
            return Problem(409, "restore_lost", "Restore was dropped", detail)
    raise AssertionError(f"this command cannot have the outcome {outcome}")


def with_progress(error: Exception, **done: int) -> Exception:
    """Convert an error to a Problem, and add the request's progress so far, such as ``written=1000``."""
    problem = explain(error)
    return error if problem is None else evolve(problem, extra={**problem.extra, **done})


def condition_failed(current_revision: int | None) -> Problem:
    """Return a 412. ``current_revision`` is None if the key does not exist."""
    if current_revision is None:
        detail, header_lines = "The key does not exist.", b""
    else:
        detail, header_lines = f"The key is at revision {current_revision}.", b'ETag: "%d"\r\n' % current_revision
    extra = {"current_revision": current_revision}
    return Problem(412, "precondition_failed", "Precondition failed", detail, header_lines=header_lines, extra=extra)


_NODE_ERRORS: dict[type[errors.NodeError], Callable[[Any], Problem]] = {
    errors.NotLeader: lambda error: no_leader() if error.leader is None else not_leader(error.leader),
    errors.ProposalUnresolved: lambda error: outcome_unknown(
        "The change was proposed, but this node does not know whether it was committed."
    ),
    errors.ProposalLost: lambda error: unavailable(
        "proposal_lost",
        "Leadership changed",
        "A new leader replaced the proposal: it was not applied, and never will be.",
        error.leader,
    ),
    errors.Overloaded: lambda error: overloaded(f"{error.pending} proposals are pending; nothing was proposed."),
    errors.OutcomesFull: lambda error: overloaded(
        "The store has no room for another Idempotency-Key; nothing was proposed."
    ),
    errors.ResultsFull: lambda error: overloaded(
        f"The store has no room to remember the {error.result_bytes} bytes that this transaction returns; nothing was proposed. "
        "Read less, wait a minute, or send it without an Idempotency-Key."
    ),
    errors.StoreFull: lambda error: Problem(
        507,
        "store_full",
        "Store is full",
        error.detail,
        extra={"store_bytes": error.store_bytes, "max_store_bytes": error.max_store_bytes},
    ),
    errors.UpgradeNeeded: lambda error: unavailable(
        "upgrade_needed",
        "Upgrade needed",
        "A member runs an older version that cannot do this; nothing was proposed. It waits for that upgrade.",
    ),
    errors.ReadTimeout: lambda error: Problem(504, "read_timeout", "Read timed out", error.detail, retryable=True),
    errors.HistoryCompacted: lambda error: Problem(
        410,
        "compacted",
        "Changes are gone",
        f"This node knows only the changes after revision {error.revision}; resume on another node, or begin again with ?initial.",
        extra={"compacted_revision": error.revision},
    ),
    errors.ChangeInProgress: lambda error: Problem(
        409,
        "change_in_progress",
        "Membership change in progress",
        "The last membership change is not committed yet; only one can be made at a time.",
        retryable=True,
        header_lines=RETRY_SOON,
    ),
    errors.UnknownMember: lambda error: Problem(
        404, "unknown_member", "Unknown member", f"No member is called {error.node_id!r}."
    ),
    errors.UnknownCluster: lambda error: Problem(
        404,
        "unknown_cluster",
        "Unknown cluster",
        f"This node has not met another cluster with the id {error.cluster_id!r}. 'cloudctl status' shows the ids.",
    ),
    errors.QuorumAtRisk: lambda error: Problem(
        409, "quorum_at_risk", "Quorum at risk", f"{error.detail} To make the change anyway, set force."
    ),
    errors.ChangeRejected: lambda error: Problem(409, "change_refused", "Membership change refused", error.detail),
    errors.TransferFailed: lambda error: Problem(
        504 if error.has_begun else 409,
        "transfer_failed",
        "Leadership was not transferred",
        error.detail,
        retryable=True,
    ),
    errors.NodeStopping: lambda error: unavailable(
        "stopping", "Node is stopping", "This node is shutting down; ask another."
    ),
    errors.NodeStarting: lambda error: unavailable(
        "starting", "Node is starting", "This node has just been started; ask again in a moment, or ask another."
    ),
    errors.Suspended: lambda error: unavailable("suspended", "Node is suspended", error.detail),
}


def explain(error: BaseException) -> Problem | None:
    """Return the problem for an exception, or None if the exception is unexpected."""
    if isinstance(error, Problem):
        return error
    explanation = _NODE_ERRORS.get(type(error)) if isinstance(error, errors.NodeError) else None
    return None if explanation is None else explanation(error)
