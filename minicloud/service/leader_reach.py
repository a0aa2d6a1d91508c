"""Checks that the leader answers at the HTTP address to which this node forwards and redirects writes."""

from __future__ import annotations

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from minicloud.client.exchange import Exchange
from minicloud.client.requests import ClientRequest
from minicloud.http.sender import NoResponse, NotSent
from minicloud.limits import CONNECT_TIMEOUT_S
from minicloud.node.node import Node
from minicloud.raft.configuration import Member

LOOK_S = 0.2
"""How often we look whether the leader or its address has changed. While it cannot be reached, we also ask it this often."""

RECHECK_S = 5.0
"""How often we ask a leader that could be reached."""

_ALIVE = ClientRequest("GET", "/livez")

_log = Logger()


class LeaderReach:
    """Keeps ``Node.unreachable_leader`` up to date. ``scheme`` is that of the members' URLs."""

    def __init__(self, node: Node, exchange: Exchange, reactor: IReactorTime, scheme: str) -> None:
        self._node = node
        self._exchange = exchange
        self._reactor = reactor
        self._scheme = scheme
        self._running: Deferred[None] | None = None

    def start(self) -> None:
        """Check from now on."""
        self._running = Deferred.fromCoroutine(self._run()).addErrback(lambda failure: failure.trap(CancelledError))

    def stop(self) -> None:
        """Stop checking. Stopping twice does nothing."""
        running, self._running = self._running, None
        if running is not None:
            running.cancel()

    async def _run(self) -> None:
        now = self._reactor.seconds
        reached, reached_s = None, 0.0
        while True:
            await deferLater(self._reactor, LOOK_S)
            leader = self._node.leader
            if leader is None or leader.node_id == self._node.node_id:
                self._node.unreachable_leader = None
            elif leader != reached or now() - reached_s >= RECHECK_S:
                reason = await self._ask(leader)
                self._record(leader, reason)
                reached, reached_s = None if reason else leader, now()
            if self._running is None:
                return

    async def _ask(self, leader: Member) -> str:
        """Return why writes cannot reach the leader; empty if they can."""
        try:
            response = await self._exchange.send(
                f"{self._scheme}://{leader.http_addr}", _ALIVE, "", 2 * CONNECT_TIMEOUT_S
            )
        except NotSent as error:
            return str(error)
        except NoResponse:
            return ""  # A busy leader must not take all its followers out of service.
        answered_by = "".join(response.all("Minicloud-Node"))
        return "another node answers there" if answered_by not in ("", leader.node_id) else ""

    def _record(self, leader: Member, reason: str) -> None:
        problem = (
            f"Writes cannot reach the leader {leader.node_id} at {leader.http_addr}: {reason}. "
            "If this lasts, check its advertise_addr, and the network."
        )
        if reason and self._node.unreachable_leader is None:
            _log.warn("{problem}", problem=problem)
        self._node.unreachable_leader = (leader, problem) if reason else None
