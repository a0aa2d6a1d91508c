"""Decides which node leads, and which members are up. The verdict and the dashboard both use this.

The *verdict* is the summary of a cluster's health that ``cloudctl status`` shows. The *observer* is
the program that has asked the nodes for their status.

A member is *up* if it takes part in the cluster. The first row that applies decides:

===================================================================  ==========================================================
what is known about the member                                       it is
===================================================================  ==========================================================
its status says that it is halted, or is in no cluster               down
it has sent no status, but another node knows whether it is healthy  as that node says
it has sent no status                                                up if it responds over HTTP, down if not; may be unknown (1)
there is no leader                                                   up: it runs, and can vote
another node calls it unhealthy                                      down
it follows the leader, or has had a leader within ELECTION_MS        up
otherwise                                                            down: it runs, but is cut off
===================================================================  ==========================================================

(1) The state is unknown if the observer does not know whether the member responds. It is also
unknown if the nodes name a leader, but that leader does not respond over HTTP, or too few voters
respond to form a majority. A leader steps down when it loses its majority. Since this one still
leads, the fault probably lies in the observer's HTTP connections, and a member that does not
respond may well be up.
"""  # noqa: E501, W505

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from minicloud.health.observed import Observed

ELECTION_MS = 5000  # How long an election may take. If a node has had no leader for longer, something else is wrong.

# With these values of ``problem_code``, a node neither votes nor confirms writes.
_OUT_OF_CONSENSUS = ("data_lost", "copy", "displaced", "folder_unreachable", "disk_full")


class ClusterHealth:
    def __init__(self, nodes: Sequence[Observed]) -> None:
        # All nodes that were asked, including nodes that are not members.
        self.nodes = [_without_foreign_status(node) for node in nodes]
        self.members = [node for node in self.nodes if node.suffrage]
        self.voters = [node for node in self.members if node.is_voter]
        self.quorum = len(self.voters) // 2 + 1
        self.leader = _leader_among(self.members)
        self._up = {node.node_id: _is_up(node, self.leader) for node in self.members}
        if self._is_http_failing():
            for node in self.members:
                if node.healthy is None and not node.has_status:
                    self._up[node.node_id] = None

    def is_up(self, node_id: str) -> bool | None:
        """Return None if the member's state is unknown, or if the node is not a member."""
        return self._up.get(node_id)

    @property
    def down(self) -> list[Observed]:
        return [node for node in self.members if self.is_up(node.node_id) is False]

    def count_voters(self, is_up: bool | None) -> int:
        return sum(self.is_up(node.node_id) is is_up for node in self.voters)

    def _is_http_failing(self) -> bool:
        """Return whether the observer's connections fail, not the nodes; see note (1) above."""
        may_have_majority = len(self.voters) - self.count_voters(is_up=False) >= self.quorum
        return self.leader is not None and not (self.leader.responds and may_have_majority)


def had_leader_lately(node: Observed) -> bool:
    contact_ms = node.status.last_contact_ms
    return contact_ms is not None and contact_ms < ELECTION_MS


def has_just_started(node: Observed) -> bool:
    """Return whether a node has started too recently to have found its peers and a leader."""
    uptime_s = node.status.uptime_seconds
    return uptime_s is not None and uptime_s * 1000 < ELECTION_MS


def _without_foreign_status(node: Observed) -> Observed:
    if node.status.node_id in ("", node.node_id):
        return node
    return evolve(node, status=None, responds=False)


def _leader_among(members: Sequence[Observed]) -> Observed | None:
    """Go through the members, highest term first, and return the first leader that one names.

    Skip a leader that is reported as unhealthy, or that says it no longer leads. Also skip a leader
    that does not respond, unless it is reported as healthy.
    """
    by_id = {node.node_id: node for node in members}
    for node in sorted(members, key=lambda node: -node.status.term):
        leader = by_id.get(node.status.leader_id or "")
        if leader is None or leader.healthy is False or leader.status.state not in ("", "Leader"):
            continue
        if leader.healthy or leader.responds is not False:
            return leader
    return None


def _is_up(node: Observed, leader: Observed | None) -> bool | None:
    """Apply the table at the top of this module."""
    if node.status.problem_code in _OUT_OF_CONSENSUS or node.status.cluster_id == "":
        return False
    if not node.has_status:
        return node.responds if node.healthy is None else node.healthy
    if leader is None:
        return True
    if node.healthy is False:
        return False
    return node.status.leader_id == leader.node_id or had_leader_lately(node)
