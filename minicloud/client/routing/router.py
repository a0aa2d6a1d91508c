"""Chooses the server for each request, retries, follows redirects, and decides which servers get the token.

A write with an ``Idempotency-Key`` can be retried like a read: nodes apply it only once, and a retry gets the original outcome.
A restore can be retried, too: it writes the same values again. The table calls both "idempotent
writes". A dry run counts as a read. The table shows what the client does after each result:

====================================  =================  =========================  ===================
result                                for a read         for an idempotent write    for any other write
====================================  =================  =========================  ===================
no connection                         next server        next server                next server
sent, but no complete response        next server        next server                OutcomeUnknown
unreadable response                   next server        OutcomeUnknown             OutcomeUnknown
307 to a member                       follow             follow                     follow
no connection to that member          ask to forward     ask to forward             ask to forward
408 or 503 with ``retryable``         next server        next server                next server
408, 503 or 504 to a HEAD             next server
another 5xx with ``retryable``        next server        return it                  return it
error code ``outcome_unknown``        return it          next server                OutcomeUnknown
500                                   return it          OutcomeUnknown             OutcomeUnknown
5xx that is not from a node           next server        next server                OutcomeUnknown
passing 404 that is not from a node   next server        next server                OutcomeUnknown
any other response                    return it          return it                  return it
====================================  =================  =========================  ===================

"Ask to forward": the client resends the request with ``?forward`` to the server that redirected it. If a server forwards a write
unasked, ``shortcuts`` says whether the next one goes to the leader.

Some proxies respond with 404 while the nodes behind them restart. Such a 404 is "passing" once this
client has reached a node. Before that, the address is more likely wrong.

A write that cannot be repeated, or that may take long, follows a ping: see ``pings``.

The response to a HEAD has no body, so it cannot contain ``retryable``. The client uses the status instead: for reads, 408, 503 and 504
are always retryable.

After the last server, the client pauses, and starts again with the first. It gives up early if no
server was reachable, or if a response was unreadable: too long, or compressed. If it gives up while
a write's outcome is unknown, it raises OutcomeUnknown. It also gives up if the time that is left is
too short for the response to a write, because that would turn a clear refusal into an unknown
outcome.

A connection on the client's own sockets that is merely slow proves nothing: the network may be, or this process may be busy. So while no
server was reached, each round allows twice the time for one, until the call's timeout.

One server may stand for several nodes: a name with several addresses, or a load balancer. So the attempt after a failure uses the
name's next address, and a new connection.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from math import inf
from typing import NamedTuple
from urllib.parse import urlsplit

from attrs import evolve

from minicloud.client.arguments import check_token
from minicloud.client.errors import (
    ClientError,
    FailedAttempt,
    ForeignRedirect,
    InvalidResponse,
    OutcomeUnknown,
)
from minicloud.client.requests import NEXT_IN_SERIES, ClientRequest
from minicloud.client.responses import is_problem, members, problem
from minicloud.client.results import ClusterMembers
from minicloud.client.routing import pings
from minicloud.client.routing.calls import SILENCE_S, Call, node_wait_s
from minicloud.client.routing.older_nodes import rejects_idempotency_key
from minicloud.client.routing.proxies import check_stays_under_path
from minicloud.client.routing.server_order import ServerOrder
from minicloud.client.routing.shortcuts import Shortcuts
from minicloud.client.routing.withheld_tokens import ExplainedRefusal
from minicloud.client.series import Series
from minicloud.client.servers import member_server, origin_of, path_of, server_of
from minicloud.client.transports.dns import Names
from minicloud.client.transports.interface import BodyStream, NodeResponse, Transport
from minicloud.common.limits import CONNECT_TIMEOUT_S, IDLE_CONNECTION_S
from minicloud.inputs.connection import HttpsToken, is_https

FIRST_PAUSE_S = 0.05
"""First backoff after all servers have failed, in seconds. It doubles after each round."""

LONGEST_PAUSE_S = 1.0
"""Longest backoff, in seconds. An election takes about this long, and nodes send the same value as ``Retry-After``."""

MAX_HOPS = 4
"""Maximum number of requests in a redirect chain. One redirect is normal, and an election may cause a few. A longer chain means
that the nodes do not agree on a leader."""

UNREACHABLE_S = 10.0
"""How long the client avoids a member that it could not reach, in seconds. Meanwhile, it asks for forwarding instead of following a
redirect to that member. This saves a connection timeout on every write. Kept short, so that a restarted member is soon used again."""

MEMBERS = ClientRequest("GET", "/cluster/members")


class TimedResponse(NamedTuple):
    """A final response, and when the attempt that got it began."""

    response: NodeResponse
    sent_at: float


class Router:
    """Finds a server that responds. Remembers the server that responded last, the leader and the members.

    ``servers``: the configured servers as base URLs, in order of preference. ``token`` may be empty. ``random``: returns numbers
    from 0 to 1, for backoff jitter.

    Several threads may share a router: it replaces the collections that it iterates instead of changing them in place.
    """

    def __init__(self, servers: Sequence[str], token: str, transport: Transport, random: Callable[[], float]) -> None:
        check_token(token)
        self._order = ServerOrder(tuple(servers))
        self._token = token
        self._transport = transport
        self._random = random
        self._names = Names(transport)
        self._connected_until: dict[str, float] = {}
        """By server that has responded: until when its connection would be used again. Until then, its name is not looked up."""
        self._is_slow = False
        """Whether the last response took more than half of SILENCE_S. Silence is then no sign of a frozen node."""
        self._has_reached_node = False
        self._passes_encoded_slash = False
        """Whether a path with ``%2F`` has reached a node. Some proxies always refuse that with 404."""
        self._shortcuts = Shortcuts()
        self._members: dict[str, frozenset[str]] = {}
        """Maps each configured server to the members that it listed, as base URLs."""
        self._unreachable: tuple[str | None, float] = (None, 0.0)
        """The last member that could not be reached, and the time until which it is avoided. Configured servers are never avoided."""

    @property
    def configured(self) -> tuple[str, ...]:
        """The configured servers."""
        return self._order.configured

    @property
    def has_one_address(self) -> bool:
        """Whether only one server is configured, and it has only one address."""
        return len(self._order.configured) == 1 and len(self._names.addresses(self._order.configured[0])) <= 1

    def is_configured(self, server: str) -> bool:
        """Return whether ``server`` is a configured server."""
        return server in self._order.configured

    async def call(self, request: ClientRequest, timeout_s: float, extra_s: float = 0.0) -> NodeResponse:
        """Try one server after another for ``timeout_s`` seconds. Return the first final response (see the table above).

        ``extra_s``: further time for a node's work or wait, but not for finding a live node.
        Raises Unavailable, OutcomeUnknown, ForeignRedirect, InvalidResponse.
        """
        if request.idempotency_key != NEXT_IN_SERIES:
            return await self._carry_out(self._begin(request, timeout_s, extra_s))
        runtime = self._transport.runtime
        deadline = self._transport.now() + timeout_s + extra_s
        series = runtime.idle_series.take() or Series(runtime.new_id())
        try:
            request = request.with_idempotency_key(series.next_key(runtime.new_id()))
            response = await self._carry_out(self._begin(request, timeout_s, extra_s))
            if response.status != 422 or problem(response).code != "idempotency_key_reused":
                return response
            # This process is a copy, and another copy is ahead in the series that they share. No attempt has taken effect:
            # after an uncertain one, ``_carry_out`` would have raised OutcomeUnknown.
            runtime.idle_series.clear()
            series = Series(runtime.new_id())
            request = request.with_idempotency_key(series.next_key(runtime.new_id()))
            return await self._carry_out(self._begin(request, self._remaining(deadline)))
        finally:
            runtime.idle_series.give_back(series)

    async def timed_call(self, request: ClientRequest, timeout_s: float) -> TimedResponse:
        """Like :meth:`call`, for a read."""
        call = self._begin(request, timeout_s)
        response = await self._carry_out(call)
        return TimedResponse(response, call.attempted_at)

    def _begin(self, request: ClientRequest, timeout_s: float, extra_s: float = 0.0) -> Call:
        if ".." in request.target:  # saves a call for most requests
            check_stays_under_path(request, self._order.configured)
        now = self._transport.now()
        longest_silence_s = SILENCE_S if len(self._order.configured) > 1 else inf
        call = Call(request, now, now + timeout_s, longest_silence_s, extra_s)
        if extra_s and not pings.needs_ping(request):
            call.add_extra_time()
        return call

    async def _carry_out(self, call: Call) -> NodeResponse:
        leader = self._shortcuts.on_trial
        if leader is not None and (response := await self._try_shortcut(leader, call)) is not None:
            return call.finish(response)
        pause_s = FIRST_PAUSE_S
        round_began_at = call.started_at
        while True:
            if (response := await self._try_each_server(call)) is not None:
                return call.finish(response)
            round_s = self._transport.now() - round_began_at
            is_slow = call.allow_slower_connections()
            if (call.is_unreachable and not is_slow) or self._remaining(call.deadline) <= pause_s:
                raise call.error()
            await self._transport.pause(pause_s * (0.5 + self._random() / 2))
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)
            round_began_at = self._transport.now()
            if all(attempt.problem is None for attempt in call.attempts.values()):  # No server has responded in time.
                call.allow_slower_pings(round_s)
                call.allow_more_time(len(self._names.addresses(self._order.configured[0])) > 1)

    async def _try_shortcut(self, leader: str, call: Call) -> NodeResponse | None:
        """Send a write to the leader that a follower has named. If that fails, the call can still take the way that worked before.

        So it must be safe to repeat the write, and the leader gets only half of its time. A request that needs more, such as an import,
        gets it all, provided that a failure to connect would leave half.
        """
        request = call.request
        call.attempted_at = self._transport.now()
        half_s = (call.deadline + call.extra_s - call.attempted_at) / 2
        is_long = request.upload is not None or request.delay_s > half_s / 2
        if not (request.writes and request.can_repeat) or (is_long and half_s < CONNECT_TIMEOUT_S):
            return None
        outcome = await self._send_if_alive(leader, call, inf if is_long else call.attempted_at + half_s)
        if isinstance(outcome, FailedAttempt):
            self._shortcuts.failed(leader, self._transport.now())
            call.add(leader, outcome, self._transport.now())
            return None
        self._shortcuts.passed(leader)
        self._order.leader = leader
        self._notice_forwarding(outcome)
        return outcome

    def _notice_forwarding(self, response: NodeResponse) -> None:
        """If a write was forwarded to one of the configured servers, try that one for the next write."""
        if named := response.header("Minicloud-Forwarded-To"):
            self._order.leader = None
            leader = origin_of(named)
            if leader is not None and leader != response.server and self.is_configured(leader):
                self._shortcuts.suggest(leader, self._transport.now())

    async def _try_each_server(self, call: Call) -> NodeResponse | None:
        """Try each server once. Return the first final response, if there is one."""
        call.attempts = {}
        for server in self._order.for_request(call.request):
            call.attempted_at = self._transport.now()
            was_redirected_to = server in call.attempts
            if was_redirected_to or not call.has_time_for(server, call.attempted_at):
                continue
            try:
                outcome = await self._send_if_alive(server, call)
            except ForeignRedirect as error:
                if call.unknown is None:
                    raise
                raise call.error() from error  # An earlier attempt may have taken effect.
            if not isinstance(outcome, FailedAttempt):
                self._order.prefer(server, call.request)
                if call.request.writes:
                    self._notice_forwarding(outcome)
                return outcome
            call.add(server, outcome, self._transport.now())
        if not call.attempts:  # The time that is left is too short for any server.
            raise call.error()
        for attempt in call.attempts.values():
            if attempt.is_unreadable:
                raise InvalidResponse(attempt.server, attempt.reason)
        return None

    async def _send_if_alive(self, server: str, call: Call, until: float = inf) -> NodeResponse | FailedAttempt:
        """Send the call's request to a server, with the ``pings`` that it needs. ``until``: an earlier deadline."""
        request = call.request
        if not pings.needs_ping(request):
            return await self._send_and_follow(server, request, min(until, call.deadline))
        first = await self._ping(server, call, until)
        if pings.has_failed(first):
            if server == self._order.leader:
                self._order.leader = None
            return first
        call.add_extra_time()
        if not call.has_time_for(server, self._transport.now()):
            return FailedAttempt(server, "the request timed out")
        send = partial(self._send_and_follow, server, request, min(until, call.deadline))
        if not pings.needs_further_pings(request):
            return await send()
        reason_to_leave = partial(self._reason_to_leave, server, call, first)
        return await pings.supervised(self._transport, send, reason_to_leave)

    async def _ping(self, server: str, call: Call, until: float = inf) -> NodeResponse | FailedAttempt:
        ping = evolve(pings.PING, silence_s=call.ping_s, connect_s=call.request.connect_s)
        return await self._find_address_and_send(server, ping, min(until, call.deadline))

    async def _reason_to_leave(
        self, server: str, call: Call, first_ping: NodeResponse | FailedAttempt
    ) -> FailedAttempt | None:
        """Return why a request in progress is better sent again, or None while it may still succeed."""
        ping = await self._ping(server, call)
        reason = pings.change_between(first_ping, ping)
        if isinstance(ping, FailedAttempt) and pings.has_failed(ping) and self._has_others(server):
            # A node that refuses the ping is alive. If the request cannot be sent again, it has its best chance there.
            if ping.problem is not None and not call.has_time_to_repeat(self._transport.now()):
                return None
            reason = ping.reason
        if not reason:
            return None
        self._order.leader = None
        return FailedAttempt(server, reason, uncertain=call.request.may_change)

    async def send_once(self, server: str, request: ClientRequest, timeout_s: float) -> NodeResponse | FailedAttempt:
        """Send a read to this server only."""
        # A lookup that hangs leaves the caller half of its time for the other servers.
        deadline = self._transport.now() + timeout_s
        if not self._names.addresses(server) and (failed := await self._names.look_up(server, timeout_s / 2)):
            return failed
        return await self._find_address_and_send(server, request, deadline, request.silence_s or SILENCE_S)

    def demote(self, server: str) -> None:
        """Move a silent server to the end of the order. If it was the leader, forget the leader."""
        self._order.demote(server)

    def leave(self, server: str, addresses: Sequence[str]) -> None:
        """Make the next request to a server reach another node, if there is one. ``addresses``: their order for the failed request."""
        self._connected_until.pop(server, None)
        self._transport.drop_connections(server)
        if addresses:
            self._names.demote(server, addresses[0])

    def addresses(self, server: str) -> Sequence[str]:
        """Return the addresses of a server's name, in their current order."""
        return self._names.addresses(server)

    async def _send_and_follow(
        self, server: str, request: ClientRequest, deadline: float, was_left: Callable[[], bool] = lambda: False
    ) -> NodeResponse | FailedAttempt:
        """Send a request to one server, and follow its redirects. ``was_left``: see ``pings.supervised``."""
        target = server
        redirected = request
        for _hop in range(MAX_HOPS):
            if target != server and self._is_unreachable(target):
                return await self._ask_to_forward(server, request, deadline)
            outcome = await self._find_address_and_send(target, redirected, deadline)
            if was_left():
                return outcome
            if isinstance(outcome, FailedAttempt) and target == self._order.leader:
                self._order.leader = None
            if isinstance(outcome, FailedAttempt) and target != server and not outcome.reached:
                return await self._ask_to_forward(server, request, deadline)
            if isinstance(outcome, FailedAttempt) or outcome.status != 307:
                return outcome
            if not self.is_configured(server):
                self._order.leader = None
                return FailedAttempt(server, "it is no longer the leader")
            if path_of(server) and not self._leads_to_configured(outcome):  # The nodes are behind a proxy.
                return await self._ask_to_forward(server, request, deadline)
            followed = await self._redirect_target(server, outcome, request, deadline)
            if isinstance(followed, FailedAttempt):
                return followed
            target, redirected = followed
        return FailedAttempt(server, "the nodes do not agree on a leader")

    def _leads_to_configured(self, redirect: NodeResponse) -> bool:
        return server_of(redirect.header("Location"), self.configured) in self.configured

    async def _ask_to_forward(
        self, server: str, request: ClientRequest, deadline: float
    ) -> NodeResponse | FailedAttempt:
        """Ask a server to forward a request to the leader. Used if the client cannot reach the leader directly."""
        self._order.leader = None
        outcome = await self._find_address_and_send(server, request.with_query("forward"), deadline)
        if not isinstance(outcome, FailedAttempt) and outcome.status == 307:  # A proxy has dropped ``?forward``.
            return FailedAttempt(server, "it does not forward requests, and the leader cannot be reached from here")
        return outcome

    async def _redirect_target(
        self, server: str, response: NodeResponse, request: ClientRequest, deadline: float
    ) -> tuple[str, ClientRequest] | FailedAttempt:
        """Return the target server of a 307, and the request to send to it. Raises ForeignRedirect if the target is not a member."""
        location = response.header("Location")
        leader = server_of(location, self.configured)
        if leader is not None and not self._is_trusted(leader):
            outcome = await self._find_address_and_send(server, MEMBERS, deadline, SILENCE_S)
            if isinstance(outcome, FailedAttempt):
                return outcome
            with suppress(ClientError):
                self.remember_members(server, members(outcome))
        if leader is None or not self._is_trusted(leader):
            raise ForeignRedirect(response.server, location)
        self._order.leader = leader
        parts = urlsplit(location)
        # The location repeats our ``timeout=``. Remove it, because ``_exchange`` adds a new one.
        query = "&".join(part for part in parts.query.split("&") if part and not part.startswith("timeout="))
        path = parts.path.removeprefix(path_of(leader))
        return leader, evolve(request, target=path + (f"?{query}" if query else ""))

    def _is_trusted(self, server: str) -> bool:
        """Return whether the token may be sent to the server."""
        return server in self._order.configured or any(server in listed for listed in self._members.values())

    def remember_members(self, server: str, found: ClusterMembers) -> None:
        """Remember the members that a server lists. Only lists from configured servers are trusted."""
        if self.is_configured(server):
            listed = (member_server(member.http_addr, server) for member in found.members)
            known = frozenset(member for member in listed if member is not None)
            self._members = {**self._members, server: known}

    async def _find_address_and_send(
        self, server: str, request: ClientRequest, deadline: float, max_silence_s: float | None = None
    ) -> NodeResponse | FailedAttempt:
        """Send a request to the first address of a server that takes a connection."""
        now = self._transport.now()
        was_connected = now < self._connected_until.get(server, -inf)
        if not was_connected and (left_s := deadline - now) > 0:
            wait_s = min(request.silence_s or SILENCE_S, left_s) if self._has_others(server) else left_s
            if failed := await self._names.look_up(server, wait_s):
                self._note_unreachable(server)
                return failed
        max_silence_s = max_silence_s or self._max_silence_s(server, request, was_connected)
        addresses = self._names.addresses(server)
        outcome = await self._exchange(server, request, deadline, max_silence_s)
        for _ in addresses[1:]:
            if not isinstance(outcome, FailedAttempt) or outcome.reached or self._remaining(deadline) <= 0:
                break
            outcome = await self._exchange(server, request, deadline, max_silence_s)
        if isinstance(outcome, FailedAttempt) and not outcome.reached:
            self._note_unreachable(server)
            if addresses and (was_connected or self._names.is_pending(server)):  # The name may have moved.
                return evolve(outcome, needs_lookup=True)
        return outcome

    async def _exchange(
        self, server: str, request: ClientRequest, deadline: float, max_silence_s: float
    ) -> NodeResponse | FailedAttempt:
        """Send a request once, to the server's first address, and judge the result by the table above."""
        timeout_s = self._remaining(deadline)
        if timeout_s <= 0:
            return FailedAttempt(server, "the request timed out")
        silence_s = min(max_silence_s, timeout_s)
        withholds_token = isinstance(self._token, HttpsToken) and not is_https(server)
        token = self._token if self._is_trusted(server) and not withholds_token else ""
        if request.waits:
            request = request.with_query(_node_timeout(silence_s))
        addresses = self._names.addresses(server)
        outcome = await self._transport.send(server, request, token, timeout_s, silence_s, addresses)
        if not isinstance(outcome, FailedAttempt):
            # An overloaded node is not to get more work from new connections.
            if outcome.status in (503, 504) and problem(outcome).code != "overloaded":
                self.leave(server, addresses)
            else:
                now = self._transport.now()
                self._connected_until[server] = now + IDLE_CONNECTION_S
                self._is_slow = now - (deadline - timeout_s) > SILENCE_S / 2 + request.delay_s
            if encoding := outcome.header("Content-Encoding"):
                outcome = await _readable(outcome, encoding)
            if not isinstance(outcome, FailedAttempt):
                if withholds_token and outcome.status == 401:
                    return ExplainedRefusal(outcome)
                return _check(outcome, request, is_passing=self._is_passing_404(outcome, request))
        self.leave(server, addresses)
        if not outcome.reached:
            return outcome
        self.demote(server)
        return _uncertain(outcome, request) if request.may_change else outcome

    def _is_passing_404(self, response: NodeResponse, request: ClientRequest) -> bool:
        """Return whether a proxy has sent a 404 for a kind of path that it has passed on before."""
        if response.status < 400 or is_problem(response) or response.header("Minicloud-Node"):
            self._has_reached_node = True
            if request.has_encoded_slash:
                self._passes_encoded_slash = True
            return False
        has_passed = self._passes_encoded_slash if request.has_encoded_slash else self._has_reached_node
        return response.status == 404 and has_passed

    def _note_unreachable(self, server: str) -> None:
        if not self.is_configured(server):
            self._unreachable = (server, self._transport.now() + UNREACHABLE_S)

    def _is_unreachable(self, server: str) -> bool:
        unreachable, until = self._unreachable
        return server == unreachable and self._transport.now() < until

    def _has_others(self, server: str) -> bool:
        return len(self._order.configured) > 1 or not self.is_configured(server)

    def _max_silence_s(self, target: str, request: ClientRequest, was_connected: bool) -> float:
        """Return how long a server may be silent. There is no limit if the request cannot be retried, or if there is no other server.

        Behind a single address, a new connection may reach another node. That is worth one try if the request uses an old connection,
        and any number while it waits for a lock.
        """
        may_reach_other = (was_connected and not (request.stays_open or self._is_slow)) or request.queues
        has_others = may_reach_other or self._has_others(target) or len(self._names.addresses(target)) > 1
        can_go_on = has_others and (not request.writes or request.can_repeat)
        return (request.silence_s or SILENCE_S) + request.delay_s if can_go_on else inf

    def _remaining(self, deadline: float) -> float:
        return deadline - self._transport.now()


