"""Records and logs what this node saw of each change of leader.

A change has two moments. First the node loses its leader, or stops leading, and notes what it saw.
Later it learns who leads now. If the term is still the same then, this node alone had lost contact,
and the note is dropped.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection
from typing import Any

from attrs import define, field, frozen
from msgspec.structs import replace
from twisted.logger import Logger

from minicloud.common.status import LeaderChangeDocument
from minicloud.node.conditions import Conditions, NodeCondition
from minicloud.node.contact import LeaderContact
from minicloud.node.diagnostics.stalls import Stall, Stalls
from minicloud.node.settings import TICK_S, NodeSettings
from minicloud.raft.core import Raft
from minicloud.raft.messages import Message, TimeoutNow, VoteRequest
from minicloud.raft.state import Leadership, Transfer

MAX_CHANGES = 10  # How many changes a node remembers. They are part of each status, which should stay small.

_SEEN = {
    "hand_over": "{old_leader} handed over",
    "closed_link": "the link with {old_leader} closed",
    "silence": "this node heard nothing from {old_leader} for {silent_ms} ms",
    "no_majority": "no majority responded to this node for {silent_ms} ms",
    "newer_term": "another node began a newer term",
    "disk_full": "the disk of this node was full or nearly full",
    "halted": "this node could not use its data directory",
}

_log = Logger(namespace="minicloud.node.driver")  # Users' log filters know this name.


@define
class _Term:
    """A term in which this node has a leader."""

    number: int
    leader: str
    known_since_s: float
    known_since_tick: int
    lead: Leadership | None  # The leader's state, if this node leads. Consensus drops it when the node steps down.
    closed_ticks: dict[str, int] = field(factory=dict)  # For each peer, the tick at which one of its links last closed.
    disk_transfer: Transfer | None = None  # The transfer that this leader has begun because its disk is nearly full.

    def has_closed_since(self, peer: str, tick: int) -> bool:
        return self.closed_ticks.get(peer, -1) >= tick


@frozen
class _Change:
    document: LeaderChangeDocument
    contact_s: float
    recorded_s: float


class LeaderChanges:
    def __init__(
        self,
        *,
        settings: NodeSettings,
        raft: Raft,
        contact: LeaderContact,
        conditions: Conditions,
        stalls: Stalls,
        now: Callable[[], float],
    ) -> None:
        self._timeout_ms = settings.election_timeout_ms[0]
        self._timeout_ticks = raft.settings.election_timeout_ticks[0]
        self._heartbeat_ms = settings.heartbeat_ms
        self._raft = raft
        self._contact = contact
        self._conditions = conditions
        self._stalls = stalls
        self._now = now
        self._absent_s = -math.inf
        self._term: _Term | None = None
        self._loss: _Change | None = None  # The note on the lost leader, until this node has a leader again.
        self._changes: deque[_Change] = deque(maxlen=MAX_CHANGES)

    def record_absence(self) -> None:
        """This node has taken no part in consensus until now. It is starting, or is halted."""
        self._absent_s = self._now()

    def record_closed_link(self, peer: str) -> None:
        if self._term is not None:
            self._term.closed_ticks[peer] = self._raft.tick_count

    def record_transfer_for_disk(self) -> None:
        """Record that the running transfer was begun because this leader's disk is nearly full."""
        if self._term is not None and self._term.lead is not None:
            self._term.disk_transfer = self._term.lead.transfer

    def observe(self, message: Message | None = None) -> None:
        """Look for a change after an input to consensus. Pass the input if it was a message."""
        raft = self._raft
        term = self._term
        if term is not None and (raft.leader_id != term.leader or raft.current_term != term.number):
            self._record_loss(term, message)
        if self._term is None and raft.leader_id is not None:
            self._record_leader(raft.leader_id)

    def documents(self) -> list[LeaderChangeDocument]:
        changes = list(self._changes)
        if self._loss is not None and self._loss.document.old_leader == self._raft.node_id:
            changes.append(self._loss)  # unlike a follower, a former leader knows that its term is over
        now_s = self._now()
        return [
            replace(
                change.document,
                seconds_ago=round(now_s - change.recorded_s, 3),
                contact_seconds_ago=round(now_s - change.contact_s, 3),
            )
            for change in changes[-MAX_CHANGES:]
        ]

    # Losing a leader

    def _record_loss(self, term: _Term, message: Message | None) -> None:
        now_s = self._now()
        contact_s = max(self._contact.contact_s, term.known_since_s)
        lost_voters = self._lost_voters(term)
        # A leader may keep its majority after a stall, and be deposed later by a voter that it lost
        # then.
        trouble_s = min(contact_s, now_s - self._longest_silence_s(term, lost_voters))
        # Messages that have waited in a socket during a stall count as a contact. So look further
        # back.
        since_s = trouble_s - self._timeout_ms / 1000
        stall = self._stalls.longest_since(since_s)
        document = LeaderChangeDocument(
            old_term=term.number,
            old_leader=term.leader,
            saw=self._seen(term, message),
            silent_ms=round((now_s - contact_s) * 1000),
            lost_voters=lost_voters,
            stall_ms=0 if stall is None else stall.length_ms,
            stall_kind=self._kind_if_long(stall),
            was_absent=self._conditions.is_halted or self._absent_s >= since_s,
        )
        self._term = None
        self._loss = _Change(document, contact_s, now_s)
        if term.lead is not None:
            _log.info("this node no longer leads: {reason}", **_log_fields(document))

    def _seen(self, term: _Term, message: Message | None) -> str:
        if self._conditions.problem(NodeCondition.DISK_FULL):
            return "disk_full"
        if self._conditions.is_halted:
            return "halted"
        if self._is_hand_over(term, message):
            return "disk_full" if _is_for_disk(term) else "hand_over"
        if term.lead is not None:
            return "no_majority" if self._raft.current_term == term.number else "newer_term"
        contact_tick = max(self._contact.contact_tick, term.known_since_tick)
        if term.has_closed_since(term.leader, contact_tick):
            return "closed_link"
        return "silence" if self._is_silent_since(contact_tick) else "newer_term"

    def _is_hand_over(self, term: _Term, message: Message | None) -> bool:
        if isinstance(message, TimeoutNow):
            return message.term == term.number
        if isinstance(message, VoteRequest) and message.transfer:
            return message.term == term.number + 1
        # A leader also steps down when it is removed. A learner may just not know that leader yet.
        voters = self._raft.configuration.voters
        return term.leader not in voters and (term.lead is not None or self._raft.node_id in voters)

    def _is_silent_since(self, tick: int) -> bool:
        """Count ticks instead of seconds, because every peer seems silent during our own stall."""
        return self._raft.tick_count - tick >= self._timeout_ticks / 2

    def _lost_voters(self, term: _Term) -> dict[str, str]:
        if term.lead is None:
            return {}
        lost = {}
        long_ago_tick = self._raft.tick_count - 2 * self._timeout_ticks
        for peer, progress in term.lead.progress.items():
            contact_tick = progress.last_contact_tick
            if contact_tick < long_ago_tick or not self._raft.configuration.is_voter(peer):
                continue  # the leader has kept its majority without this peer
            if term.has_closed_since(peer, contact_tick):
                lost[peer] = "closed_link"
            elif self._is_silent_since(contact_tick):
                lost[peer] = "silence"
        return lost

    def _longest_silence_s(self, term: _Term, peers: Collection[str]) -> float:
        """Return for how long this leader has run without a response from one of these peers."""
        if term.lead is None or not peers:
            return 0.0
        contact_tick = min(term.lead.progress[peer].last_contact_tick for peer in peers)
        return (self._raft.tick_count - contact_tick) * TICK_S

    def _kind_if_long(self, stall: Stall | None) -> str | None:
        """A stall can begin just before a heartbeat is due."""
        if stall is None or stall.length_ms < self._timeout_ms - self._heartbeat_ms:
            return None
        return stall.kind

    # Finding a leader

    def _record_leader(self, leader: str) -> None:
        raft = self._raft
        term = raft.current_term
        loss = self._loss
        self._loss = None
        self._term = _Term(term, leader, self._now(), raft.tick_count, raft.lead)
        if loss is None:
            _log.info("node {leader} leads in term {term}", leader=leader, term=term)
        elif loss.document.old_term != term:
            document = replace(loss.document, new_leader=leader, new_term=term)
            self._changes.append(_Change(document, loss.contact_s, self._now()))
            _log.info("node {leader} leads in term {term}: {reason}", leader=leader, term=term, **_log_fields(document))


def _is_for_disk(term: _Term) -> bool:
    """Return whether the leader's last transfer was for its disk.

    It may have timed out just now.
    """
    if term.lead is None or term.disk_transfer is None:
        return False
    return term.lead.transfer is None or term.lead.transfer is term.disk_transfer


def _log_fields(change: LeaderChangeDocument) -> dict[str, Any]:
    lost_voters = ", ".join(change.lost_voters)
    reason = _SEEN[change.saw].format(old_leader=change.old_leader, silent_ms=change.silent_ms)
    if lost_voters:
        reason += f"; this node had lost contact with {lost_voters}"
    if change.stall_ms:
        kind = f" ({change.stall_kind})" if change.stall_kind else ""
        reason += f"; this node had stalled for {change.stall_ms} ms{kind}"
    return {
        "reason": reason,
        "old_leader": change.old_leader,
        "saw": change.saw,
        "silent_ms": change.silent_ms,
        "lost_voters": lost_voters,
        "stall_ms": change.stall_ms,
        "stall_kind": change.stall_kind,
    }
