"""Accepts connections, and enforces connection limits and deadlines."""

from __future__ import annotations

import itertools
import re
import time
from collections import Counter
from collections.abc import Callable
from email.utils import formatdate
from ipaddress import IPv6Address
from operator import attrgetter
from typing import Any, Protocol

from attrs import define
from twisted.internet import protocol
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IAddress, IDelayedCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.http import limits
from minicloud.http.connection import Connection
from minicloud.http.counts import RequestCounts
from minicloud.http.messages import Headers, Request, Response, Result, request_timeout
from minicloud.http.output import Output
from minicloud.http.problems import Code, Problem
from minicloud.http.slots import Slots
from minicloud.http.turns import TurnBudget
from minicloud.throttle import Throttle

_NOT_VISIBLE = re.compile(rb"[^!-~]+")


class Application(Protocol):
    """The application behind a server."""

    request_type: Any
    """The server creates requests of this class, and passes them to ``begin`` and ``respond``."""

    def begin(self, request: Any) -> Response | None:
        """Check the header of a request.

        Raises Problem to reject the request, or Postponed. Returns a response if the body is not needed, else None.
        """

    def respond(self, request: Any) -> Result:
        """Execute the request. If the client disconnects, the server cancels a GET, a HEAD, or a request with a streamed body."""

    def identity_lines(self) -> bytes:
        """Return the header lines that identify the node."""

    def explain(self, error: BaseException) -> Problem | None:
        """Return the problem for an exception, or None if the exception is unexpected."""

    def start(self) -> None:
        """Called once the port is open, to start background work."""

    def stop(self) -> None:
        """Called when the server begins to stop, to end the background work."""

    def close(self) -> None:
        """Called when no connection is left."""


@define
class Counters:
    """Counts of connections since the start."""

    accepted: int = 0
    shed: int = 0
    """Closed to make room for others."""
    refused: int = 0


