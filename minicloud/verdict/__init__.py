"""Judges a cluster by the status of its nodes, for ``cloudctl status`` and for the dashboard's banner. Pure functions.

``observed`` has what is known about a node, and ``health`` decides who leads and who is up. ``quorum``, ``conflicts`` and ``upkeep``
each look for one kind of trouble, and yield *findings*. The *verdict* is the most urgent of them.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from minicloud.verdict import conflicts, quorum, upkeep
from minicloud.verdict.conflicts import different_clusters
from minicloud.verdict.findings import GUIDES, NO_RESPONSE, Verdict, urgency_of
from minicloud.verdict.health import ClusterHealth
from minicloud.verdict.observed import Observed, ReportedStatus
from minicloud.verdict.upkeep import STORE_WARNING_PERCENT

__all__ = [
    "GUIDES",
    "NO_RESPONSE",
    "STORE_WARNING_PERCENT",
    "ClusterHealth",
    "Observed",
    "ReportedStatus",
    "Verdict",
    "different_clusters",
    "judge",
]


def judge(nodes: Sequence[Observed]) -> Verdict:
    """Return the most urgent finding. The cluster is healthy only if there is none, and nothing is unknown."""
    cluster = ClusterHealth(nodes)
    found = [*conflicts.findings(cluster), *quorum.findings(cluster), *upkeep.findings(cluster)]
    first, *others = [evolve(each, guide=GUIDES[each.code]) for each in sorted(found, key=urgency_of)]
    down = tuple(node.node_id for node in cluster.down)
    return evolve(first, down=down, also=tuple(each for each in others if each.code != "healthy"))
