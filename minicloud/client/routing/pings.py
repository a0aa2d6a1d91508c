"""Checks with pings that a server is alive, for writes that cannot rely on the read timeout.

If a server does not respond within the read timeout, most requests simply move on to the next
server. That does not work for three kinds of write:

- A write that cannot be repeated would end with an unknown outcome if the server were hung. So the
  client pings the server before it sends the write.
- A write with a large body has a long read timeout, to allow for the upload. So the client pings
  the server first, instead of waiting that long for a hung server.
- A write of many keys has a long read timeout, to give the node time to work. So the client pings
  the server first, and keeps pinging while the write is in progress.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from math import inf

from attrs import evolve, frozen

from minicloud.client.errors import FailedAttempt
from minicloud.client.requests import PIECE_BYTES, ClientRequest
from minicloud.client.routing.calls import Call
from minicloud.client.routing.one_address import PatientRetries
from minicloud.client.routing.redirects import Redirects
from minicloud.client.routing.sender import AttemptSender
from minicloud.client.routing.server_order import ServerOrder
from minicloud.client.routing.timeouts import READ_TIMEOUT_S, SHORTEST_RETRY_S
from minicloud.client.transports.interface import Outcome, Signal, Transport

PING = ClientRequest("GET", "/raft/ping", waits=True)  # A request that succeeds if the node and its leader are alive.


@frozen
class Pings:
    _transport: Transport
    _order: ServerOrder
    _sender: AttemptSender
    _redirects: Redirects
    _patient: PatientRetries

    async def send(self, server: str, call: Call, until: float = inf) -> Outcome:
        """Send the request with the pings that it needs. ``until`` is an earlier deadline."""
        request = call.request
        if not needs_ping(call):
            if self._patient.applies_to(server, request, call):
                return await self._patient.send(server, request, call, min(until, call.limits.deadline))
            return await self._redirects.follow(server, request, min(until, call.limits.deadline))
        first = await self._ping(server, call, until, is_first=True)
        if _has_failed(first):
            if server == self._order.leader:
                self._order.leader = None
            return first
        call.limits.add_extra_time()
        if not call.has_time_for(server, self._transport.now()):
            return FailedAttempt(server, "the request timed out")
        is_restore = request.upload is not None
        if is_restore and not isinstance(first, FailedAttempt) and (revision := first.header("Minicloud-Revision")):
            # Without this proof, a node could take the restore for a late copy of the previous one.
            request = evolve(request, headers=(*request.headers, ("Minicloud-Sent-After", revision)))
        send = partial(self._redirects.follow, server, request, min(until, call.limits.deadline))
        if not _needs_further_pings(request):
            return await send()
        reason_to_abandon = partial(self._reason_to_abandon, server, call, first)
        return await _supervised(self._transport, send, reason_to_abandon)

    async def _ping(self, server: str, call: Call, until: float = inf, *, is_first: bool = False) -> Outcome:
        ping = evolve(PING, read_timeout_s=call.limits.ping_s, connect_s=call.request.connect_s)
        deadline = min(until, call.limits.deadline)
        if is_first and self._patient.applies_to(server, ping, call):
            outcome = await self._patient.send(server, ping, call, deadline)
        else:
            outcome = await self._sender.send(server, ping, deadline)
        if not isinstance(outcome, FailedAttempt) and (node_id := outcome.header("Minicloud-Node")):
            call.pinged_nodes |= {node_id}
        return outcome

    def _has_other_nodes(self, server: str, call: Call) -> bool:
        """Return whether a retry could reach another node.

        If different nodes have responded to the pings, the address is that of a load balancer. A
        failed ping then shows that one of its nodes is in trouble, which may be ours.
        """
        is_balanced = len(call.pinged_nodes) > 1 and call.request.is_harmless_twice
        return is_balanced or self._order.has_others(server)

    async def _reason_to_abandon(self, server: str, call: Call, first_ping: Outcome) -> FailedAttempt | None:
        """Ping the server while it works on the call's request.

        Return a FailedAttempt if the request should be abandoned and sent again, or None if it may
        still succeed.
        """
        ping = await self._ping(server, call)
        reason = _change_between(first_ping, ping)
        if isinstance(ping, FailedAttempt) and _has_failed(ping) and self._has_other_nodes(server, call):
            # A node that responds to the ping with an error is at least alive. If it is too late to
            # send the request to another node, keep waiting for this node.
            if ping.problem is not None and not call.limits.has_time_to_repeat(call.request, self._transport.now()):
                return None
            reason = ping.reason
        if not reason:
            return None
        self._order.leader = None
        return FailedAttempt(server, reason, uncertain=call.request.may_change)


def needs_ping(call: Call) -> bool:
    """Return whether a server must prove that it is alive before it gets the call's request."""
    request = call.request
    is_slow = request.delay_s > SHORTEST_RETRY_S and not request.queues and _silence_costs_too_much(call)
    return request.writes and (is_slow or not request.can_repeat)


