"""The status of a node and its cluster. These routes respond even if no other node does."""

from __future__ import annotations

import msgspec

from minicloud.http.messages import NO_STORE, TEXT_TYPE, Response, Result, json_response
from minicloud.http.problems import Code
from minicloud.node.status import NodeStatus, failure_tolerance
from minicloud.web.request import KvRequest
from minicloud.web.routing import Access, route
from minicloud.web.settings import DebugDocument
from minicloud.web.site import Site
from minicloud.web.status import (
    MemberDocument,
    RaftStatusDocument,
    ServerDocument,
    member_document,
    server_fields,
)


class ReadyDocument(msgspec.Struct):
    """Body of GET /readyz."""

    ready: bool
    checks: dict[str, bool]


class RaftConfigDocument(msgspec.Struct):
    """Body of GET /raft/config."""

    servers: list[ServerDocument]
    index: int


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
def alive(site: Site, request: KvRequest) -> Response:
    """Show that the reactor is running."""
    return Response(200, b"OK", TEXT_TYPE, NO_STORE)


@route("GET", "/readyz", Access.OPEN, returns=ReadyDocument, otherwise=(Code.NOT_READY,), is_vital=True)
def ready(site: Site, request: KvRequest) -> Response:
    """Return a 200 if this node is ready for requests, otherwise a 503 with the failed checks."""
    status = site.node.status()
    checks = _checks(status)
    if all(checks.values()):
        return json_response(ReadyDocument(True, checks))
    failed = ", ".join(name for name, passed in checks.items() if not passed)
    detail = status.problem or status.leader_problem or f"Failed checks: {failed}."
    raise Code.NOT_READY(detail, ready=False, checks=checks)


@route("GET", "/raft/status", Access.OPEN, returns=RaftStatusDocument, is_vital=True)
def raft_status(site: Site, request: KvRequest) -> Response:
    """Return this node's view of the consensus."""
    return json_response(site.raft_status())


@route("GET", "/raft/config", Access.OPEN, returns=RaftConfigDocument)
def raft_config(site: Site, request: KvRequest) -> Response:
    """Return the configuration in force."""
    status = site.node.status()
    servers = [ServerDocument(**server_fields(member)) for member in status.configuration.members]
    return json_response(RaftConfigDocument(servers, status.configuration_index))


@route("GET", "/cluster/members", Access.OPEN, returns=MembersDocument, is_vital=True)
def cluster_members(site: Site, request: KvRequest) -> Result:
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
def cluster_status(site: Site, request: KvRequest) -> Response:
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


@route("GET", "/debug", Access.WRITER, returns=DebugDocument, is_vital=True)
def debug(site: Site, request: KvRequest) -> Response:
    """Return this node's settings and recent log lines for a bug report, without secrets, keys and values."""
    return json_response(site.debug())


def _checks(status: NodeStatus) -> dict[str, bool]:
    return {
        "leader_known": status.leader is not None and not status.leader_problem,
        "caught_up": status.caught_up,
        "member": status.state != "Removed" and not status.problem,
    }
