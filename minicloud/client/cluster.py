"""Collects the state of a cluster: its members as the leader sees them, and the status of each member.

The addresses that members advertise may be unreachable from here, for example in a container network. So the client also asks the
configured servers (the addresses that the user gave), and matches them to members by node id.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from attrs import evolve, frozen

from minicloud.client import responses
from minicloud.client.errors import ClientError, ErrorResponse, FailedAttempt, NotFound, Unavailable
from minicloud.client.requests import ClientRequest
from minicloud.client.results import ClusterMember, ClusterMembers, NodeReport
from minicloud.client.routing import MEMBERS, Router, check_version
from minicloud.client.servers import member_server
from minicloud.client.transport import NodeResponse, Transport

_STATUS = ClientRequest("GET", "/raft/status")
_CLUSTER_STATUS = ClientRequest("GET", "/cluster/status")


@frozen
class _ConfiguredServers:
    """The status of the configured servers."""

    outcomes: Mapping[str, NodeResponse | FailedAttempt]
    """Maps the base URL of each server to its response."""
    by_node: Mapping[str, str]
    """Maps the id of each node that responded to its base URL."""


class ClusterQuery:
    """Collects the state of a cluster within ``timeout_s`` seconds from now."""

    def __init__(self, router: Router, transport: Transport, timeout_s: float) -> None:
        self._router = router
        self._transport = transport
        self._deadline = transport.now() + timeout_s

    async def members(self) -> ClusterMembers:
        """Return the members as the leader sees them. If the leader is unreachable, use the first response from another server."""
        response = await self._router.call(MEMBERS, self._remaining_s())
        found = responses.members(response)
        self._router.remember_members(response.server, found)
        leader = next((member for member in found.members if member.is_leader), None)
        if leader is None or response.header("Minicloud-Node") in ("", leader.node_id):
            return found
        for server in self._servers_to_try(leader, response.server):
            outcome = await self._router.send_once(server, MEMBERS, self._remaining_s())
            if not isinstance(outcome, FailedAttempt) and outcome.header("Minicloud-Node") == leader.node_id:
                return _members_or(found, outcome)
        return found

    async def reports(self) -> list[NodeReport]:
        """Return the status of each member. For a member that does not respond, the report gives the reason.

        A configured server that is no member is included if it has a problem, or if the nodes are in different clusters.
        """
        known = await self.members()
        configured = await self._ask_configured()
        reports = await self._transport.together(
            self._report(member, known.server, configured) for member in known.members
        )
        reports += _strangers(configured, reports)
        reports = await self._transport.together(
            self._with_cluster(each, len(configured.outcomes) > 1) for each in reports
        )
        clusters = {each.cluster_id for each in reports} - {""}
        return [each for each in reports if each.member or len(clusters) > 1 or (each.status or {}).get("problem")]

    async def _with_cluster(self, report: NodeReport, has_several: bool) -> NodeReport:
        """Add the id of the node's cluster. Version 0.2 tells it only in another route, which we ask if several servers are given."""
        document = report.status or {}
        if report.status is not None and "cluster_id" not in document and has_several:
            document = _status(await self._router.send_once(report.server, _CLUSTER_STATUS, self._remaining_s()))
        cluster_id = document.get("cluster_id")
        return evolve(report, cluster_id=cluster_id) if isinstance(cluster_id, str) else report

    async def dismiss(self, cluster_id: str) -> None:
        """Tell the configured servers and all members to ignore a cluster. It is enough that one of them has met it."""
        response = await self._router.call(MEMBERS, self._remaining_s())
        found = responses.members(response)
        self._router.remember_members(response.server, found)
        advertised = (member_server(member.http_addr, response.server) for member in found.members)
        body = json.dumps({"cluster_id": cluster_id}).encode("ascii")
        request = ClientRequest(
            "POST", "/cluster/dismiss", (("Content-Type", "application/json"),), body=body, needs="0.3"
        )
        errors: list[ClientError] = []
        configured = self._router.configured
        for servers in (configured, [each for each in advertised if each is not None and each not in configured]):
            results = await self._transport.together(self._error_of(server, request) for server in servers)
            if None in results:
                return
            errors += filter(None, results)
        # Report a refusal, such as a missing token, rather than an unknown id, and that rather than a member that is down.
        raise min(
            errors, key=lambda error: (isinstance(error, Unavailable), _is_too_old(error), isinstance(error, NotFound))
        )

    async def _error_of(self, server: str, request: ClientRequest) -> ClientError | None:
        outcome = await self._router.send_once(server, request, self._remaining_s())
        if isinstance(outcome, FailedAttempt):
            return Unavailable((outcome,), timed_out=False)
        try:
            check_version(request, outcome)
            responses.succeed_or_raise(outcome)
        except ClientError as error:
            return error
        return None

    def _servers_to_try(self, leader: ClusterMember, named_by: str) -> Iterator[str]:
        """Yield the servers that may be the leader. ``named_by``: the server that sent the member list."""
        advertised = member_server(leader.http_addr, named_by)
        if advertised is None or not self._router.is_configured(advertised):
            yield from (server for server in self._router.configured if server != named_by)
        if advertised is not None:
            yield advertised

    async def _ask_configured(self) -> _ConfiguredServers:
        servers = self._router.configured
        outcomes = dict(zip(servers, await self._transport.together(map(self._ask_status, servers)), strict=True))
        by_node: dict[str, str] = {}
        for server, outcome in outcomes.items():
            node_id = _node_id(outcome)
            # Two servers may have the same id. The one that is a copy, or was displaced, reports a problem.
            if node_id is not None and (
                node_id not in by_node or _has_problem(outcomes[by_node[node_id]]) > _has_problem(outcome)
            ):
                by_node[node_id] = server
        return _ConfiguredServers(outcomes, by_node)

    async def _report(self, member: ClusterMember, named_by: str, configured: _ConfiguredServers) -> NodeReport:
        server = configured.by_node.get(member.node_id) or member_server(member.http_addr, named_by)
        if server is None:
            return NodeReport(member.node_id, "", None, "it has no HTTP address", member)
        advertised = member_server(member.http_addr, named_by)
        if advertised is not None and advertised != server and _has_problem(configured.outcomes[server]):
            # The configured server may be a copy of the member, or have lost its id to another machine.
            listed = configured.outcomes.get(advertised) or await self._ask_status(advertised)
            if _node_id(listed) == member.node_id and not _has_problem(listed):
                return NodeReport(member.node_id, advertised, _status(listed), "", member)
        outcome = configured.outcomes.get(server) or await self._ask_status(server)
        if isinstance(outcome, FailedAttempt):
            return NodeReport(member.node_id, server, None, outcome.reason, member)
        try:
            return NodeReport(member.node_id, server, responses.json_object(outcome), "", member)
        except ClientError as error:
            return NodeReport(member.node_id, server, None, str(error), member)

    async def _ask_status(self, server: str) -> NodeResponse | FailedAttempt:
        return await self._router.send_once(server, _STATUS, self._remaining_s())

    def _remaining_s(self) -> float:
        return self._deadline - self._transport.now()