def _silence_costs_too_much(call: Call) -> bool:
    """Return whether a hung server would delay the call for long, or leave no time for a retry.

    For example, ``forget`` with a timeout of 3 s allows its server 1.5 s more than the usual 2 s.
    """
    delay_s = call.request.delay_s
    limits = call.limits
    left_after_ping_s = limits.deadline + limits.extra_s - limits.started_at - READ_TIMEOUT_S
    return delay_s > READ_TIMEOUT_S or 0 < left_after_ping_s < delay_s + SHORTEST_RETRY_S


def _needs_further_pings(request: ClientRequest) -> bool:
    """A request with a large body gets no further pings.

    On a slow link, the upload could delay them.
    """
    return request.can_repeat and request.upload is None and len(request.body or b"") <= PIECE_BYTES


def _has_failed(ping: Outcome) -> bool:
    """A 404 is not a failure, because a proxy may forward only some routes, and block the ping."""
    return isinstance(ping, FailedAttempt) and (ping.problem is None or ping.problem.status != 404)


def _change_between(first: Outcome, later: Outcome) -> str:
    """Describe an election or a restart between two pings, or return "".

    After either event, the request may never get a response. For example, a machine that loses
    power does not close its connections. Once it has restarted, the pings succeed, but the request
    has been lost.
    """
    if isinstance(first, FailedAttempt) or isinstance(later, FailedAttempt):
        return ""

    def differs(header: str) -> bool:
        values = {first.header(header), later.header(header)}
        return len(values - {""}) == 2

    if differs("Minicloud-Leader") or differs("Minicloud-Term"):
        return "a leader was elected before the response"
    # Behind a load balancer, the two pings may have reached different nodes. That is no restart.
    if differs("Minicloud-Process") and not differs("Minicloud-Node"):
        return "the node has restarted before the response"
    return ""


async def _supervised(
    transport: Transport,
    send_and_follow: Callable[[Callable[[], bool]], Awaitable[Outcome]],
    reason_to_abandon: Callable[[], Awaitable[FailedAttempt | None]],
) -> Outcome:
    """Send a request, and return its outcome, unless ``reason_to_abandon`` first returns a failure.

    That function is called every READ_TIMEOUT_S.

    An abandoned request may keep running, because a thread cannot be cancelled. So
    ``send_and_follow`` is given a function that returns whether the request was abandoned, and it
    must then send nothing more. Otherwise, it could follow a redirect that arrives very late. By
    then, the nodes might have forgotten the Idempotency-Key, and would apply the write again.
    """
    was_abandoned = False
    ended = Signal()
    outcomes: list[Outcome | Exception] = []

    async def send() -> None:
        try:
            outcomes.append(await send_and_follow(lambda: was_abandoned))
        except Exception as error:
            outcomes.append(error)
        ended.notify()

    cancel = transport.try_start(send())
    if cancel is None:
        return await send_and_follow(lambda: False)
    try:
        while not await transport.wait(ended, lambda: bool(outcomes), READ_TIMEOUT_S):
            if (failed := await reason_to_abandon()) and not outcomes:
                return failed
    finally:
        was_abandoned = True
        cancel()
    if isinstance(outcomes[0], Exception):
        raise outcomes[0]
    return outcomes[0]
