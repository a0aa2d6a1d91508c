"""The status of a node, and of the members of its cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, TypeAlias

from attrs import field, frozen

from minicloud.raft.configuration import Configuration, Member, Suffrage


@frozen
class NodeStatus:
    """The status of one node at one moment."""

    node_id: str
    state: str
    """``Leader``, ``Follower``, ``Candidate``, ``Learner`` or ``Removed``."""
    leader: Member | None
    term: int
    commit_index: int
    applied_index: int
    last_log_index: int
    snapshot_index: int
    log_entries: int
    """Entries in the log, including those before the snapshot that are kept for followers."""
    last_contact_ms: int | None
    """Time since the last contact with a leader, even if no leader is known now. See LeaderContact.age_ms."""
    pending_proposals: int
    caught_up: bool
    """Whether this node knows a leader and has applied all entries that a leader has announced as committed."""
    cluster_id: str
    instance_id: str
    configuration: Configuration
    """The newest configuration in the log, committed or not."""
    configuration_index: int
    committed_configuration: Configuration
    """The newest configuration that is known to be committed. At first, it has no members."""
    problem: str = ""
    """Why this node rejects requests, and what the operator can do. Empty if it accepts them."""
    is_founding: bool = False
    """Whether this node is looking for an existing cluster, and will create one if there is none."""
    store_bytes: int = 0
    """Size of this node's store, as ``max_store_bytes`` counts it."""
    max_store_bytes: int | None = None
    """The smallest limit of the voters that this node has heard from; None if none reports one."""
    memory_limit_bytes: int | None = None
    """How much memory this process may use; None if that is unknown."""
    log_bytes: int = 0
    """Size of the entries that ``log_entries`` counts."""
    refused_ids: tuple[str, ...] = ()
    """Ids of running members that another machine has just tried to use: a copy, or a machine that has lost the id."""
    leader_problem: str = ""
    """Why writes that this node forwards or redirects cannot reach the leader; empty if they can."""
    bootstrap_expect: int = 0
    """How many empty nodes this node waits for, to create a cluster with them; 0 if it does not wait for any."""
    suspended_for: tuple[str, ...] = ()
    """Ids of the other clusters that this cluster gives way to. ``problem`` explains it."""
    rival_warnings: Mapping[str, str] = field(factory=dict)
    """Messages about the other clusters that this cluster does not give way to, by their ids."""

    @property
    def has_quorum(self) -> bool:
        """Whether this node knows that its cluster can acknowledge writes, and knows its current members."""
        return self.caught_up and not self.problem

    @property
    def is_leader(self) -> bool:
        """Whether this node leads."""
        return self.state == "Leader"


@frozen
class MemberStatus:
    """The status of a member, as another node sees it. Unknown values are None."""

    member: Member
    is_leader: bool
    healthy: bool | None
    """Whether the member was heard from within an election timeout. A new leader reports None until the member responds or times out.
    A follower reports None for everyone but the leader and itself."""
    match_index: int | None
    lag_entries: int | None
    last_contact_ms: int | None
    round_trip_seconds: float | None
    """Round-trip time of the newest heartbeat that was acknowledged."""


def failure_tolerance(members: list[MemberStatus]) -> int | None:
    """Return how many more voters may fail before the cluster loses its quorum; None if that is unknown."""
    health = [member.healthy for member in members if member.member.suffrage is Suffrage.VOTER]
    needed = len(health) // 2 + 1
    at_least = max(0, health.count(True) - needed)
    at_most = max(0, len(health) - health.count(False) - needed)
    return at_least if at_least == at_most else None


JoinLimit: TypeAlias = Literal["", "move", "replace"]
"""Keeps a node's own join request from undoing a removal.

``move``: only record new addresses, and only if that data folder is a member.
``replace``: only give a member a new data folder."""


@frozen
class JoinRequest:
    """A request to add a node to the cluster."""

    node_id: str
    raft_addr: str
    http_addr: str
    voter: bool = True
    """Whether to make the node a voter once it has caught up."""
    instance_id: str = ""
    """Id of the node's data folder; empty if unknown."""
    cluster_id: str = ""
    """Id of the cluster that the data folder belongs to; empty if there is none or it is unknown."""
    only: JoinLimit = ""
