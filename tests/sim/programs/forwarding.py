"""Checks that no request that a node forwards waits for a former leader."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from attrs import define

from minicloud.http.outgoing.sender import ClientResponse, Sender

if TYPE_CHECKING:
    from tests.sim.process import Process
    from tests.sim.programs.reactor import Reactor

NO_LONG_WAIT = "no request waits for a former leader"

LONGEST_WAIT_S = 2.0
"""How long a request may still wait once its follower knows another leader. The time in which the
follower is paused does not count.
"""

LOOK_S = 0.1


@define
class _Forwarded:
    what: str
    term: int
    is_waiting: bool = True
    is_leader_replaced: bool = False
    waited_s: float = 0.0
    """Since the follower has known another leader."""


class WatchedSender(Sender):
    """The real sender of a node. It looks at the node's consensus while a request waits."""

    def __init__(self, reactor: Reactor, process: Process) -> None:
        super().__init__(reactor)
        self._process = process

    async def fetch(self, method: str, url: str, *arguments: Any, **options: Any) -> ClientResponse:
        forwarded = _Forwarded(f"{method} {url}", self._process.raft.current_term)
        self._process.world.clock.call_in(LOOK_S, self._look, forwarded)
        try:
            return await super().fetch(method, url, *arguments, **options)
        finally:
            forwarded.is_waiting = False

    def _look(self, forwarded: _Forwarded) -> None:
        process = self._process
        world = process.world
        if not (forwarded.is_waiting and process.is_up):
            return
        if process.raft.leader_id is not None and process.raft.current_term > forwarded.term:
            forwarded.is_leader_replaced = True
            world.reached.add("requests to a former leader")
        if forwarded.is_leader_replaced and not process.is_held:
            forwarded.waited_s += LOOK_S
        if forwarded.waited_s > LONGEST_WAIT_S:
            world.violated(NO_LONG_WAIT, f"{process.name} still waits for {forwarded.what}")
        else:
            world.clock.call_in(LOOK_S, self._look, forwarded)