async def _readable(response: NodeResponse, encoding: str) -> NodeResponse | FailedAttempt:
    """Return the response, unless a proxy has compressed it in a way that the transport has not undone."""
    if encoding.lower() == "identity":
        return response
    if isinstance(response, BodyStream):
        await response.close()
    elif not response.body:
        return response
    reason = f"the response is compressed as {encoding!r}; turn off the compression in the proxy"
    return FailedAttempt(response.server, reason, compressed=True)


def _check(response: NodeResponse, request: ClientRequest, *, is_passing: bool) -> NodeResponse | FailedAttempt:
    """Return the response if it is final, or a FailedAttempt if the next server must be tried. Raises OutcomeUnknown."""
    if response.status == 400 and request.has_idempotency_key and rejects_idempotency_key(found := problem(response)):
        return FailedAttempt(response.server, str(found), found)
    # A stopping node sends a 408 on its idle connections. If we get it, the node has not read our request.
    was_not_read = response.status == 408
    if response.status < 500 and not (was_not_read or is_passing):
        return response
    found = problem(response)
    if found.code == "store_full":  # Even midway through an import: every node would respond the same.
        return response
    if found.code == "upgrade_needed" and not request.awaits_upgrade:
        return response  # No retry helps before the upgrade.
    failed = FailedAttempt(response.server, str(found), found)
    if request.may_change:
        # An import or ``delete_prefix`` can fail midway. The response then says how many keys were changed.
        has_begun = any(found.document.get(count) for count in ("deleted", "written"))
        is_known = is_problem(response) and found.code != "outcome_unknown" and response.status not in (500, 502)
        if has_begun or not (is_known or was_not_read):
            return _uncertain(failed, request)
        try_next = response.status in (408, 503) and found.retryable
    else:
        # The response to a HEAD cannot contain ``retryable``.
        is_retryable_head = request.method == "HEAD" and response.status in (408, 503, 504)
        # A follower that has forwarded a dry run does not know that it changes nothing.
        was_lost = request.only_reads and found.code == "outcome_unknown"
        try_next = found.retryable or is_retryable_head or was_lost or not is_problem(response)
    return failed if try_next else response


def _uncertain(attempt: FailedAttempt, request: ClientRequest) -> FailedAttempt:
    """Return the attempt, marked as ``uncertain``. Raises OutcomeUnknown if a retry is not safe, or would fail in the same way."""
    would_fail_again = attempt.is_unreadable or (
        attempt.problem is not None and attempt.problem.code == "internal_error"
    )
    if would_fail_again or not request.can_repeat:
        raise OutcomeUnknown(attempt.server, attempt.reason, attempt.problem)
    return evolve(attempt, uncertain=True)


@lru_cache(8)
def _node_timeout(silence_s: float) -> str:
    """Return the node's ``?timeout=``."""
    return f"timeout={max(1, round(node_wait_s(silence_s) * 1000))}ms"
