"""Checks that the leader answers at the HTTP address to which we forward and redirect writes."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from minicloud.common.addresses import Address
from minicloud.common.limits import CONNECT_TIMEOUT_S
from minicloud.http.outgoing.fetch import WrongNode, fetch_document
from minicloud.http.outgoing.sender import NotSent, RequestFailed, Sender
from minicloud.node.conditions import NodeCondition
from minicloud.node.runner import NodeRunner
from minicloud.raft.configuration import Member

CHECK_INTERVAL_S = 0.2  # How often we look for a new leader or address, and probe an unreachable leader.

RECHECK_S = 5.0  # How often we probe a leader that was reachable last time.

# If this node has stalled for so long during a probe, a failure says nothing about the leader.
# After a stall, the timeout fires before the sockets are read.
MAX_STALLED_S = CONNECT_TIMEOUT_S / 2

# Looking up the members' host names keeps their addresses in the cache, in case a member becomes
# leader while DNS is down.
LOOKUP_INTERVAL_S = 30.0

_log = Logger(namespace="minicloud.service.leader_reach")  # Users' log filters know this name.


class LeaderProbe:
    """Keeps the node's condition LEADER_UNREACHABLE set for as long as the leader is unreachable.

    ``scheme`` is "http" or "https". ``look_up`` starts a DNS lookup (see HostNames.refresh).
    """

    def __init__(
        self, runner: NodeRunner, sender: Sender, reactor: IReactorTime, scheme: str, look_up: Callable[[str], object]
    ) -> None:
        self._look_up = look_up
        self._looked_up: tuple[object, int] | None = None
        self._runner = runner
        self._node = runner.node
        self._sender = sender
        self._reactor = reactor
        self._scheme = scheme

    async def run(self) -> None:
        """Keep checking the leader until this coroutine is cancelled."""
        now = self._reactor.seconds
        reached = None
        reached_s = 0.0
        while True:
            await deferLater(self._reactor, CHECK_INTERVAL_S)
            self._look_up_members()
            leader = self._node.leader
            if leader is None or leader.node_id == self._node.node_id:
                self._runner.conditions.set(NodeCondition.LEADER_UNREACHABLE, "")
            elif leader != reached or now() - reached_s >= RECHECK_S:
                asked_s = now()
                reason = await self._ask(leader)
                if reason and self._runner.stalled_s(asked_s) >= MAX_STALLED_S:
                    continue
                self._record(leader, reason)
                reached = None if reason else leader
                reached_s = now()

    def _look_up_members(self) -> None:
        due = self._node.committed_configuration, int(self._reactor.seconds() / LOOKUP_INTERVAL_S)
        if due != self._looked_up:
            self._looked_up = due
            for host in (member.http_addr.rpartition(":")[0].strip("[]") for member in due[0].members):
                if not Address(host, 0).is_ip:
                    self._look_up(host)

    async def _ask(self, leader: Member) -> str:
        """Return why writes cannot reach the leader; empty if they can."""
        url = f"{self._scheme}://{leader.http_addr}/livez"
        try:
            await fetch_document(self._sender, url, bytes, 2 * CONNECT_TIMEOUT_S, leader.node_id)
        except (NotSent, WrongNode) as error:
            return str(error)
        except RequestFailed:
            # We could connect, so the leader may only be busy. A busy leader must not take its
            # followers out of service.
            pass
        return ""

    def _record(self, leader: Member, reason: str) -> None:
        node = self._node
        problem = reason and (
            f"Writes cannot reach the leader {leader.node_id} at {leader.http_addr}: {reason}. "
            "If this lasts, check its advertise_addr, and the network. Stopping that node moves the lead."
        )
        if problem and not self._runner.conditions.problem(NodeCondition.LEADER_UNREACHABLE):
            _log.warn("{problem}", problem=problem)
        self._runner.conditions.set(NodeCondition.LEADER_UNREACHABLE, problem, lambda: node.leader == leader)
