"""How long does a call wait?

A PUT has a timeout of 10 s, and the servers A and B. A hangs, and B knows no leader at first:

0.00 s  A gets it, with ``?timeout=1750ms``: the read timeout, less RESPONSE_MARGIN_S.
2.00 s  The read timeout ends. A may have applied the write, so B gets the same Idempotency-Key.
3.75 s  B refuses with 503. That ends the round, and the call pauses for up to FIRST_PAUSE_S.
3.80 s  The next round begins with B, because A was silent. If B succeeds, the call returns.
10.0 s  Otherwise, it raises OutcomeUnknown by this deadline, because of the attempt at A.

With a timeout of only 2 s, A would use it up. A read would also go to B after 1 s: see ``hedging``.

A cluster that is slow, but works, must not fail every attempt. So each method ``stretch_…`` doubles
one limit after a failure. None of them moves the deadline.
"""

from __future__ import annotations

from functools import lru_cache
from math import inf

from attrs import define, evolve, field

from minicloud.client.errors import FailedAttempt
from minicloud.client.requests import ClientRequest
from minicloud.common.durations import MAX_TIMEOUT_S
from minicloud.common.limits import CONNECT_TIMEOUT_S

READ_TIMEOUT_S = 2.0
"""Seconds without any data from a server before the client tries the next one. Keeps a frozen server from using up the whole timeout."""

SHORT_TIMEOUT_S = READ_TIMEOUT_S + 1.0
"""Of a timeout below this, one silent server leaves too little for the next."""

REPEAT_S = 50.0
"""How long a write with an unknown outcome is retried, in seconds. Nodes remember an Idempotency-Key for 60 s. A retry that arrived
later could apply the write a second time."""

RESPONSE_MARGIN_S = 0.25
"""Seconds by which the node's timeout is shorter than the client's. The node times out first, so the client still gets its response.
That response says whether a write may have taken effect."""

SHORTEST_RETRY_S = 2 * RESPONSE_MARGIN_S
"""A refused write is not retried in less time than this, or than a quarter of its timeout. The response might come too late."""

FIRST_PAUSE_S = 0.05
"""First backoff after all servers have failed, in seconds. It doubles after each round."""

LONGEST_PAUSE_S = 1.0
"""Longest backoff, in seconds. An election takes about this long, and nodes send the same value as ``Retry-After``."""


@define
class TimeLimits:
    """The limits of one call. Its request carries those for connecting and reading."""

    started_at: float
    deadline: float
    has_several_servers: bool
    extra_s: float = 0.0
    """Time for the node's work, which is not in ``deadline`` until a live node is found."""
    ping_s: float = READ_TIMEOUT_S
    """How long a server may take to respond to a ping."""
    pause_s: float = FIRST_PAUSE_S
    refusal_s: dict[str, float] = field(factory=dict)
    """By server: how long it took to refuse the request, unless it was waiting for its ``?timeout=``."""
    attempted_at: float = 0.0
    """When the latest attempt began."""

    def head_start_s(self) -> float:
        """Return how long a hedged read waits for its first server alone."""
        return (self.deadline - self.attempted_at) / 2

    def add_extra_time(self) -> None:
        """Move the deadline by ``extra_s``, once."""
        self.deadline += self.extra_s
        self.extra_s = 0.0

    def shortest_retry_s(self, server: str) -> float:
        """Return how much time must be left for the response to a write that was refused before."""
        usual_s = min(SHORTEST_RETRY_S, (self.deadline - self.started_at) / 4)
        return max(usual_s, 1.5 * self.refusal_s.get(server, 0.0))

    def has_time_to_repeat(self, request: ClientRequest, now: float) -> bool:
        """Return whether the request could still be sent again, if its attempt were left now."""
        return not request.may_change or now + READ_TIMEOUT_S < self.started_at + REPEAT_S

    def shortcut_deadline(self, request: ClientRequest) -> float | None:
        """Return until when a leader on trial may take; None if there is no time for a trial.

        It gets half of the time. A long request gets all, if a failure to connect would leave half.
        """
        half_s = (self.deadline + self.extra_s - self.attempted_at) / 2
        if request.upload is None and request.delay_s <= half_s / 2:
            return self.attempted_at + half_s
        return inf if half_s >= CONNECT_TIMEOUT_S else None

    def note_failure(self, server: str, request: ClientRequest, attempt: FailedAttempt, now: float) -> None:
        """Time a refusal. If the write may have taken effect, end the call within REPEAT_S."""
        allowed_s = min(request.read_timeout_s or READ_TIMEOUT_S, self.deadline - self.attempted_at)
        if attempt.problem is not None and now - self.attempted_at < _node_wait_s(allowed_s):
            self.refusal_s[server] = now - self.attempted_at
        if attempt.uncertain:
            self.deadline = min(self.deadline, self.started_at + REPEAT_S)

    def stretch_pause(self) -> None:
        """After each round."""
        self.pause_s = min(2 * self.pause_s, LONGEST_PAUSE_S)

    def stretch_ping_timeout(self, round_s: float) -> None:
        """After a round without a response, if it was long enough for a ping to time out."""
        if round_s >= self.ping_s:
            self.ping_s *= 2

    def stretch_read_timeout(self, request: ClientRequest, *, has_addresses: bool = False) -> ClientRequest:
        """After a round without a response, or a node's ``outcome_unknown``, if it was shortened.

        The usual one grows only for a name with several addresses, which may all be one slow node.
        """
        if request.read_timeout_s is None and not has_addresses:
            return request
        longest_s = READ_TIMEOUT_S if self.has_several_servers else inf
        return evolve(request, read_timeout_s=min(2 * (request.read_timeout_s or READ_TIMEOUT_S), longest_s))

    def stretch_connect_timeout(self, request: ClientRequest, *, was_too_short: bool) -> ClientRequest:
        """After each round while no server was reached: the network or this process may be slow."""
        had_s = request.connect_s or min(CONNECT_TIMEOUT_S, request.read_timeout_s or inf)
        return evolve(request, connect_s=2 * had_s if was_too_short else None)


def read_timeout_of(request: ClientRequest, *, has_other_node: bool) -> float:
    """Return how long a server may be silent. There is no limit unless another node can take over."""
    can_go_on = has_other_node and (not request.writes or request.can_repeat)
    return (request.read_timeout_s or READ_TIMEOUT_S) + request.delay_s if can_go_on else inf


@lru_cache(8)
def node_timeout(read_timeout_s: float) -> str:
    """Return the node's ``?timeout=``."""
    return f"timeout={max(1, round(_node_wait_s(read_timeout_s) * 1000))}ms"


def _node_wait_s(read_timeout_s: float) -> float:
    """Return how long a node may wait for other nodes. It is shorter than the client's ``read_timeout_s``."""
    return min(max(read_timeout_s - RESPONSE_MARGIN_S, read_timeout_s / 2), MAX_TIMEOUT_S)
