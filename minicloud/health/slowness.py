"""Finds overloaded nodes and slow commits. The texts say what was measured, and guess no cause."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from minicloud.common.status import PaceDocument
from minicloud.health import stability
from minicloud.health.findings import Verdict, listed
from minicloud.health.liveness import ClusterHealth
from minicloud.health.observed import Observed

QUEUE_MS = 5  # A node is overloaded if the work for its clients keeps waiting this long for its turn.

# If an overloaded node uses at most this share of a core, it mostly waits for the processor or its
# disk.
HELD_BACK_PERCENT = 50

SLOW_COMMIT_MS = 200

# A commit is slow if it reaches both limits. Distant nodes have a longer heartbeat interval, so
# their usual commits raise no warning.
SLOW_COMMIT_HEARTBEATS = 2


def findings(cluster: ClusterHealth) -> Iterator[Verdict]:
    overloaded = [node for node in cluster.members if _pace(node).queue_ms >= QUEUE_MS]
    if overloaded:
        yield _overloaded(overloaded)
    if cluster.leader is not None and _commits_slowly(cluster.leader):
        named = [*overloaded, *stability.with_slow_disk(cluster), *stability.stalling_members(cluster)]
        if not _is_needed_for_commits(cluster, named):
            yield _slow_writes(cluster.leader, cluster.voters)


def _pace(node: Observed) -> PaceDocument:
    return node.status.pace or PaceDocument(queue_ms=0, busy_percent=0, commit_ms=0)


def _commits_slowly(leader: Observed) -> bool:
    limit_ms = max(SLOW_COMMIT_MS, SLOW_COMMIT_HEARTBEATS * (leader.status.heartbeat_ms or 0))
    return _pace(leader).commit_ms >= limit_ms


def _is_needed_for_commits(cluster: ClusterHealth, group: Sequence[Observed]) -> bool:
    """Return whether every commit must wait for a node of this group."""
    others = [node for node in cluster.voters if node not in group and node not in cluster.down]
    return cluster.leader in group or len(others) < cluster.quorum


def _overloaded(nodes: Sequence[Observed]) -> Verdict:
    text = " ".join(
        f"Requests queue up on {node.node_id}, which uses {_pace(node).busy_percent} % of a core." for node in nodes
    )
    step = "Run 'cloudctl top' to see who sends them."
    if held_back := [node.node_id for node in nodes if _pace(node).busy_percent <= HELD_BACK_PERCENT]:
        step = (
            f"On {listed(held_back)}, look for a CPU limit, other busy programs, or a slow disk. "
            "Then run 'cloudctl top' to see who sends the requests."
        )
    return Verdict("overloaded", "warn", "Overloaded", text, step)


def _slow_writes(leader: Observed, voters: Sequence[Observed]) -> Verdict:
    text = f"The leader {leader.node_id} needs at least {_pace(leader).commit_ms} ms to commit a write."
    syncs = []
    for node in voters:
        if syncs_ms := sorted(node.status.recent_syncs_ms):
            syncs.append(f"{syncs_ms[len(syncs_ms) // 2]:.1f} ms on {node.node_id}")
    if syncs:
        text += f" A sync takes {listed(syncs)}."
    step = (
        f"Check the network between {leader.node_id} and its followers, and the followers' machines. "
        "Run 'cloudctl top' to see who sends much data."
    )
    return Verdict("slow_writes", "warn", "Slow writes", text, step)
