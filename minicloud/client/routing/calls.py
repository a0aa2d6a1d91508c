"""The state of one call while ``routing`` tries its servers: what has failed, how much time is left, and which error ends it."""

from __future__ import annotations

from math import inf

from attrs import define, evolve, field

from minicloud.client.errors import ClientError, ErrorResponse, FailedAttempt, OutcomeUnknown, Unavailable
from minicloud.client.requests import ClientRequest
from minicloud.client.responses import problem
from minicloud.client.routing.older_nodes import check_version, rejects_idempotency_key
from minicloud.client.routing.proxies import check_refusal
from minicloud.client.transports.interface import NodeResponse
from minicloud.common.durations import MAX_TIMEOUT_S
from minicloud.common.limits import CONNECT_TIMEOUT_S

SILENCE_S = 2.0
"""Seconds without any data from a server before the client tries the next one. Keeps a frozen server from using up the whole timeout."""

REPEAT_S = 50.0
"""How long a write with an unknown outcome is retried, in seconds. Nodes remember an Idempotency-Key for 60 s. A retry that arrived
later could apply the write a second time."""

RESPONSE_MARGIN_S = 0.25
"""Seconds by which the node's timeout is shorter than the client's. The node times out first, so the client still gets its response.
That response says whether a write may have taken effect."""

SHORTEST_RETRY_S = 2 * RESPONSE_MARGIN_S
"""A refused write is not retried in less time than this, or than a quarter of its timeout. The response might come too late."""


@define
class Call:
    """The state of an unfinished call."""

    request: ClientRequest
    started_at: float
    deadline: float
    longest_silence_s: float
    """Up to which ``silence_s`` may grow."""
    extra_s: float = 0.0
    """Time for the node's work, which is not in ``deadline`` until a live node is found."""
    ping_s: float = SILENCE_S
    """How long a server may take to respond to a ping."""
    attempts: dict[str, FailedAttempt] = field(factory=dict)
    """The failed attempts since the last pause, by server."""
    reasons: dict[str, FailedAttempt] = field(factory=dict)
    """By server: the failed attempt that the error shows."""
    refusal_s: dict[str, float] = field(factory=dict)
    """By server: how long it took to refuse the request, unless it was waiting for its ``?timeout=``."""
    unknown: FailedAttempt | None = None
    """The last attempt whose outcome is unknown."""
    has_reached: bool = False
    """Whether any attempt has reached a server."""
    attempted_at: float = 0.0
    """When the latest attempt began."""

    def add_extra_time(self) -> None:
        """Move the deadline by ``extra_s``, once."""
        self.deadline += self.extra_s
        self.extra_s = 0.0

    def has_time_for(self, server: str, now: float) -> bool:
        """Return whether an attempt may begin.

        A write that gets no response has an unknown outcome. So while it is certain that nothing has changed, a retry begins only if
        there is time for its response.
        """
        left_s = self.deadline - now
        if not self.reasons or not self.request.may_change or self.unknown is not None:
            return left_s > 0
        usual_s = min(SHORTEST_RETRY_S, (self.deadline - self.started_at) / 4)
        return left_s > max(usual_s, 1.5 * self.refusal_s.get(server, 0.0))

    def has_time_to_repeat(self, now: float) -> bool:
        """Return whether the request could still be sent again, if its attempt were left now."""
        return not self.request.may_change or now + SILENCE_S < self.started_at + REPEAT_S

    def add(self, server: str, attempt: FailedAttempt, now: float) -> None:
        """Record a failed attempt at ``server``. After a redirect, ``attempt`` names another one."""
        self.attempts[attempt.server] = attempt
        was_cut_short = now >= self.deadline and attempt.problem is None
        if not (was_cut_short and attempt.server in self.reasons):
            self.reasons[attempt.server] = attempt
        allowed_s = min(self.request.silence_s or SILENCE_S, self.deadline - self.attempted_at)
        if attempt.problem is not None and now - self.attempted_at < node_wait_s(allowed_s):
            self.refusal_s[server] = now - self.attempted_at
        self.has_reached = self.has_reached or attempt.reached
        if attempt.uncertain:
            self.unknown = attempt
            self.deadline = min(self.deadline, self.started_at + REPEAT_S)
        elif attempt.problem is not None and rejects_idempotency_key(attempt.problem) and self.unknown is None:
            self.request = self.request.with_idempotency_key(None)
        if attempt.problem is not None and attempt.problem.code == "outcome_unknown":
            self.allow_more_time()

    def allow_more_time(self, has_addresses: bool = False) -> None:
        """Double a shortened ``silence_s``. Otherwise, no attempt could succeed on a cluster that is slow, but works.

        ``has_addresses``: whether the server's name has several. They may all belong to one slow node.
        """
        if self.request.silence_s is not None or has_addresses:
            self.request = evolve(
                self.request, silence_s=min(2 * (self.request.silence_s or SILENCE_S), self.longest_silence_s)
            )

    def allow_slower_pings(self, round_s: float) -> None:
        """Double ``ping_s`` after a round without a response, if a ping may have timed out. Refused connections take no time."""
        if round_s >= self.ping_s:
            self.ping_s *= 2

    def allow_slower_connections(self) -> bool:
        """Double ``connect_s`` if no server was reached, but one might be with more time. Return whether that is so."""
        is_slow = not self.has_reached and any(attempt.needs_time for attempt in self.attempts.values())
        had_s = self.request.connect_s or min(CONNECT_TIMEOUT_S, self.request.silence_s or inf)
        self.request = evolve(self.request, connect_s=2 * had_s if is_slow else None)
        return is_slow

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
    names_its_keys = path.startswith(("/kv/", "/locks/", "/txn", "/apply")) or (request.method, path) == (
        "DELETE",
        "/kv",
    )
    return right == "admin" or (right in ("read", "write") and names_its_keys)


def node_wait_s(silence_s: float) -> float:
    """Return how long a node may wait for other nodes. It is shorter than the client's ``silence_s``."""
    return min(max(silence_s - RESPONSE_MARGIN_S, silence_s / 2), MAX_TIMEOUT_S)
