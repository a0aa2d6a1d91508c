"""What has failed during a call, and which error ends it?"""

from __future__ import annotations

from attrs import define, field

from minicloud.client.errors import ClientError, ErrorResponse, FailedAttempt, OutcomeUnknown, Unavailable
from minicloud.client.requests import ClientRequest
from minicloud.client.responses import problem
from minicloud.client.routing.older_nodes import check_version, rejects_idempotency_key
from minicloud.client.routing.proxies import check_refusal
from minicloud.client.routing.retries import is_partly_done
from minicloud.client.routing.timeouts import TimeLimits
from minicloud.client.transports.interface import NodeResponse


@define
class Call:
    """The state of an unfinished call."""

    request: ClientRequest
    limits: TimeLimits
    attempts: dict[str, FailedAttempt] = field(factory=dict)
    """The failed attempts since the last pause, by server."""
    reasons: dict[str, FailedAttempt] = field(factory=dict)
    """By server: the failed attempt that the error shows."""
    unknown: FailedAttempt | None = None
    """The last attempt whose outcome is unknown."""
    has_reached: bool = False
    """Whether any attempt has reached a server."""

    def has_time_for(self, server: str, now: float) -> bool:
        """Return whether an attempt may begin.

        A write that gets no response has an unknown outcome. So while it is certain that nothing has changed, a retry begins only if
        there is time for its response.
        """
        left_s = self.limits.deadline - now
        if not self.reasons or not self.request.may_change or self.unknown is not None:
            return left_s > 0
        return left_s > self.limits.shortest_retry_s(server)

    def add(self, server: str, attempt: FailedAttempt, now: float) -> None:
        """Record a failed attempt at ``server``. After a redirect, ``attempt`` names another one."""
        self.attempts[attempt.server] = attempt
        was_cut_short = now >= self.limits.deadline and attempt.problem is None
        if not (was_cut_short and attempt.server in self.reasons):
            self.reasons[attempt.server] = attempt
        self.limits.note_failure(server, self.request, attempt, now)
        self.has_reached = self.has_reached or attempt.reached
        if attempt.uncertain:
            self.unknown = attempt
        elif attempt.problem is not None and rejects_idempotency_key(attempt.problem) and self.unknown is None:
            self.request = self.request.with_idempotency_key(None)
        if attempt.problem is not None and attempt.problem.code == "outcome_unknown":
            self.request = self.limits.stretch_read_timeout(self.request)

    def has_changed_nothing(self, refusal: NodeResponse) -> bool:
        """Return whether it is certain that no attempt has taken effect, not even in part."""
        found = problem(refusal)
        has_begun_import = "written" in found.document  # Its first batch may not be counted yet.
        return self.unknown is None and not is_partly_done(found) and not has_begun_import

    def finish(self, response: NodeResponse) -> NodeResponse:
        """Return the final response. If it is an error and an earlier attempt may have taken effect, raise OutcomeUnknown."""
        if response.status < 400:
            return response
        # With an Idempotency-Key, a 409 or 412 proves that the write failed. If an earlier attempt had succeeded, the node would have
        # responded to the retry with that attempt's result. A failed ``delete_prefix`` may still have deleted some keys.
        is_outcome = response.status in (409, 412) and not self.request.overwrites
        is_outcome = is_outcome or (response.status == 404 and problem(response).code == "lease_not_found")
        is_outcome = is_outcome or (response.status == 403 and _is_refused_everywhere(self.request, response))
        if self.request.is_idempotent:
            # No earlier attempt can have taken effect in a cluster that is too old for locks and leases.
            is_outcome = is_outcome or problem(response).code in ("unknown_path", "upgrade_needed")
        if self.unknown is not None and not is_outcome:
            refusal = ErrorResponse(response.server, problem(response))
            reason = f"{self.unknown.reason.rstrip('.')}. A retry was refused: {refusal.problem}"
            raise OutcomeUnknown(self.unknown.server, reason, self.unknown.problem) from refusal
        check_refusal(self.request, response)
        check_version(self.request, response)
        return response

    @property
    def is_unreachable(self) -> bool:
        """Whether no server could be reached so far. If so, the call fails early, because the addresses may be wrong."""
        needs_lookup = any(attempt.needs_lookup for attempt in self.attempts.values())
        return bool(self.attempts) and not (self.has_reached or needs_lookup)

    def error(self) -> ClientError:
        """Return the error to raise when giving up."""
        if self.unknown is not None:
            return OutcomeUnknown(self.unknown.server, self.unknown.reason, self.unknown.problem)
        return Unavailable(tuple(self.reasons.values()), timed_out=not self.is_unreachable)


def _is_refused_everywhere(request: ClientRequest, response: NodeResponse) -> bool:
    """Return whether a 403 proves that each earlier attempt was refused, too. A token's rights never change.

    That needs a request which names all its keys, and writes them at once. An import or an undo may
    get its 403 halfway, and the keys of a lease change.
    """
    right = problem(response).document.get("right")
    path = request.target.partition("?")[0]
    deletes_prefix = request.method == "DELETE" and path == "/kv"
    names_its_keys = deletes_prefix or path.startswith(("/kv/", "/locks/", "/txn", "/apply"))
    return right == "admin" or (right in ("read", "write") and names_its_keys)
