"""Three fake nodes, each behind the real HTTP server on a real port."""

import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

from attrs import evolve
from twisted.internet import reactor
from twisted.internet.error import CannotListenError

from minicloud.kv.commands import Delete
from minicloud.kv.records import Change, ChangeKind
from minicloud.node.status import MemberStatus
from minicloud.raft.configuration import Configuration
from minicloud.web.route_config import WebSettings
from tests.support import servers
from tests.support.ports import KEPT, own_ports
from tests.support.stand_in import StandInCluster

STATIC = Path(__file__).resolve().parents[3] / "static"
read_once = cache(servers.read_folder)
"""Reading the files for each node would take a tenth of the time of each test."""


def listen(server: Any) -> Any:
    """Listen on the same ports in each test, if possible: the browser caches the dashboard's files by URL."""
    for number in own_ports()[:KEPT]:
        with suppress(CannotListenError):
            return reactor.listenTCP(number, server, interface="127.0.0.1")
    raise AssertionError(f"more than {KEPT} fake nodes")


class FakeNodes:
    """The nodes, and the leader's knowledge of its followers: which are down, and their lag."""

    def __init__(self, token: str = "", auth_reads: bool = False) -> None:
        self.cluster = StandInCluster(scripts_reads=False)
        self.down: set[str] = set()
        self.lag: dict[str, int | None] = {}
        self.clock_step_s = 0.0
        """How far the wall clock of the nodes is ahead of ours."""
        self.ports = {node_id: self._listen(node_id, token, auth_reads) for node_id in self.cluster.nodes}
        self._announce_ports()

    def _listen(self, node_id: str, token: str, auth_reads: bool) -> Any:
        node = self.cluster.nodes[node_id]
        node.members = lambda: self._members(node)
        settings = WebSettings(advertise_addr="127.0.0.1:1", auth_token=token, auth_reads=auth_reads)
        with patch.object(servers, "read_folder", read_once):
            server = servers.make_server(
                node,
                settings,
                reactor,
                static_folder=STATIC,
                wall_clock=self.now,
            )
        return listen(server)

    def _announce_ports(self) -> None:
        members = tuple(evolve(member, http_addr=self.address(member.node_id)) for member in self.cluster.members)
        self.cluster.members = members
        self.cluster.configuration = Configuration(members)
        self.cluster.leader = members[0]
        for member in members:
            self.cluster.nodes[member.node_id].member = member

    def _members(self, node: Any) -> list[MemberStatus]:
        leads = self.cluster.leader is node.member
        index = self.cluster.store.applied_index
        return [self._member(member, leads, index) for member in self.cluster.configuration.members]

    def _member(self, member: Any, known: bool, index: int) -> MemberStatus:
        if not known:
            leads = member is self.cluster.leader
            return MemberStatus(member, leads, True if leads else None, None, None, None, None)
        lag = self.lag.get(member.node_id, 0)
        contact = 84_000 if member.node_id in self.down else 12
        is_leader = member is self.cluster.leader
        match = None if lag is None else index - lag
        return MemberStatus(member, is_leader, member.node_id not in self.down, match, lag, contact, None)

    def now(self) -> float:
        """Return the wall clock of the nodes, in seconds since the epoch."""
        return time.time() + self.clock_step_s

    def address(self, node_id: str) -> str:
        return f"127.0.0.1:{self.ports[node_id].getHost().port}"

    def url(self, node_id: str = "node1") -> str:
        return f"http://{self.address(node_id)}/dashboard"

    def record(self, key: str) -> Any:
        return self.cluster.store.get(key)

    def put(self, key: str, value: bytes = b"v", revision: int | None = None, ttl_ms: int = 0) -> None:
        """Store a value, like another client: at this revision, or at the next one."""
        self.cluster.put(key, value, revision, ttl_ms)

    def put_all(self, *keys: str) -> None:
        """Store all keys with the value v."""
        for key in keys:
            self.put(key)

    def announce(self, key: str, kind: ChangeKind = "put") -> None:
        """Tell the watching pages about the last change, which was of this key. They learn of others only from their own requests."""
        store, record = self.cluster.store, self.record(key)
        is_new = record is not None and record.version == 1
        revision = store.applied_index
        store.changes.append(Change(revision, 0, key, kind, record, None if is_new else revision - 1))
        self.cluster.watches.take_changes(revision - 1)
        self.cluster.watches.notify()

    def delete(self, key: str) -> None:
        """Delete a key, like another client."""
        self.cluster.apply(Delete(key))

    async def stop(self, node_id: str) -> None:
        """Close a node's port and its connections, as if its process had ended."""
        port = self.ports.pop(node_id)
        await port.stopListening()
        stopped = port.factory.shut_down(0.0)
        # Close them in this turn. Otherwise, a quick browser could ask again, and get a 503.
        for connection in list(port.factory.connections):
            connection.abort()
        await stopped

    async def stop_all(self) -> None:
        for node_id in list(self.ports):
            await self.stop(node_id)
