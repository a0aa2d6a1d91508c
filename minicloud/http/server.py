"""Accepts connections, and enforces connection limits and deadlines."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from email.utils import formatdate
from ipaddress import IPv6Address
from typing import Any

from attrs import define
from twisted.internet import protocol
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IAddress, IDelayedCall

from minicloud.http import limits
from minicloud.http.connection import Connection
from minicloud.http.messages import request_timeout
from minicloud.http.output import do_nothing
from minicloud.http.shared import Application, RequestsFinished, SharedState, ignore_requests


@define
class Counters:
    """Counts of connections since the start."""

    accepted: int = 0
    shed: int = 0
    """Closed to make room for others."""
    refused: int = 0


class Server(SharedState, protocol.Factory):
    """Serves an application over HTTP.

    ``max_connections`` limits the open connections. ``on_requests`` is called with batches of finished requests.
    Generated request ids begin with ``request_id_prefix``. ``wall_clock`` is used only for the Date header.
    """

    noisy = False

    def __init__(
        self,
        application: Application,
        reactor: Any,
        *,
        request_id_prefix: str,
        on_requests: RequestsFinished = ignore_requests,
        max_connections: int = limits.DEFAULT_CONNECTIONS,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        super().__init__(application, reactor, request_id_prefix, on_requests)
        self.counters = Counters()
        self.max_unsent_bytes = limits.MAX_UNSENT_BYTES
        self.unsent_bytes = 0
        """Total waiting output of all connections."""
        self.on_start: Callable[[], object] = do_nothing
        """Called once the port is open, to start background work."""
        self.on_stop: Callable[[], object] = do_nothing
        """Called when the server begins to stop, to end the background work."""
        self.on_stopped: Callable[[], object] = do_nothing
        """Called when no connection is left."""
        self.connections: dict[Connection, None] = {}
        self._reactor = reactor
        self._max_connections = max_connections
        self._wall_clock = wall_clock
        self._by_network: dict[str, dict[Connection, None]] = {}
        self._of_members: set[Connection] = set()
        """Reserved connections that members use."""
        self._sweep_call: IDelayedCall | None = None
        self._stop_waiters: list[Deferred[None]] = []
        self._has_warned = False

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
        of_network = self._by_network.get(network, {})
        is_reserved = False
        if len(of_network) >= self._max_connections * limits.SHARE_OF_ONE_ADDRESS:
            is_reserved = self._make_room(of_network)
        elif len(self.connections) >= self._max_connections:
            is_reserved = self._make_room(self.connections)
        connection = Connection(self, network, is_reserved, self.counters.accepted + 1)
        if is_reserved and self.room <= 0:
            self.counters.refused += 1
            connection.is_refused = True
            return connection
        self.counters.accepted += 1
        self.connections[connection] = self._by_network.setdefault(network, {})[connection] = None
        return connection

    def _make_room(self, connections: dict[Connection, None]) -> bool:
        """Close the idlest connection in a sample, if any may be closed. Connections that never got a response go first.

        The newest connections are never closed (see ``limits.NEWEST_CONNECTIONS``).

        Returns False if a regular slot was freed, and True if the new connection must use a reserved slot.
        """
        sample = list(itertools.islice(connections, limits.SHED_SAMPLE))
        for connection in sample:  # move to the end, so the next call takes a new sample
            del connections[connection]
            connections[connection] = None
        last_old = self.counters.accepted - min(limits.NEWEST_CONNECTIONS, self._max_connections // 2)
        idle = [connection for connection in sample if connection.number <= last_old and connection.can_be_shed]
        if not idle:
            self._warn()
            return True
        idlest = min(idle, key=lambda connection: (connection.served > 0, connection.since))
        self.counters.shed += 1
        idlest.shed()
        return idlest.is_reserved

    def _warn(self) -> None:
        if not self._has_warned:
            self._has_warned = True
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

    def count_unsent(self, waiting_bytes: int) -> None:
        """Add to ``unsent_bytes``. Above the limit, disconnect the client that has been stalled longest."""
        self.unsent_bytes += waiting_bytes
        if waiting_bytes > 0 and self.unsent_bytes > self.max_unsent_bytes:
            stalled = min((one for one in self.connections if one.output.waiting_bytes), key=lambda one: one.since)
            self.counters.shed += 1
            stalled.abort()

    def forget(self, connection: Connection) -> None:
        """Forget a closed connection."""
        self.handshakes.pop(connection, None)
        if connection not in self.connections:
            return
        del self.connections[connection]
        self._of_members.discard(connection)
        of_network = self._by_network[connection.network]
        del of_network[connection]
        if not of_network:
            del self._by_network[connection.network]
        self._has_warned = self._has_warned and len(self.connections) > self._max_connections // 2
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

    # Starting and stopping

    def startFactory(self) -> None:
        """Start the background work. Twisted calls this when the port is open."""
        self.on_start()

    def shut_down(self, grace_s: float) -> Deferred[None]:
        """Give requests in flight ``grace_s`` seconds to finish, then abort them. Close idle connections after ``STOP_LINGER_S``.

        Open-ended streams, such as watches, end at once.

        The Deferred fires when no connection is left. The caller must close the listening port first.
        """
        self.is_stopping = True
        self.on_stop()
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
        self.on_stopped()
        waiters, self._stop_waiters = self._stop_waiters, []
        for stopped in waiters:
            stopped.callback(None)


def _network(host: str) -> str:
    """Return the key for the per-address connection limit. For IPv6 it is the /64 prefix, because one client usually has a whole /64."""
    if ":" not in host:
        return host
    address = IPv6Address(host)
    return str(address.ipv4_mapped or address.exploded[:19])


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
