"""Says which members lack the keys of an issuer of JWTs, and which JWTs fail because of that.

A node keeps those keys only in memory, so it has none if it restarts during the issuer's outage.
"""

from __future__ import annotations

from collections.abc import Iterator

from minicloud.health.findings import Verdict, listed, names
from minicloud.health.liveness import ClusterHealth
from minicloud.health.observed import Observed

_CHECK_STEP = "Check the issuer, the way to it, and its entry in jwt_issuers."


def findings(cluster: ClusterHealth) -> Iterator[Verdict]:
    """The leader checks the JWT of each write itself, so the other members' keys do not help."""
    leader = cluster.leader
    if leader is None or not (lacking := leader.status.issuers_without_keys):
        return
    text = f"The leader {leader.node_id} has no key of {listed(lacking)}, so all writes with those JWTs fail."
    if successor := _better_leader(cluster, leader):
        step = f"Let a node lead that has keys: cloudctl transfer {successor.node_id}."
    else:
        step = f"No other voter has more keys, so a transfer would not help. {_CHECK_STEP}"
    yield Verdict("leader_without_keys", "warn", "Leader lacks JWT keys", text, step)


def _better_leader(cluster: ClusterHealth, leader: Observed) -> Observed | None:
    """Return a voter that has keys of all issuers that the leader has keys of, and of more."""
    wanted = set(leader.status.jwt_issuers or ())
    own = _working_issuers(leader)
    better = [node for node in cluster.voters if cluster.is_up(node.node_id) and _working_issuers(node) & wanted > own]
    return max(better, key=lambda node: len(_working_issuers(node)), default=None)


def _working_issuers(node: Observed) -> set[str]:
    return set(node.status.jwt_issuers or ()).difference(node.status.issuers_without_keys)


def warnings(cluster: ClusterHealth) -> Iterator[Verdict]:
    nodes_by_text: dict[str, list[Observed]] = {}
    for node in cluster.members:
        for text in _problems(node):
            nodes_by_text.setdefault(text, []).append(node)
    if texts := [f"{names(nodes)} {text}" for text, nodes in nodes_by_text.items()]:
        step = f"{_CHECK_STEP} A node that restarts meanwhile loses the keys that it has."
        yield Verdict("issuer_keys", "warn", "An issuer's keys are unavailable", " ".join(texts), step)


def _problems(node: Observed) -> Iterator[str]:
    """Each text follows the names of the nodes that it is about."""
    lacking = node.status.issuers_without_keys
    reasons = dict.fromkeys(lacking, "the first fetch has not ended") | node.status.jwt_problems
    for issuer, reason in reasons.items():
        if issuer in lacking:
            effect = "Without any key, all JWTs of that issuer fail there."
        else:
            effect = "The last keys still work there, but JWTs with a new key fail."
        yield f"cannot get the keys of {issuer}: {reason}. {effect}"