class Server(protocol.Factory):
    """Serves an application over HTTP.

    ``counts`` gets the finished requests.
    Generated request ids begin with ``request_id_prefix``. ``wall_clock`` is used only for the Date header.
    """

    noisy = False
    _log = Logger()

    def __init__(
        self,
        application: Application,
        reactor: Any,
        sizes: limits.ServerLimits,
        counts: RequestCounts,
        request_id_prefix: str,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self.application = application
        self.now: Callable[[], float] = reactor.seconds
        self.turns = TurnBudget(reactor)
        self.common_lines = b""
        """Header lines of every response."""
        self.is_stopping = False
        self.holding: list[Output] | None = None
        """During ``respond_together``: the outputs that hold a response."""
        self.handshakes: dict[Any, None] = {}
        """Connections with a TLS handshake in progress, oldest first."""
        self.body_bytes = 0
        """Size of all request bodies in memory."""
        self.max_body_bytes, self.max_unsent_bytes = sizes.body_bytes, sizes.unsent_bytes
        heavy = "requests with large headers, or with more requests behind them, are in progress."
        self.heavy = Slots(max(1, sizes.body_bytes // limits.HEAVY_BYTES), heavy, attrgetter("client"))
        self._maybe_gone: dict[Connection, None] = {}
        """See ``limits.MAX_MAYBE_GONE``. The oldest comes first."""
        self.count, self.report_requests = counts.count, counts.report
        self._id_prefix = request_id_prefix.encode("ascii")
        self._ids = itertools.count(1)
        self.counters = Counters()
        self.unsent_bytes = 0
        """Total waiting output of all connections."""
        self.connections: dict[Connection, None] = {}
        self._reactor = reactor
        self._max_connections = sizes.connections
        self._wall_clock = wall_clock
        self._by_network: dict[str, dict[Connection, None]] = {}
        self._of_members: set[Connection] = set()
        """Reserved connections that members use."""
        self._displaced: set[Connection] = set()
        self._sweep_call: IDelayedCall | None = None
        self._stop_waiters: list[Deferred[None]] = []
        self._warnings = Throttle(self.now)

    def respond_together(self, respond: Callable[[], object]) -> None:
        """Call a function that responds to many clients, and send those responses when it ends.

        Building them all and then sending them all is faster than alternating: each send may wake a client, and evicts our code from
        the processor's caches.
        """
        holding = self.holding = []
        try:
            respond()
        finally:
            self.holding = None
            for output in holding:
                output.release()

    # Connections

    @property
    def room(self) -> int:
        """How many more connections can be accepted, including reserved ones."""
        return self._max_connections + limits.RESERVED_CONNECTIONS - len(self.connections)

    def buildProtocol(self, addr: IAddress | None) -> Connection:
        """Accept a new client, and close an idle connection if there is no room."""
        if self._sweep_call is None:
            self._sweep()
        network = _network(getattr(addr, "host", ""))
        rivals = self._rivals(network)
        is_full = rivals is not self.connections or len(rivals) >= self._max_connections
        is_reserved = is_full and self._make_room(rivals)
        connection = Connection(self, network, is_reserved, self.counters.accepted + 1)
        if is_reserved and self.room <= 0:
            self.counters.refused += 1
            connection.is_refused = True
            return connection
        self.counters.accepted += 1
        self.connections[connection] = self._by_network.setdefault(network, {})[connection] = None
        return connection

    def _rivals(self, network: str) -> dict[Connection, None]:
        """Return the connections of an address if it has its share, otherwise all."""
        of_network = self._by_network.get(network, {})
        has_its_share = len(of_network) >= self._max_connections * limits.SHARE_OF_ONE_ADDRESS
        return of_network if has_its_share else self.connections

    def _make_room(self, connections: dict[Connection, None]) -> bool:
        """Close the idlest connection in a sample, if any may be closed. Those of the client that has most of them go first, and of
        these, connections that never got a response.

        The newest connections are never closed (see ``limits.NEWEST_CONNECTIONS``).

        Returns False if a regular slot was freed, and True if the new connection must use a reserved slot.
        """
        sample = list(itertools.islice(connections, limits.SHED_SAMPLE))
        for connection in sample:  # move to the end, so the next call takes a new sample
            del connections[connection]
            connections[connection] = None
        last_old = self.counters.accepted - min(limits.NEWEST_CONNECTIONS, self._max_connections // 2)
        idle = [connection for connection in sample if connection.number <= last_old and connection.can_be_shed]
        for client, count in Counter(each.client for each in sample if each.lasting_request is None).most_common(1):
            if 2 * count > len(sample):  # It must give way before any other loses a request, see ``displace``.
                idle = [each for each in idle if each.client == client or each.lasting_request is None]
        if not idle:
            self._warn()
            return True
        crowds = Counter(connection.client for connection in idle)
        idlest = min(idle, key=lambda connection: (-crowds[connection.client], connection.served > 0, connection.since))
        self.counters.shed += 1
        idlest.shed()
        return idlest.is_reserved

    def displace(self, reserved: Connection) -> bool:
        """Give a reserved connection the place of one whose client has over twice as many, however busy. Return whether there was one."""
        if len(self._displaced) >= limits.MAX_DISPLACED:
            return False
        rivals = list(self._rivals(reserved.network))
        sample = [each for each in rivals[:: 1 + len(rivals) // limits.SHED_SAMPLE] if not each.is_reserved]
        crowds = Counter(each.client for each in sample)
        least = 2 * (crowds[reserved.client] + 1)
        # Idle ones come last: their next request may be on its way.
        for each in sorted(sample, key=lambda each: (-crowds[each.client], each.phase is limits.Phase.IDLE)):
            if crowds[each.client] > least and each.give_way():
                self._displaced.add(each)
                self.counters.shed += 1
                each.is_reserved, reserved.is_reserved = True, False
                return True
        return False

    def _warn(self) -> None:
        if self._warnings.admits():
            self._log.warn(
                "{count} connections are open, and no idle one was found to close; new ones may be refused",
                count=len(self.connections),
            )

    def admit_member(self, connection: Connection) -> bool:
        """Let a member use a reserved connection; return False if members already use MEMBER_CONNECTIONS of them."""
        if len(self._of_members) < limits.MEMBER_CONNECTIONS:
            self._of_members.add(connection)
        return connection in self._of_members

    def begin_handshake(self, connection: Connection) -> limits.Phase:
        """Record a new TLS handshake, and abort the oldest if there are too many. Return ``Phase.HANDSHAKE``."""
        self.handshakes[connection] = None
        if len(self.handshakes) > limits.MAX_HANDSHAKES:
            oldest = next(iter(self.handshakes))
            del self.handshakes[oldest]
            self.counters.shed += 1
            oldest.abort()
        return limits.Phase.HANDSHAKE

    def may_be_gone(self, connection: Connection) -> None:
        """Record a client that may be gone. If there are too many, end the oldest, unless that would lose a write's outcome."""
        self._maybe_gone[connection] = None
        if len(self._maybe_gone) > limits.MAX_MAYBE_GONE:
            oldest = next(iter(self._maybe_gone))
            del self._maybe_gone[oldest]
            if oldest.only_waits:
                self.counters.shed += 1
                oldest.shed()

    def count_unsent(self, waiting_bytes: int) -> None:
        """Add to ``unsent_bytes``. Above the limit, disconnect the client that has been stalled longest."""
        self.unsent_bytes += waiting_bytes
        if waiting_bytes > 0 and self.unsent_bytes > self.max_unsent_bytes:
            stalled = min((one for one in self.connections if one.output.waiting_bytes), key=lambda one: one.since)
            self.counters.shed += 1
            stalled.abort()

    def interrupt_requests(self, problem_of: Callable[[Any], Problem | None]) -> None:
        """End each ``lasting_request`` that has a problem, and close its connection."""
        for connection in list(self.connections):
            if (request := connection.lasting_request) is not None and (problem := problem_of(request)) is not None:
                connection.interrupt(problem)

    def forget(self, connection: Connection) -> None:
        """Forget a closed connection."""
        self.handshakes.pop(connection, None)
        self._maybe_gone.pop(connection, None)
        if connection not in self.connections:
            return
        del self.connections[connection]
        self._of_members.discard(connection)
        self._displaced.discard(connection)
        of_network = self._by_network[connection.network]
        del of_network[connection]
        if not of_network:
            del self._by_network[connection.network]
        if not self.connections and self._stop_waiters:
            self._finish_stop()

    def _sweep(self) -> None:
        """Check all deadlines and update the Date header. Repeats as long as there are connections."""
        date = formatdate(self._wall_clock(), usegmt=True).encode("ascii")
        self.common_lines = b"Date: %b\r\nServer: minicloud\r\nX-Content-Type-Options: nosniff\r\n" % date
        # Schedule the next sweep first, so that it runs even if the code below raises.
        self._sweep_call = self._reactor.callLater(limits.SWEEP_INTERVAL_S, self._sweep_again)
        self.report_requests()
        now = self.now()
        for connection in [connection for connection in self.connections if connection.is_overdue(now)]:
            connection.expire()
        for connection in [connection for connection in self.connections if connection.is_half_closed]:
            connection.probe(now)

    def _sweep_again(self) -> None:
        self._sweep_call = None
        if self.connections:
            self._sweep()
        else:
            self.report_requests()

    # Requests

    def request_id(self, headers: Headers) -> bytes:
        """Return the client's sanitized ``X-Request-ID``, or generate an id if there is none."""
        if b"x-request-id" in headers:
            sent = _NOT_VISIBLE.sub(b"", headers[b"x-request-id"])[: limits.MAX_REQUEST_ID_BYTES]
            if sent:
                return sent
        return b"%b-%x" % (self._id_prefix, next(self._ids))

    def check_room(self, request: Request, more_bytes: int) -> None:
        """Raise Problem if ``more_bytes`` would exceed the limit for this body, or for all bodies together."""
        if request.body_bytes + more_bytes > request.max_body_bytes:
            raise request.too_large()
        share = 1 if request.body_bytes + more_bytes <= limits.SMALL_BODY_BYTES else limits.LARGE_BODIES_SHARE
        if self.body_bytes + more_bytes > share * self.max_body_bytes:
            raise Code.OVERLOADED("Too many request bodies are in memory at the moment.")

    def keep_body(self, request: Request, piece: bytes) -> None:
        """Add a piece to the body of a request. Raises Problem if that exceeds a limit."""
        self.check_room(request, len(piece))
        self.body_bytes += len(piece)
        request.add_to_body(piece)

    def release_body(self, request: Request) -> None:
        """Subtract a request's body from ``body_bytes``."""
        self.body_bytes -= request.body_bytes
        request.body_bytes = 0

    def error_response(self, failure: Failure, request: Request) -> Response:
        """Return the response to a request that failed. Unexpected errors are logged."""
        assert failure.value is not None
        problem = self.application.explain(failure.value)
        if problem is None:
            self._log.failure(
                "Request {request_id} on {route} failed",
                failure=failure,
                request_id=_text(request.request_id),
                route=request.route,
            )
            problem = Code.INTERNAL_ERROR(
                "An unexpected error occurred; look for this response's X-Request-ID in the node's log."
            )
        return request.failed(problem)

    def log_unsent(self, failure: Failure, request: Request) -> None:
        """Log that a response could not be sent, which is a bug."""
        self._log.failure(
            "Could not respond to request {request_id} on {route}",
            failure=failure,
            request_id=_text(request.request_id),
            route=request.route,
        )

    # Starting and stopping

    def startFactory(self) -> None:
        """Start the background work. Twisted calls this when the port is open."""
        self.application.start()

    def shut_down(self, grace_s: float) -> Deferred[None]:
        """Give requests in flight ``grace_s`` seconds to finish, then abort them. Close idle connections after ``STOP_LINGER_S``.

        Open-ended streams, such as watches, end at once.

        The Deferred fires when no connection is left. The caller must close the listening port first.
        """
        self.is_stopping = True
        self.application.stop()
        if not self.connections:
            self._finish_stop()
            return succeed(None)
        stopped: Deferred[None] = Deferred()
        self._stop_waiters.append(stopped)
        for seconds, act in ((limits.STOP_LINGER_S, _close_if_idle), (grace_s, Connection.abort)):
            stopped.addBoth(_cancel, self._reactor.callLater(seconds, self._each, act))
        self._each(_end_endless_stream)
        return stopped

    def _each(self, act: Callable[[Connection], object]) -> None:
        for connection in list(self.connections):
            act(connection)

    def _finish_stop(self) -> None:
        self.report_requests()
        self.turns.stop()
        if self._sweep_call is not None:
            self._sweep_call.cancel()
            self._sweep_call = None
        self.application.close()
        waiters, self._stop_waiters = self._stop_waiters, []
        for stopped in waiters:
            stopped.callback(None)


def _network(host: str) -> str:
    """Return the key for the per-address connection limit. For IPv6 it is the /64 prefix, because one client usually has a whole /64."""
    if ":" not in host:
        return host
    address = IPv6Address(host.partition("%")[0])
    # All machines of a link share the prefix of their link-local addresses.
    return host if address.is_link_local else str(address.ipv4_mapped or address.exploded[:19])


def _end_endless_stream(connection: Connection) -> None:
    if connection.stream is not None and not connection.stream.has_end:
        connection.stream.end()


def _close_if_idle(connection: Connection) -> None:
    """Close an idle connection with a 408. If a request is already on its way, its client gets the 408 and knows that it may retry."""
    if connection.phase is limits.Phase.IDLE:
        connection.reject(request_timeout())


def _cancel(result: None, call: IDelayedCall) -> None:
    if call.active():
        call.cancel()


def _text(request_id: bytes) -> str:
    return request_id.decode("ascii")
