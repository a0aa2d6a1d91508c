"""Records changes of the cluster, as this node sees them.

The changes are elections, membership changes, and members that become unreachable or reachable.
Clients receive them as ``changes`` events. ChangeLog polls the node, so the node's own code needs
no hooks. As a result, a change is missed if it is reverted between two polls.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec
from attrs import define, frozen

from minicloud.node.node import Node
from minicloud.node.status import MemberStatus, NodeStatus
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.web.events.rates import Newest
from minicloud.web.limits import KEPT_CHANGES, OUTAGE_MEMORY_S


class ClusterChange(msgspec.Struct, frozen=True):
    """One change."""

    number: int
    """Sequence number. It begins at 1 each time the node starts."""
    at: float
    """Seconds since the epoch."""
    kind: str
    node_id: str | None = None
    term: int | None = None
    suffrage: str | None = None


@define
class _Reachability:
    """The last known state of one member. A field is None if its value is unknown."""

    healthy: bool | None = None
    """Whether the leader is in contact with the member."""
    responds: bool | None = None
    """Whether the member responds over HTTP."""

    @property
    def is_down(self) -> bool:
        return self.healthy is False or self.responds is False

    def update(self, healthy: bool | None, responds: bool | None) -> str | None:
        """Record the current state. Return "unreachable" or "reachable" if the member went down or came back, else None.

        An argument is None if it is unknown.
        """
        was_down = self.is_down
        if responds is None and healthy is not None and healthy is not self.healthy:
            if self.healthy:
                was_down = False  # The leader has just lost contact with the member, so this is a new outage.
            self.responds = None  # Forget the last HTTP poll: ``healthy`` has changed since then.
        self._store(healthy, responds)
        if self.is_down == was_down:
            return None
        return "unreachable" if self.is_down else "reachable"

    def _store(self, healthy: bool | None, responds: bool | None) -> None:
        if healthy is not None:
            self.healthy = healthy
        elif responds:
            self.healthy = None  # Forget the old ``healthy``: the successful HTTP poll is newer.
        if responds is not None:
            self.responds = responds


class ChangeLog:
    """Polls a node for changes of the cluster, and keeps the most recent changes.

    The callback ``responds`` returns whether a member responds over HTTP, or None if that is
    uncertain. ``wall_clock`` returns Unix time.
    """

    def __init__(self, node: Node, responds: Callable[[Member], bool | None], wall_clock: Callable[[], float]) -> None:
        self._node = node
        self._responds = responds
        self._wall_clock = wall_clock
        self.items: Newest[ClusterChange] = Newest(KEPT_CHANGES)
        self._term = 0
        self._leader_id: str | None = None
        self._leader_term = 0
        self._configuration = Configuration()
        self._reachability: dict[str, _Reachability] = {}

    def begin(self) -> None:
        """Record the initial state. Add ``started`` as the first change."""
        status = self._node.status()
        self._term = status.term
        self._configuration = status.configuration
        self._add("started", node_id=status.node_id)

    def check(self) -> None:
        """Find the changes since the last check."""
        status = self._node.status()
        self._check_election(status)
        self._check_leader(status)
        if status.configuration != self._configuration:
            self._check_members(self._configuration, status.configuration)
            self._configuration = status.configuration
        self._check_reachability(status, self._node.members())

    def _add(
        self, kind: str, *, node_id: str | None = None, term: int | None = None, suffrage: Suffrage | None = None
    ) -> None:
        at = round(self._wall_clock(), 3)
        self.items.add(ClusterChange(self.items.count + 1, at, kind, node_id, term, suffrage and suffrage.value))

    def _check_election(self, status: NodeStatus) -> None:
        """Record an election if this node is a candidate or has won. Ignore pre-votes, which do not raise the term."""
        is_electing = status.state in ("Candidate", "Leader")
        if is_electing and status.term > self._term:
            self._add("election", node_id=status.node_id, term=status.term)
        self._term = status.term

    def _check_leader(self, status: NodeStatus) -> None:
        leader_id = status.leader_id
        if leader_id is None:
            if self._leader_id is not None:
                self._add("no_leader", term=status.term)
        elif (leader_id, status.term) != (self._leader_id, self._leader_term):
            self._add("leader", node_id=leader_id, term=status.term)
        self._leader_id = leader_id
        self._leader_term = status.term

    def _check_members(self, before: Configuration, now: Configuration) -> None:
        for member in before.members:
            if now.get(member.node_id) is None:
                self._add("member_removed", node_id=member.node_id, suffrage=member.suffrage)
                self._reachability.pop(member.node_id, None)
        for member in now.members:
            old = before.get(member.node_id)
            if old is None:
                self._add("member_added", node_id=member.node_id, suffrage=member.suffrage)
            else:
                self._compare(old, member)

    def _compare(self, old: Member, new: Member) -> None:
        if (old.raft_addr, old.http_addr) != (new.raft_addr, new.http_addr):
            self._add("member_moved", node_id=new.node_id, suffrage=new.suffrage)
        if old.suffrage is not new.suffrage:
            kind = "member_promoted" if new.suffrage is Suffrage.VOTER else "member_demoted"
            self._add(kind, node_id=new.node_id, suffrage=new.suffrage)

    def _check_reachability(self, status: NodeStatus, members: list[MemberStatus]) -> None:
        for each in members:
            member = each.member
            if member.node_id == status.node_id:
                continue
            known = self._reachability.setdefault(member.node_id, _Reachability())
            kind = known.update(each.healthy, self._responds(member))
            if kind is not None:
                self._add(kind, node_id=member.node_id)


# Outages: which members are down, and since when


@frozen(order=True)
class Outage:
    """A period in which a member is down."""

    since: float
    """When the outage began, in seconds since the epoch."""
    is_exact: bool
    """True if this node saw the member up until the time ``since``. If False, the member was
    already down when this node first got news of it, so the outage may have begun earlier.
    """


@define
class _Known:
    """A member's last known state.

    If ``outage`` is None, the member was up at the time ``at``. Otherwise, it has been down since
    the time ``at``.
    """

    at: float
    outage: Outage | None = None
    unknown_s: float = 0.0
    """How long there has been no news of the member, in seconds."""


class Outages:
    """Tracks whether the members are up.

    ``now`` returns a monotonic time in seconds, and ``wall_clock`` returns Unix time.
    """

    def __init__(self, now: Callable[[], float], wall_clock: Callable[[], float]) -> None:
        self._now = now
        self._wall_clock = wall_clock
        self._known: dict[str, _Known] = {}
        self._updated_at = now()

    def update(self, up: Mapping[str, bool | None], has_leader: bool) -> None:
        """Record which members are up. In ``up``, None means that a member's state is unknown.

        A follower does not hear from the other followers, so they may fail and recover unnoticed.
        For that reason, a member's last state is forgotten once there has been no news of the
        member for OUTAGE_MEMORY_S.

        Nothing is forgotten while the cluster has no leader. Without a leader, the nodes have no
        regular contact with each other, and an operator wants to know when the last contact was.
        """
        elapsed_s = self._now() - self._updated_at
        self._updated_at = self._now()
        at = round(self._wall_clock(), 3)
        before = self._known
        self._known = {}
        for node_id, is_up in up.items():
            known = before.get(node_id)
            if is_up:
                known = _Known(at)
            elif is_up is False:
                outage = (
                    Outage(at, is_exact=False) if known is None else known.outage or Outage(known.at, is_exact=True)
                )
                known = _Known(outage.since, outage)
            elif known is not None and has_leader:
                known.unknown_s += elapsed_s
            if known is not None and known.unknown_s < OUTAGE_MEMORY_S:
                self._known[node_id] = known

    def of(self, node_id: str) -> Outage | None:
        """Return a member's outage, or None if it is not known to be down."""
        known = self._known.get(node_id)
        return None if known is None else known.outage
