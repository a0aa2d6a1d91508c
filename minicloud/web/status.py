"""The documents that describe the status of a node and its cluster."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import msgspec
from attrs import asdict
from attrs.filters import exclude
from twisted.internet.defer import Deferred, succeed

from minicloud import __version__
from minicloud.http.sender import RequestFailed, Sender
from minicloud.node.node import Node
from minicloud.node.status import MemberStatus, NodeStatus
from minicloud.raft.configuration import Member
from minicloud.web.limits import (
    MAX_STATUS_BYTES,
    TOLERANCE_FRESH_S,
    TOLERANCE_RETRY_S,
    TOLERANCE_TIMEOUT_S,
)
from minicloud.web.settings import Resources


class RaftStatusDocument(msgspec.Struct):
    """Body of GET /raft/status."""

    node_id: str
    state: str
    is_leader: bool
    leader: str | None
    """The leader's Raft address."""
    leader_id: str | None
    leader_http: str | None
    term: int
    commit_index: int
    applied_index: int
    revision: int
    """The newest revision on this node. It is ahead of ``applied_index`` once another cluster's backup was restored."""
    last_log_index: int
    snapshot_index: int
    last_contact_ms: int | None
    uptime_seconds: float
    """Time since this node finished loading its data."""
    version: str
    problem: str | None
    memory_bytes: int | None
    """Resident memory of the process."""
    data_dir_bytes: int | None
    disk_free_bytes: int | None
    disk_total_bytes: int | None
    certificate_expires_in_seconds: int | None
    """Time until the first of this node's certificates expires; negative if it has. None without TLS."""
    refused_files: list[str]
    """The settings whose files have changed, but cannot be used. The node keeps what it loaded before."""
    store_bytes: int
    """Size of this node's store, including the overhead of each key."""
    max_store_bytes: int | None
    """The limit on ``store_bytes``: that of the smallest voter."""
    memory_limit_bytes: int | None
    """How much memory this node may use."""
    cluster_id: str
    other_clusters: dict[str, str]
    """A warning about each other cluster that this node has met and does not give way to, by its id."""
    refused_ids: list[str]
    """Ids of running members that another machine has just tried to use."""
    problem_code: str | None
    """The kind of ``problem``: ``copy``, ``displaced``, ``two_clusters``, ``waiting``, ``wrong_token``,
    ``disk_full`` or ``leader_unreachable``."""
    failed_links: dict[str, str]
    """The members with which a handshake has just failed, each with the cause, such as ``wrong_secret``."""
    unlinked_ids: list[str]
    """The other members with which this node has no link."""
    lag_entries: dict[str, int]
    """The log entries that each member has yet to receive, where that is known. Only a leader knows."""


class ServerDocument(msgspec.Struct, kw_only=True):
    """A member in the configuration."""

    node_id: str
    raft_addr: str
    http_addr: str
    suffrage: str


class MemberDocument(ServerDocument, kw_only=True):
    """A member as a node sees it. None means unknown."""

    is_leader: bool
    healthy: bool | None
    match_index: int | None
    lag_entries: int | None
    last_contact_ms: int | None


def raft_status_document(node: Node, uptime_s: float, resources: Resources) -> RaftStatusDocument:
    """Return the document of ``GET /raft/status``."""
    status = node.status()
    leader = status.leader
    problem_code, problem = _problem(status, resources)
    return RaftStatusDocument(
        node_id=status.node_id,
        state=status.state,
        is_leader=status.is_leader,
        leader=None if leader is None else leader.raft_addr,
        leader_id=None if leader is None else leader.node_id,
        leader_http=None if leader is None else leader.http_addr,
        term=status.term,
        commit_index=status.commit_index,
        applied_index=status.applied_index,
        revision=node.store.revision,
        last_log_index=status.last_log_index,
        snapshot_index=status.snapshot_index,
        last_contact_ms=status.last_contact_ms,
        uptime_seconds=round(uptime_s, 3),
        version=__version__,
        problem=problem,
        **asdict(resources, filter=exclude("refused_files", "is_token_refused")),
        refused_files=list(resources.refused_files),
        store_bytes=status.store_bytes,
        max_store_bytes=status.max_store_bytes,
        memory_limit_bytes=status.memory_limit_bytes,
        cluster_id=status.cluster_id,
        other_clusters=dict(status.rival_warnings),
        refused_ids=list(status.refused_ids),
        problem_code=problem_code,
        failed_links=dict(status.failed_links),
        unlinked_ids=list(status.unlinked_ids),
        lag_entries={each.member.node_id: each.lag_entries for each in node.members() if each.lag_entries is not None},
    )


def _problem(status: NodeStatus, resources: Resources) -> tuple[str | None, str | None]:
    """Return the code and the text of the node's problem."""
    if status.problem:
        return status.problem_code or None, status.problem
    if resources.is_token_refused and not status.cluster_id:
        return "wrong_token", "This node cannot join: a node in its join_url rejects its auth_token (401)."
    if status.leader_problem:
        return "leader_unreachable", status.leader_problem
    return None, None


def server_fields(member: Member) -> dict[str, str]:
    """Return the fields of a ``ServerDocument``."""
    return {
        "node_id": member.node_id,
        "raft_addr": member.raft_addr,
        "http_addr": member.http_addr,
        "suffrage": member.suffrage.value,
    }


def member_document(status: MemberStatus) -> MemberDocument:
    """Return the entry for one member in ``GET /cluster/members``."""
    return MemberDocument(
        **server_fields(status.member),
        is_leader=status.is_leader,
        healthy=status.healthy,
        match_index=status.match_index,
        lag_entries=status.lag_entries,
        last_contact_ms=status.last_contact_ms,
    )


# The failure tolerance, for a follower. It hears only the leader, so it must ask the leader how many voters are up.


class _Members(msgspec.Struct):
    """The fields of the leader's ``GET /cluster/members`` that are used."""

    leader: str | None
    failure_tolerance: int | None


class LeaderTolerance:
    """Asks the leader. Callers share one request, which also ends the circle if two nodes each take the other for the leader."""

    def __init__(self, sender: Sender, scheme: str, now: Callable[[], float]) -> None:
        self._sender = sender
        self._scheme = scheme
        self._now = now
        self._waiting: list[Deferred[int | None]] = []
        self._leader: Member | None = None
        self._tolerance: int | None = None
        self._valid_until = 0.0

    def ask(self, leader: Member) -> Deferred[int | None]:
        """Fire with the leader's figure, or with None if it does not know one or does not respond in time."""
        if leader == self._leader and self._now() < self._valid_until:
            return succeed(self._tolerance)
        result: Deferred[int | None] = Deferred()
        self._waiting.append(result)
        if len(self._waiting) == 1:
            Deferred.fromCoroutine(self._request(leader))
        return result

    async def _request(self, leader: Member) -> None:
        tolerance, valid_s = None, TOLERANCE_RETRY_S
        try:
            with suppress(RequestFailed, ValueError):
                url = f"{self._scheme}://{leader.http_addr}/cluster/members"
                received = await self._sender.fetch(
                    "GET", url, timeout_s=TOLERANCE_TIMEOUT_S, max_bytes=MAX_STATUS_BYTES, needs_length=True
                )
                found = msgspec.json.decode(received.body, type=_Members)
                valid_s = TOLERANCE_FRESH_S
                tolerance = found.failure_tolerance if found.leader == leader.node_id else None
        finally:
            self._leader, self._tolerance, self._valid_until = leader, tolerance, self._now() + valid_s
            waiting, self._waiting = self._waiting, []
            for result in waiting:
                result.callback(tolerance)  # ignored if the client has disconnected, which cancels it