def _strangers(configured: _ConfiguredServers, members: Iterable[NodeReport]) -> list[NodeReport]:
    """Return reports for the configured servers that have responded and are not members. One may have the node id of a member."""
    seen = [_who(each.status) for each in members if each.status]
    reports: list[NodeReport] = []
    for server, outcome in configured.outcomes.items():
        node_id, status = _node_id(outcome), _status(outcome)
        if node_id is not None and _who(status) not in seen:
            seen.append(_who(status))
            reports.append(NodeReport(node_id, server, status, "", None))
    return reports


def _who(status: Mapping[str, Any]) -> tuple[object, ...]:
    return status.get("node_id"), status.get("cluster_id"), status.get("problem")


def _members_or(found: ClusterMembers, response: NodeResponse) -> ClusterMembers:
    """Return the members in the response. If the response is an error, return ``found``."""
    try:
        return responses.members(response)
    except ClientError:
        return found


def _status(outcome: NodeResponse | FailedAttempt) -> Mapping[str, Any]:
    """Return the status in a response; empty if there is none."""
    if isinstance(outcome, FailedAttempt):
        return {}
    try:
        return responses.json_object(outcome)
    except ClientError:
        return {}


def _has_problem(outcome: NodeResponse | FailedAttempt) -> bool:
    return bool(_status(outcome).get("problem"))


def _node_id(outcome: NodeResponse | FailedAttempt) -> str | None:
    """Return the id of the node that responded, or None if no node did."""
    node_id = _status(outcome).get("node_id")
    return node_id if isinstance(node_id, str) else None


def _is_too_old(error: ClientError) -> bool:
    return isinstance(error, ErrorResponse) and error.problem.code == "unknown_path"
