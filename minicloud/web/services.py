"""The objects that the routes' functions use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.defer import Deferred

from minicloud.kv.commands import Change
from minicloud.node.errors import NodeStopping
from minicloud.raft.configuration import Member
from minicloud.web.forwarding import Forwarder
from minicloud.web.node_interface import NodeInterface
from minicloud.web.settings import Operations, Resources, WebSettings
from minicloud.web.tolerance import LeaderTolerance


class Services:
    """The state shared by a node's routes. ``reactor`` provides monotonic time; ``wall_clock`` is only for display."""

    def __init__(
        self,
        node: NodeInterface,
        settings: WebSettings,
        forwarder: Forwarder,
        leader_tolerance: LeaderTolerance,
        operations: Operations,
        reactor: Any,
        wall_clock: Callable[[], float],
    ) -> None:
        self.node = node
        self.settings = settings
        self.forwarder = forwarder
        self.leader_tolerance = leader_tolerance
        self.operations = operations
        self.reactor = reactor
        self.now: Callable[[], float] = reactor.seconds
        self.wall_clock = wall_clock
        self.started_at = self.now()
        """When this node finished loading its data."""
        self.resources: Callable[[], Resources] = Resources
        """Measures memory and disk."""
        self.exports = 0
        """Number of exports in progress."""
        self.imports = 0
        """Number of imports in progress."""
        self.watch_streams = 0
        """Number of clients that watch keys through a stream."""
        self.polls: dict[Deferred[bool], None] = {}
        """Requests that wait for a key to change."""
        self.encoded_changes: tuple[Sequence[Change], bytes] = ((), b"")
        """The latest batch of changes sent to a watcher, and its encoded events. Other watchers of the same keys reuse the encoding."""
        self.is_stopping = False
        self._leader: Member | None = None
        self._own_line = b"Minicloud-Node: %b\r\n" % node.node_id.encode("ascii")
        self._node_lines = self._own_line

    def stop(self) -> None:
        """End the long polls, because they would delay the shutdown. The server ends the streams."""
        self.is_stopping = True
        for poll in list(self.polls):
            poll.errback(NodeStopping())

    def identity_lines(self, revision: int | None = None) -> bytes:
        """Return the header lines with this node's id, the leader's id and a revision (default: that of the store)."""
        leader = self.node.leader
        if leader is not self._leader:
            self._leader = leader
            leader_line = b"" if leader is None else b"Minicloud-Leader: %b\r\n" % leader.node_id.encode("ascii")
            self._node_lines = self._own_line + leader_line
        if revision is None:
            revision = self.node.store.revision
        return b"%bMinicloud-Revision: %d\r\n" % (self._node_lines, revision)
