"""Records changes of the cluster, as this node sees them.

The changes are elections, membership changes, and members that become unreachable or reachable.
Clients receive them as ``changes`` events. ChangeLog polls the node, so the node's own code needs
no hooks. As a result, a change is missed if it is reverted between two polls.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

import msgspec
from attrs import define

from minicloud.node.node import Node
from minicloud.node.status import MemberStatus, NodeStatus
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.web.events.rates import Newest
from minicloud.web.limits import KEPT_CHANGES


class ClusterChange(msgspec.Struct, frozen=True):
    number: int  # Sequence number. It begins at 1 each time the node starts.
    at: float  # Seconds since the epoch.
    kind: str
    node_id: str | None = None
    term: int | None = None
    suffrage: str | None = None


class _LeaderContact(Enum):
    """Whether the leader is in contact with a member. The values are those of ``healthy``."""

    ALIVE = True
    LOST = False
    UNKNOWN = None


@define
class _Reachability:
    """The last known state of one member.

    Each method returns "unreachable" or "reachable" if the member went down or came back.
    """

    contact: _LeaderContact = _LeaderContact.UNKNOWN
    is_down: bool = False

    def http_responded(self, contact: _LeaderContact) -> str | None:
        self.contact = contact
        return self._change_to(is_down=contact is _LeaderContact.LOST)

    def http_failed(self, contact: _LeaderContact) -> str | None:
        if contact is not _LeaderContact.UNKNOWN:
            self.contact = contact
        return self._change_to(is_down=True)

    def http_unknown(self, contact: _LeaderContact) -> str | None:
        if contact in (_LeaderContact.UNKNOWN, self.contact):
            return None
        is_new_outage = self.contact is _LeaderContact.ALIVE and contact is _LeaderContact.LOST
        self.contact = contact
        change = self._change_to(is_down=contact is _LeaderContact.LOST)
        return "unreachable" if is_new_outage else change

    def _change_to(self, *, is_down: bool) -> str | None:
        if is_down == self.is_down:
            return None
        self.is_down = is_down
        return "unreachable" if is_down else "reachable"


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
        status = self._node.status()
        self._term = status.term
        self._configuration = status.configuration
        self._add("started", node_id=status.node_id)

    def check(self) -> None:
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
        """Record an election if this node is a candidate or has won.

        Ignore pre-votes, which do not raise the term.
        """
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
            kind = self._update_reachability(member, _LeaderContact(each.healthy))
            if kind is not None:
                self._add(kind, node_id=member.node_id)

    def _update_reachability(self, member: Member, contact: _LeaderContact) -> str | None:
        known = self._reachability.setdefault(member.node_id, _Reachability())
        responds = self._responds(member)
        if responds is None:
            return known.http_unknown(contact)
        return known.http_responded(contact) if responds else known.http_failed(contact)
