"""Repeats a request for a client that has only one address.

If that address is silent, it may be a load balancer that has chosen a hung node. A new connection
may then reach a working node. But it may also be a single slow node, which needs more time. So an
attempt stays open for all the time that is left, and is repeated beside that on new connections.
The first response wins.

For example, a PUT has a timeout of 30 s, and every connection is silent. It is then sent after
about 0, 2, 4, 6, 8, 12 and 20 s. The first intervals are equal, because a load balancer that
chooses at random may choose the hung node several times.

In two cases, the first attempt is instead abandoned after 2 s of silence, as at any other server:

- The address has just responded quickly. ``Client`` needs a thread to keep an attempt open, which
  is too slow for every call.
- It is a read that has time for a retry, and no other call is repeating in vain. Its response may
  be long, and must not be requested again while it is arriving. Unlike a write, its retry does not
  have to wait for a second sync.

Each connection costs the node a handshake, so these rules keep an overloaded node from being
flooded:

- With the usual timeout, a call does not repeat its request while it is still connecting.
- After a slow response, calls wait longer; see ``AttemptSender.patience_s``.
- While no call gets a response, all calls together repeat only as often as one call would.
"""

from __future__ import annotations

from math import inf

from attrs import define, field

from minicloud.client.errors import FailedAttempt
from minicloud.client.requests import ClientRequest
from minicloud.client.routing.addresses import Addresses
from minicloud.client.routing.calls import Call
from minicloud.client.routing.hedging import HedgedRequest
from minicloud.client.routing.redirects import Redirects
from minicloud.client.routing.sender import AttemptSender
from minicloud.client.routing.server_order import ServerOrder
from minicloud.client.routing.timeouts import READ_TIMEOUT_S, REPEAT_S, SHORTEST_RETRY_S
from minicloud.client.transports.interface import Outcome, Signal, Transport
from minicloud.common.durations import MAX_TIMEOUT_S

EQUAL_INTERVALS = 4  # How many repetitions follow at equal intervals. Each further interval is twice as long.

# Added to an interval, so that an attempt that cannot connect has failed before it is repeated.
_CONNECT_MARGIN_S = 0.1


@define
class _Attempts:
    """Counts a request's concurrent attempts.

    A write has clearly failed only if all were refused.
    """

    begun: int = 1
    refusals: list[FailedAttempt] = field(factory=list)  # The attempts that have certainly changed nothing.
    refused: Signal = field(factory=Signal)
    has_first_ended: bool = False

    def are_all_refused(self) -> bool:
        return len(self.refusals) == self.begun

    def count_doubtful_besides(self, result: Outcome | None) -> int:
        """Count the attempts that may have taken effect, except the one with this result."""
        return self.begun - 1 - sum(refusal is not result for refusal in self.refusals)


@define
class PatientRetries:
    _transport: Transport
    _order: ServerOrder
    _addresses: Addresses
    _sender: AttemptSender
    _redirects: Redirects
    _repeated_at: float = -inf  # When any call last sent a repetition.
    _unanswered: int = 0  # How many repetitions all calls have sent since the last response.

    def applies_to(self, server: str, request: ClientRequest, call: Call) -> bool:
        """Return whether ``request``, which is the call's own or its ping, is sent in this way."""
        if call.limits.has_several_servers:
            return False
        is_connected = call.limits.attempted_at < self._addresses.connected_until.get(server, -inf)
        if is_connected and not (self._sender.patience_s or call.has_reached):
            return False
        if self._order.has_others(server) or len(self._addresses.of(server)) > 1:
            return False
        # A wait for a lock is short and is repeated anyway, so it needs no second connection.
        if not request.is_harmless_twice or request.queues or request.read_timeout_s == inf:
            return False
        if request.may_change or call.has_reached or self._repeated_at > self._sender.responded_at:
            return True
        left_s = call.limits.deadline - call.limits.attempted_at
        return self._sender.read_timeout_s(server, request, left_s) == inf

    async def send(self, server: str, request: ClientRequest, call: Call, deadline: float) -> Outcome:
        """Return the attempt's outcome, or the response to a repetition if that comes first."""
        limits = call.limits
        third_s = (limits.deadline - limits.started_at - request.delay_s) / 3
        interval_s = min(request.read_timeout_s or READ_TIMEOUT_S, third_s if third_s > 0 else inf)
        until = min(deadline, limits.started_at + REPEAT_S) if request.may_change else deadline
        waits_s = self._waits_s(request, interval_s, until - SHORTEST_RETRY_S)
        if not waits_s:
            return await self._redirects.follow(server, request, deadline, is_patient=True)
        attempts = _Attempts()

        async def attempt(server: str) -> Outcome:
            is_first = attempts.begun == 1
            outcome = await self._redirects.follow(server, request, until, hedged.is_over, is_patient=True)
            if request.may_change and isinstance(outcome, FailedAttempt) and not outcome.uncertain:
                attempts.refusals.append(outcome)
                attempts.refused.notify()
                if is_first:  # The repetitions are probably about to be refused, too.
                    attempts.has_first_ended = True
                    wait_s = min(READ_TIMEOUT_S, until - self._transport.now())
                    await self._transport.wait(attempts.refused, attempts.are_all_refused, wait_s)
            return outcome

        def begin_repetition() -> bool:
            # The first attempt may still be looking the name up, or may have found several
            # addresses.
            has_one_address = len(self._addresses.of(server)) == 1 or not self._addresses.is_looked_up(server)
            if attempts.has_first_ended or not has_one_address or not self._take_turn(call, interval_s):
                return False
            attempts.begun += 1
            self._transport.drop_connections(server)  # They may lead to the hung node, too.
            return True

        hedged: HedgedRequest = HedgedRequest(self._transport, attempt)
        result: Outcome | None = None
        try:
            result = await hedged.repeat(server, waits_s, begin_repetition)
            return result
        finally:
            if request.may_change and attempts.count_doubtful_besides(result):
                call.add(server, FailedAttempt(server, "no response", uncertain=True), self._transport.now())

    def _waits_s(self, request: ClientRequest, interval_s: float, until: float) -> list[float]:
        """Return the wait before each repetition that can begin before ``until``."""
        interval_s = max(interval_s, request.connect_s or 0, self._sender.patience_s) + _CONNECT_MARGIN_S
        left_s = min(until - self._transport.now(), MAX_TIMEOUT_S + request.delay_s)
        waits_s: list[float] = []
        while (wait_s := _grown(interval_s, len(waits_s)) + request.delay_s) < left_s:
            waits_s.append(wait_s)
            left_s -= wait_s
        return waits_s

    def _take_turn(self, call: Call, interval_s: float) -> bool:
        """Return whether the call may send a repetition now. If so, count it."""
        now = self._transport.now()
        responded_at = self._sender.responded_at
        if responded_at >= self._repeated_at:
            self._unanswered = 0
        if responded_at >= call.limits.started_at:
            if now < call.limits.attempted_at + self._sender.patience_s:
                return False
        elif self._unanswered and now < self._repeated_at + _grown(interval_s, self._unanswered):
            return False
        self._repeated_at = now
        self._unanswered += 1
        return True


def _grown(interval_s: float, repetitions: int) -> float:
    doublings = min(max(0, repetitions + 1 - EQUAL_INTERVALS), 8)
    return interval_s * (1 << doublings)
