"""Decides when a node that has lost its leader ends its watches and its forwarded requests.

A client cannot tell a quiet stream or a long wait from a node that is cut off from its cluster. So
the node ends these requests, and their clients can ask another node.

Other requests need nothing from this module. Linearizable reads and long polls fail by themselves,
and ``/events`` stays open, because it shows the operator that the leader is lost.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from minicloud.node.node import Node
from minicloud.web.limits import LEADER_LOSS_CHECK_S


class LeaderLoss:
    """Calls ``end_requests`` again and again while the node has lost its leader.

    One call would not be enough, because a watch can resume on such a node at any time.
    """

    def __init__(self, node: Node, reactor: IReactorTime, end_requests: Callable[[], object]) -> None:
        self._node = node
        self._reactor = reactor
        self._end_requests = end_requests
        self._timer: IDelayedCall | None = None
        node.when_leader_is_lost(self._check_later)

    def stop(self) -> None:
        """Cancel the next check."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def _check_later(self) -> None:
        self.stop()
        self._timer = self._reactor.callLater(LEADER_LOSS_CHECK_S, self._check)

    def _check(self) -> None:
        if not self._node.has_lost_leader:
            return
        self._check_later()
        # If a leader has just spoken, has_lost_leader stays true until the next tick.
        if not self._node.hears_leader:
            self._end_requests()
