"""The status of a node and its cluster. These routes respond even if no other node does."""

from __future__ import annotations

import msgspec
from attrs import asdict

from minicloud import __version__
from minicloud.http.messages import NO_STORE, RETRY_SOON, TEXT_TYPE, Problem, Response, Result, json_response
from minicloud.node.status import MemberStatus, NodeStatus, failure_tolerance
from minicloud.raft.configuration import Member
from minicloud.web.request import KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services


class ReadyDocument(msgspec.Struct):
    """Body of GET /readyz."""

    ready: bool
    checks: dict[str, bool]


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


class ServerDocument(msgspec.Struct, kw_only=True):
    """A member in the configuration."""

    node_id: str
    raft_addr: str
    http_addr: str
    suffrage: str


class RaftConfigDocument(msgspec.Struct):
    """Body of GET /raft/config."""

    servers: list[ServerDocument]
    index: int


class MemberDocument(ServerDocument, kw_only=True):
    """A member as a node sees it. None means unknown."""

    is_leader: bool
    healthy: bool | None
    match_index: int | None
    lag_entries: int | None
    last_contact_ms: int | None


class MembersDocument(msgspec.Struct):
    """Body of GET /cluster/members."""

    members: list[MemberDocument]
    leader: str | None
    failure_tolerance: int | None


class ClusterStatusDocument(msgspec.Struct):
    """Body of GET /cluster/status."""

    node_id: str
    address: str
    peers: list[str]
    cluster_id: str
    founding: bool
    bootstrap_expect: int
    """How many empty nodes this node waits for; 0 if it does not wait for any."""
    members: list[str]
    """The ids of all members."""
    has_quorum: bool
    has_stored: bool
    """Whether a key may ever have been written."""
    suspended_for: list[str]
    """The ids of the clusters that this one gives way to."""


@route("GET", "/health", Access.OPEN, returns=TEXT_TYPE, is_vital=True)
@route("GET", "/livez", Access.OPEN, returns=TEXT_TYPE, is_vital=True)
def alive(site: Services, request: KvRequest) -> Response:
    """Show that the reactor is running."""
    return Response(200, b"OK", TEXT_TYPE, NO_STORE)


@route("GET", "/readyz", Access.OPEN, returns=ReadyDocument, otherwise=("503 not_ready",), is_vital=True)
def ready(site: Services, request: KvRequest) -> Response:
    """Return a 200 if this node is ready for requests, otherwise a 503 with the failed checks."""
    status = site.node.status()
    checks = _checks(status)
    if all(checks.values()):
        return json_response(ReadyDocument(True, checks))
    failed = ", ".join(name for name, passed in checks.items() if not passed)
    raise Problem(
        503,
        "not_ready",
        "Not ready",
        status.problem or status.leader_problem or f"Failed checks: {failed}.",
        retryable=True,
        header_lines=RETRY_SOON,
        extra={"ready": False, "checks": checks},
    )


@route("GET", "/raft/status", Access.OPEN, returns=RaftStatusDocument, is_vital=True)
def raft_status(site: Services, request: KvRequest) -> Response:
    """Return this node's view of the consensus."""
    return json_response(raft_status_document(site))


def raft_status_document(site: Services) -> RaftStatusDocument:
    """Return the document of ``GET /raft/status``."""
    status = site.node.status()
    leader = status.leader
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
        revision=site.node.store.revision,
        last_log_index=status.last_log_index,
        snapshot_index=status.snapshot_index,
        last_contact_ms=status.last_contact_ms,
        uptime_seconds=round(site.now() - site.started_at, 3),
        version=__version__,
        problem=status.problem or status.leader_problem or None,
        **asdict(site.resources()),
        store_bytes=status.store_bytes,
        max_store_bytes=status.max_store_bytes,
        memory_limit_bytes=status.memory_limit_bytes,
        cluster_id=status.cluster_id,
        other_clusters=dict(status.rival_warnings),
        refused_ids=list(status.refused_ids),
    )


@route("GET", "/raft/config", Access.OPEN, returns=RaftConfigDocument)
def raft_config(site: Services, request: KvRequest) -> Response:
    """Return the configuration in force."""
    status = site.node.status()
    servers = [ServerDocument(**_server(member)) for member in status.configuration.members]
    return json_response(RaftConfigDocument(servers, status.configuration_index))


@route("GET", "/cluster/members", Access.OPEN, returns=MembersDocument, is_vital=True)
def cluster_members(site: Services, request: KvRequest) -> Result:
    """Return this node's view of each member."""
    leader, members = site.node.leader, site.node.members()
    documents = [member_document(member) for member in members]

    def respond(tolerance: int | None) -> Response:
        return json_response(MembersDocument(documents, None if leader is None else leader.node_id, tolerance))

    own, other_leader = failure_tolerance(members), site.forwarder.other_leader()
    if own is not None or other_leader is None:
        return respond(own)
    return site.leader_tolerance.ask(other_leader).addCallback(respond)


@route("GET", "/cluster/status", Access.OPEN, returns=ClusterStatusDocument, is_vital=True)
def cluster_status(site: Services, request: KvRequest) -> Response:
    """Return this node's id and address, and its peers."""
    status = site.node.status()
    others = [member.http_addr for member in status.configuration.members if member.node_id != status.node_id]
    return json_response(
        ClusterStatusDocument(
            node_id=status.node_id,
            address=site.settings.advertise_addr,
            peers=others,
            cluster_id=status.cluster_id,
            founding=status.is_founding,
            bootstrap_expect=status.bootstrap_expect,
            members=[member.node_id for member in status.configuration.members],
            has_quorum=status.has_quorum,
            has_stored=site.node.has_stored,
            suspended_for=list(status.suspended_for),
        )
    )


def _checks(status: NodeStatus) -> dict[str, bool]:
    return {
        "leader_known": status.leader is not None and not status.leader_problem,
        "caught_up": status.caught_up,
        "member": status.state != "Removed" and not status.problem,
    }


def _server(member: Member) -> dict[str, str]:
    return {
        "node_id": member.node_id,
        "raft_addr": member.raft_addr,
        "http_addr": member.http_addr,
        "suffrage": member.suffrage.value,
    }


def member_document(status: MemberStatus) -> MemberDocument:
    """Return the entry for one member in ``GET /cluster/members``."""
    return MemberDocument(
        **_server(status.member),
        is_leader=status.is_leader,
        healthy=status.healthy,
        match_index=status.match_index,
        lag_entries=status.lag_entries,
        last_contact_ms=status.last_contact_ms,
    )
