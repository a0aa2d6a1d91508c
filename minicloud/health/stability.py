"""Describes the last change of leader, and finds frequent elections and what leads to them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from attrs import frozen

from minicloud.common.limits import HEARTBEATS_PER_ELECTION_TIMEOUT
from minicloud.common.status import StallDocument
from minicloud.health.causes import Cause, cause_of_stall, leader_changes
from minicloud.health.findings import Verdict, listed
from minicloud.health.liveness import ClusterHealth
from minicloud.health.observed import Observed

SHOWN_FOR_S = 3600  # How long the last change of leader is shown.

# A cluster is unstable after UNSTABLE_CHANGES unplanned changes within UNSTABLE_MINUTES.
UNSTABLE_CHANGES = 3
UNSTABLE_MINUTES = 10

# A disk is slow if SLOW_SYNCS of the nine syncs that its node reports took over SLOW_SYNC_MS.
SLOW_SYNC_MS = 100
SLOW_SYNCS = 5

# A member is stalling if STALLS stalls of at least STALL_MS have ended within STALLS_WITHIN_S.
STALLS = 3
STALL_MS = 500
STALLS_WITHIN_S = 60

# What several changes with the same cause have in common.
_SUMMARIES = {
    "disk_full": "{any}'s disk was full or nearly full",
    "process_ended": "{any}'s process ended",
    "slow_disk": "{any}'s disk was slow",
    "busy": "{any} was busy with its own work",
    "paused": "{any} was paused",
    "network": "the network between {all} failed, or a virtual machine was paused",
}

_STEPS = {
    "disk_full": "Free some disk space on {all}.",
    "process_ended": "Find out why the process ends on {all}: read its log, and check whether memory ran out.",
    "slow_disk": "Move the data_dir of {all}, and any log file, to a faster disk. "
    "Or look for other busy programs that use the disk or the processor.",
    "busy": "Send fewer or smaller requests, or give {all} a faster processor. "
    "Run 'cloudctl top' to see who sends the requests.",
    "paused": "On {all}, look for swapping, a CPU limit, other busy programs, and whatever stops the process.",
    "network": "Check the cables, switches and firewalls between {all}, and whether a virtual machine was paused.",
}

_STEP_WITHOUT_CAUSE = "Read the nodes' logs: each line with 'leads in term' says what that node saw of an election."

_STEP_FOR_MIXED_STALLS = "On {all}, check the load of the machine and of its disk, and search the log for 'stalled'."


@frozen
class LastChange:
    """The field ``last_leader_change`` of ``cloudctl status`` and of the dashboard's overview."""

    old_leader: str
    new_leader: str
    seconds_ago: float
    cause: str
    node_id: str | None  # The node at which the cause lies, which may be a follower. None if no node is to blame.
    text: str  # One sentence. It includes strings that nodes have sent, so escape it before you show it.


def last_change(nodes: Sequence[Observed]) -> LastChange | None:
    """Return the last change of leader, unless it is older than SHOWN_FOR_S."""
    changes = leader_changes(ClusterHealth(nodes))
    if not changes or changes[-1].seconds_ago > SHOWN_FOR_S:
        return None
    change = changes[-1]
    cause = change.cause
    minutes, seconds = divmod(int(change.seconds_ago), 60)
    age = f"{minutes}m" if minutes else f"{seconds}s"
    if change.new_leader == change.old_leader:
        event = f"The leader {change.old_leader} was elected again {age} ago"
    else:
        event = f"The leader changed {age} ago, from {change.old_leader} to {change.new_leader}"
    return LastChange(
        old_leader=change.old_leader,
        new_leader=change.new_leader,
        seconds_ago=change.seconds_ago,
        cause=cause.code,
        node_id=None if cause.code in ("network", "unknown") else cause.node_ids[0],
        text=f"{event}: {cause.reason}.",
    )


def findings(cluster: ClusterHealth) -> Iterator[Verdict]:
    yield from _unequal_timeouts(cluster)
    if slow := with_slow_disk(cluster):
        yield _slow_disk(slow)
    if causes := _causes_of_instability(cluster):
        yield _unstable(causes)
    if stalling := stalling_members(cluster):
        yield _stalling(stalling)


def with_slow_disk(cluster: ClusterHealth) -> list[Observed]:
    return [node for node in cluster.members if len(_slow_syncs_ms(node)) >= SLOW_SYNCS]


def stalling_members(cluster: ClusterHealth) -> list[Observed]:
    """The finding ``stalling`` gives way to ``unstable`` and ``slow_disk``."""
    if _causes_of_instability(cluster):
        return []
    slow = with_slow_disk(cluster)
    return [node for node in cluster.members if len(_long_stalls(node)) >= STALLS and node not in slow]


