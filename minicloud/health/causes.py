"""Joins what the nodes saw of each change of leader into one cause.

A wrong cause is worse than none, because it sends people after healthy hardware. So each cause
needs evidence, and a missing record proves nothing: the node may be down, or may have restarted.

The records are joined by the term that ended, not by their ages: a frozen leader learns of the
change only when it runs again.
"""

from __future__ import annotations

from attrs import frozen

from minicloud.common.status import LeaderChangeDocument
from minicloud.health.findings import listed
from minicloud.health.liveness import ClusterHealth
from minicloud.health.observed import NO_STATUS

STATUS_SKEW_S = 1.0  # The nodes send their statuses at different moments, so their ages may differ by this much.

# The cause and the reason for each kind of stall.
_STALLS = {
    "disk": ("slow_disk", "{node} waited {length} for its disk"),
    "busy": ("busy", "{node} was busy with its own work for {length}"),
    "paused": ("paused", "{node} was paused for {length} (stopped, swapped out, or denied the processor)"),
}

# The values of ``problem_code`` with which a leader steps down by itself.
_DISK_PROBLEMS = ("disk_full", "folder_unreachable", "data_lost")


@frozen
class Cause:
    code: str
    # Where to look. For ``network`` and ``unknown``, none of these nodes is known to be at fault.
    node_ids: tuple[str, ...]
    reason: str  # A clause for people, such as "n0 handed over".


@frozen
class LeaderChange:
    """One change of leader. The old leader may have been elected again."""

    old_leader: str
    new_leader: str
    seconds_ago: float
    cause: Cause


def leader_changes(cluster: ClusterHealth) -> list[LeaderChange]:
    """Return the changes that the voters remember, the newest last."""
    # Learners get no requests for votes, so they cannot tell a hand-over from a failure.
    if len({node.status.cluster_id for node in cluster.voters if node.status.cluster_id}) > 1:
        return []  # the terms of different clusters have nothing to do with each other
    records_by_term: dict[int, dict[str, LeaderChangeDocument]] = {}
    for node in cluster.voters:
        for record in node.status.leader_changes:
            records_by_term.setdefault(record.old_term, {})[node.node_id] = record
    changes = []
    for _term, records in sorted(records_by_term.items()):
        if complete := [record for record in records.values() if record.new_leader]:
            # A node that was away may have missed the next leader. So ask the node that knew first.
            first = min(complete, key=lambda record: (record.new_term or 0, -record.seconds_ago))
            cause = _Evidence(cluster, first, records).cause()
            changes.append(LeaderChange(first.old_leader, first.new_leader or "", first.seconds_ago, cause))
    return changes


def cause_of_stall(kind: str | None) -> str:
    code, _reason = _STALLS.get(kind or "", ("unknown", ""))
    return code


