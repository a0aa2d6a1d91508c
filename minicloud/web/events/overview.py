"""An overview of the cluster: this node's own view, and the status of the other members."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any

import msgspec
from attrs import asdict, evolve

from minicloud.node.node import Node
from minicloud.node.status import MemberStatus, failure_tolerance
from minicloud.raft.configuration import Configuration
from minicloud.status import RaftStatusDocument
from minicloud.verdict import Observed, judge
from minicloud.web.events.changes import Outages
from minicloud.web.events.gathering import Gatherer
from minicloud.web.events.polling import MemberPoller, PollResult


class Overview:
    """Builds the overview. ``wall_clock`` returns the time in seconds since the epoch."""

    def __init__(
        self,
        node: Node,
        own_status: Callable[[], RaftStatusDocument],
        poller: MemberPoller,
        gatherer: Gatherer,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
    ) -> None:
        self._own_status = own_status
        self._node = node
        self._poller = poller
        self._gatherer = gatherer
        self._wall_clock = wall_clock
        self._outages = Outages(now, wall_clock)

    def check(self) -> None:
        """Note which members are up. Call this often, even without clients."""
        up = {
            each.member.node_id: self._poller.certainly_responds(each.member) if each.healthy is None else each.healthy
            for each in self._node.members()
        }
        self._outages.update(up, has_leader=self._node.leader is not None)

    def document(self) -> dict[str, Any]:
        """Return the current overview."""
        status, members = self._node.status(), self._node.members()
        own = self._own_status()
        polled = {each.member.node_id: self._poller.result(each.member) for each in members}
        polled[own.node_id] = PollResult(True, 0, msgspec.structs.asdict(own))
        known = [evolve(each, healthy=_is_up(each, polled[each.member.node_id])) for each in members]
        observed = [_observed(each, polled[each.member.node_id]) for each in members]
        if status.configuration.get(own.node_id) is None:
            observed.append(Observed(own.node_id, "", polled[own.node_id].status, responds=True))
        return {
            "status": own,
            "members": [
                _member(each, polled[each.member.node_id]) | self._outage(judged, own.leader_id)
                for each, judged in zip(members, known, strict=True)
            ],
            "leader": own.leader_id,
            "failure_tolerance": failure_tolerance(known),
            "quorum": _quorum(status.configuration, known),
            "keys": len(self._node.store),
            "key_bytes": self._node.store.bytes_used,
            "pending_proposals": status.pending_proposals,
            "leader_problem": status.leader_problem or None,
            "verdict": asdict(judge(observed)),
            "at": round(self._wall_clock(), 3),
        }

    def _outage(self, status: MemberStatus, leader_id: str | None) -> dict[str, Any]:
        """Return the fields that say since when a member is down. The leader may have known it for longer than this node."""
        node_id = status.member.node_id
        outage = self._outages.of(node_id) if status.healthy is False else None
        if outage is None:
            return {"down_since": None, "down_since_is_exact": False}
        reported = self._gatherer.outages(leader_id).get(node_id)
        if reported is not None and not outage.is_exact:
            outage = min(outage, reported)
        return {"down_since": outage.since, "down_since_is_exact": outage.is_exact}

    def signature(self) -> Hashable:
        """Return a value for detecting important changes, such as a new leader. When it changes, clients get a new overview at once."""
        status = self._node.status()
        up = tuple((each.healthy, self._poller.result(each.member).responds) for each in self._node.members())
        return status.state, status.term, status.leader_id, status.configuration, up


def _member(status: MemberStatus, polled: PollResult) -> dict[str, Any]:
    return {
        **msgspec.structs.asdict(status.document()),
        "responds": polled.responds,
        "response_age_ms": polled.response_age_ms,
        "reported": polled.status,
        # The names of version 0.1
        "answers": polled.responds,
        "answered_ms": polled.response_age_ms,
    }


def _observed(status: MemberStatus, polled: PollResult) -> Observed:
    member = status.member
    document = polled.status if polled.responds else None
    return Observed(
        member.node_id, member.suffrage.value, document, polled.responds, status.healthy, status.lag_entries
    )


def _is_up(status: MemberStatus, polled: PollResult) -> bool | None:
    """Return whether a member is up; None if unknown.

    "Up" means in contact with the leader, because only such members count towards a quorum.
    If this node does not know whether the member is in contact, use the result of the HTTP poll.
    """
    return polled.responds if status.healthy is None else status.healthy


def _quorum(configuration: Configuration, members: list[MemberStatus]) -> dict[str, int]:
    """Return the number of voters, the size of a quorum, and how many voters are known to be up."""
    voters = configuration.voters
    return {
        "voters": len(voters),
        "needed": configuration.quorum,
        "up": sum(each.healthy is True and each.member.node_id in voters for each in members),
    }