def _causes_of_instability(cluster: ClusterHealth) -> list[Cause]:
    """Return the causes of the recent unplanned changes of leader; none if there were only few."""
    recent = [change for change in leader_changes(cluster) if change.seconds_ago <= UNSTABLE_MINUTES * 60]
    unplanned = [change.cause for change in recent if change.cause.code != "planned"]
    return unplanned if len(unplanned) >= UNSTABLE_CHANGES else []


def _slow_syncs_ms(node: Observed) -> list[float]:
    return sorted(took_ms for took_ms in node.status.recent_syncs_ms if took_ms > SLOW_SYNC_MS)


def _slow_disk(nodes: Sequence[Observed]) -> Verdict:
    sentences = []
    for node in nodes:
        syncs_ms = _slow_syncs_ms(node)
        median_s = syncs_ms[len(syncs_ms) // 2] / 1000
        sentences.append(f"{node.node_id}'s disk needs about {median_s:.1f} s to sync a write.")
    step = _STEPS["slow_disk"].format(all=listed([node.node_id for node in nodes]))
    return Verdict("slow_disk", "warn", "Slow disk", " ".join(sentences), step)


def _unstable(causes: Sequence[Cause]) -> Verdict:
    text = f"There were {len(causes)} within {UNSTABLE_MINUTES} minutes."
    step = _STEP_WITHOUT_CAUSE
    # Of equally frequent causes, the newest wins: the other may have been fixed.
    counts = Counter(cause.code for cause in reversed(causes) if cause.code != "unknown")
    if shared := [code for code, count in counts.most_common() if count > 1]:
        code = shared[0]
        node_ids = sorted({node_id for cause in causes if cause.code == code for node_id in cause.node_ids})
        summary = _SUMMARIES[code].format(any=listed(node_ids, "or"), all=listed(node_ids))
        text += f" In {counts[code]} of them, {summary}."
        step = _STEPS[code].format(all=listed(node_ids))
    return Verdict("unstable", "warn", "Frequent elections", text, step)


def _long_stalls(node: Observed) -> list[StallDocument]:
    return [each for each in node.status.stalls if each.length_ms >= STALL_MS and each.seconds_ago <= STALLS_WITHIN_S]


def _stalling(nodes: Sequence[Observed]) -> Verdict:
    sentences = []
    ids_by_step: dict[str, list[str]] = {}
    for node in nodes:
        stalls = _long_stalls(node)
        longest_s = max(stall.length_ms for stall in stalls) / 1000
        # A node lists only its last ten stalls, so there may have been more.
        sentences.append(
            f"{node.node_id} stood still at least {len(stalls)} times within a minute, for up to {longest_s:.1f} s."
        )
        ids_by_step.setdefault(_step_for(stalls), []).append(node.node_id)
    steps = [step.format(all=listed(node_ids)) for step, node_ids in ids_by_step.items()]
    return Verdict("stalling", "warn", "Stalling", " ".join(sentences), " ".join(steps))


def _step_for(stalls: Sequence[StallDocument]) -> str:
    code, count = Counter(cause_of_stall(stall.kind) for stall in stalls).most_common()[0]
    return _STEPS[code] if code != "unknown" and count > len(stalls) / 2 else _STEP_FOR_MIXED_STALLS


def _unequal_timeouts(cluster: ClusterHealth) -> Iterator[Verdict]:
    """Yield a finding if a member would give up on a voter's heartbeats too soon.

    Every voter counts, because it may lead next.
    """
    slowest = max(cluster.voters, key=lambda node: node.status.heartbeat_ms or 0, default=None)
    if slowest is None:
        return
    needed_ms = HEARTBEATS_PER_ELECTION_TIMEOUT * (slowest.status.heartbeat_ms or 0)
    too_short = [
        f"{node.node_id} ({min(timeouts_ms)} ms)"
        for node in cluster.members
        if (timeouts_ms := node.status.election_timeout_ms) and min(timeouts_ms) < needed_ms
    ]
    if too_short:
        text = (
            f"The election timeout of {listed(too_short)} is too short for {slowest.node_id}, "
            f"whose heartbeat_ms is {slowest.status.heartbeat_ms or 0}."
        )
        step = f"Raise election_timeout_ms on all nodes first, to at least {needed_ms}, and only then heartbeat_ms."
        yield Verdict("unequal_timeouts", "warn", "Unequal timeouts", text, step)