class _Evidence:
    def __init__(
        self, cluster: ClusterHealth, first: LeaderChangeDocument, records: dict[str, LeaderChangeDocument]
    ) -> None:
        self._quorum = cluster.quorum
        self._statuses = {node.node_id: node.status for node in cluster.members}
        self._old = first.old_leader
        self._old_term = first.old_term
        self._records = records
        self._seen = {record.saw for record in records.values()}

    def cause(self) -> Cause:
        own = self._records.get(self._old)
        known = self._without_old_leader() if own is None else self._with_old_leader(own)
        return known or self._unknown()

    def _without_old_leader(self) -> Cause | None:
        if "hand_over" in self._seen:
            has_disk_problem = self._statuses.get(self._old, NO_STATUS).problem_code in _DISK_PROBLEMS
            return None if has_disk_problem else self._planned()
        # After a silence, the links may have closed only because somebody killed a hanging leader.
        if "closed_link" in self._seen and "silence" not in self._seen:
            return self._process_ended([self._old])
        return None

    def _with_old_leader(self, own: LeaderChangeDocument) -> Cause | None:
        """Return the cause, given the old leader's ``own`` record."""
        if own.saw == "disk_full":
            return Cause("disk_full", (self._old,), f"{self._old}'s disk was full or nearly full")
        if own.saw == "halted":
            return None
        if "hand_over" in self._seen:
            return self._planned()
        running = [node_id for node_id, record in self._records.items() if _has_run(record)]
        unreached = [node_id for node_id in own.lost_voters if node_id in running]
        could_have_majority = len({self._old, *running}) >= self._quorum
        if own.stall_ms:
            return self._stall([self._old] if could_have_majority else [self._old, *own.lost_voters])
        if could_have_majority and unreached:
            reason = (
                f"the network failed between {self._old} and {_as_group(unreached)}, or a virtual machine was paused"
            )
            return Cause("network", (self._old, *unreached), reason)
        if own.saw != "no_majority":
            return None
        closed = [node_id for node_id, saw in own.lost_voters.items() if saw == "closed_link"]
        return self._stall(list(own.lost_voters)) or self._process_ended(closed)

    def _planned(self) -> Cause:
        return Cause("planned", (self._old,), f"{self._old} handed over")

    def _stall(self, suspects: list[str]) -> Cause | None:
        """Return the longest stall of these nodes as the cause, if that stall has a kind."""
        stalls_ms = {node_id: record.stall_ms for node_id, record in self._records.items() if node_id in suspects}
        longest_first = sorted(stalls_ms, key=lambda node_id: -stalls_ms[node_id])
        kind = self._records[longest_first[0]].stall_kind if longest_first else ""
        if kind not in _STALLS:
            return None
        code, reason = _STALLS[kind]
        alike = [node_id for node_id in longest_first if self._records[node_id].stall_kind == kind]
        return self._at(alike, code, reason.format(node=alike[0], length=_seconds(stalls_ms[alike[0]])))

    def _process_ended(self, suspects: list[str]) -> Cause | None:
        ended = [node_id for node_id in suspects if self._has_restarted(node_id)]
        return self._at(ended, "process_ended", f"{ended[0]}'s process ended") if ended else None

    def _at(self, node_ids: list[str], code: str, reason: str) -> Cause:
        """Return a cause that these nodes share. ``reason`` describes the first of them."""
        first, *others = node_ids
        if first != self._old:
            reason = f"{self._old} lost its majority, because {reason}"
        if others:
            reason += f"; the same happened to {listed(others)}"
        return Cause(code, tuple(node_ids), reason)

    def _has_restarted(self, node_id: str) -> bool:
        status = self._statuses.get(node_id, NO_STATUS)
        has_not_noticed = (status.leader_id, status.term) == (self._old, self._old_term)
        if status.uptime_seconds is None or node_id in self._records or has_not_noticed:
            return False
        # A follower may have lost contact long before the change. So take the latest contact.
        contact_age_s = min(record.contact_seconds_ago for record in self._records.values())
        return status.uptime_seconds < contact_age_s + STATUS_SKEW_S

    def _unknown(self) -> Cause:
        reason = f"{listed(self._observations())}, but the cause is unknown"
        restarted = [node_id for node_id in self._statuses if self._has_restarted(node_id)]
        if len(restarted) == 1:
            reason += f"; {restarted[0]} has restarted since, so its log may know more"
        elif restarted:
            reason += f"; {listed(restarted)} have restarted since, so their logs may know more"
        return Cause("unknown", (self._old,), reason)

    def _observations(self) -> list[str]:
        """Return clauses on what was seen of the old leader, and on the nodes' own trouble."""
        silences_ms = [record.silent_ms for record in self._records.values() if record.saw == "silence"]
        if "hand_over" in self._seen:
            clauses = [f"{self._old} stepped down"]
        elif "no_majority" in self._seen:
            clauses = [f"no majority responded to {self._old}"]
        elif silences_ms:
            clauses = [f"nothing was heard from {self._old} for {_seconds(min(silences_ms))}"]
        elif "closed_link" in self._seen:
            clauses = [f"the links with {self._old} closed"]
        else:
            clauses = ["a new term began"]
        for node_id, record in self._records.items():
            if record.saw == "disk_full":
                clauses.append(f"{node_id}'s disk was full")
            elif record.saw == "halted":
                clauses.append(f"{node_id} could not use its data directory")
            elif record.stall_ms:
                clauses.append(f"{node_id} stalled for {_seconds(record.stall_ms)}")
        return clauses


def _has_run(record: LeaderChangeDocument) -> bool:
    """Return whether the node could have responded at any time before the change."""
    return not record.stall_ms and not record.was_absent


def _as_group(followers: list[str]) -> str:
    return followers[0] if len(followers) == 1 else f"its followers {listed(followers)}"


def _seconds(milliseconds: int) -> str:
    return f"{milliseconds / 1000:.1f} s"
