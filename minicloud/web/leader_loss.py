"""Decides when a node that has lost its leader ends its watches and its forwarded requests.

A client cannot tell a quiet stream or a long wait from a node that is cut off from its cluster. So
the node ends these requests, and their clients can ask another node.

Other requests need nothing from this module. Linearizable reads and long polls fail by themselves,
and ``/events`` stays open, because it shows the operator that the leader is lost.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from minicloud.http.problems import Code, Problem
from minicloud.node.errors import NO_LEADER_YET
from minicloud.node.node import Node
from minicloud.web.limits import LEADER_LOSS_CHECK_S

_LOST = (
    "No leader is known, for longer than an election takes. A majority of the voters must be running, "
    "and must reach this node. 'cloudctl status' shows which are up."
)

_log = Logger()


def explain_no_leader(node: Node, problem: Problem) -> Problem:
    """Add the likely cause to a ``no_leader`` problem. Any count of written keys is kept."""
    if node.status().state == "Removed":
        return Code.REMOVED("This node was removed from its cluster; ask a member.", **problem.extra)
    # Any other text says more than ours would, such as how far an undo has come.
    if node.has_lost_leader and problem.detail == NO_LEADER_YET:
        return problem.amended(_LOST)
    return problem


class LeaderLoss:
    """Calls ``end_requests`` again and again while the node has lost its leader.

    The argument is the time since the loss, in seconds. One call would not be enough, because a
    watch can resume on such a node at any time.
    """

    def __init__(self, node: Node, reactor: IReactorTime, end_requests: Callable[[float], object]) -> None:
        self._node = node
        self._reactor = reactor
        self._end_requests = end_requests
        self._timer: IDelayedCall | None = None
        self._lost_at = 0.0
        self._is_logged = False
        node.when_leader_is_lost(self._begin)

    def stop(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def _begin(self) -> None:
        self._lost_at = self._reactor.seconds()
        self._is_logged = False
        self._check_later()

    def _check_later(self) -> None:
        self.stop()
        self._timer = self._reactor.callLater(LEADER_LOSS_CHECK_S, self._check)

    def _check(self) -> None:
        if not self._node.has_lost_leader:
            return
        self._check_later()
        # If a leader has just spoken, has_lost_leader stays true until the next tick.
        if not self._node.hears_leader:
            self._log_once()
            self._end_requests(self._reactor.seconds() - self._lost_at)

    def _log_once(self) -> None:
        status = self._node.status()
        has_other_cause = status.state == "Removed" or status.problem
        if not (self._is_logged or has_other_cause):
            self._is_logged = True
            _log.warn("{problem}", problem=_LOST)
