"""Checks that a node that has lost its leader keeps no watch and no wait for a lock open."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minicloud.http.server import Server
    from minicloud.web.request import KvRequest
    from tests.sim.process import Process

LETS_CLIENTS_GO = "a node without a leader lets its clients go"

LOST_AFTER_ELECTIONS = 3
MIN_LOST_AFTER_S = 3.0
"""When a node has lost its leader, according to the manual."""

LONGEST_WAIT_S = 1.5
"""How long a request may stay open on such a node. A new wait for a lock first waits a second for
a leader. The time in which the node is paused, or the client does not read, does not count."""

SILENT_LINK_S = 5.0
"""After a cut in one direction, a node may hear its leader until their link closes as silent."""

LOOK_S = 0.25


class LeaderlessCheck:
    """Looks at the open requests of one process for as long as it runs."""

    def __init__(self, process: Process, server: Server) -> None:
        self._process = process
        self._server = server
        self._waited_s: dict[KvRequest, float] = {}
        self._cut_off_s = 0.0
        """For how long a lasting fault has cut the node off from the majority."""
        process.world.clock.call_in(LOOK_S, self._look)

    def _has_lost_leader(self) -> bool:
        """Count Raft's ticks, so that this check does not share a mistake of the node's own measure.

        Raft may be wrong, too, so a node that is cut off has lost its leader whatever it believes.
        """
        settings = self._process.world.settings
        silent_s = self._process.raft.leader_elapsed * settings.tick_ms / 1000
        silent_s = max(silent_s, self._cut_off_s - SILENT_LINK_S - settings.election_timeout_s)
        return silent_s > max(MIN_LOST_AFTER_S, LOST_AFTER_ELECTIONS * settings.election_timeout_s)

    def _is_cut_off(self) -> bool:
        world = self._process.world
        own = self._process.node_id
        return own in world.failed_minority and not any(
            world.network.passes(own, other) and world.network.passes(other, own)
            for other in world.machines
            if other not in world.failed_minority
        )

    def _requests_that_must_end(self) -> Iterator[KvRequest]:
        for connection in self._server.connections:
            request = connection.lasting_request
            if request is None or connection.output.is_blocked:
                continue
            is_watch = connection.stream is not None and request.route == "/watch"
            if request.needs_client or (is_watch and not request.options.stale):
                yield request

    def _look(self) -> None:
        process = self._process
        world = process.world
        if not process.is_up:
            return
        world.clock.call_in(LOOK_S, self._look)
        if process.is_held:
            return
        self._cut_off_s = self._cut_off_s + LOOK_S if self._is_cut_off() else 0.0
        requests = self._requests_that_must_end() if self._has_lost_leader() else ()
        self._waited_s = {request: self._waited_s.get(request, -LOOK_S) + LOOK_S for request in requests}
        for request, waited_s in self._waited_s.items():
            world.reached.add("waits without a leader")
            if waited_s >= LONGEST_WAIT_S:
                world.violated(LETS_CLIENTS_GO, f"{process.name} keeps {request.target!r} open")
