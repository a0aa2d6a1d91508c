"""Compares the hashes of the members' data, see :mod:`minicloud.node.housekeeping.verification`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import frozen

from minicloud.health.findings import Verdict
from minicloud.health.observed import Observed


@frozen
class Comparison:
    """The hashes that members of one cluster and one version computed at the same log entry."""

    index: int
    hashes: dict[str, dict[str, str]]  # By node id, and then by kind of data.

    def groups(self) -> list[list[str]]:
        groups: dict[object, list[str]] = {}
        for node_id, hashes in self.hashes.items():
            groups.setdefault(frozenset(hashes.items()), []).append(node_id)
        return sorted(groups.values(), key=len, reverse=True)

    def different_kinds(self) -> list[str]:
        kinds = dict.fromkeys(kind for hashes in self.hashes.values() for kind in hashes)
        return [kind for kind in kinds if len({hashes.get(kind) for hashes in self.hashes.values()}) > 1]

    def majority(self, members: Sequence[Observed]) -> list[str]:
        voters = {node.node_id for node in members if node.is_voter}
        return next((group for group in self.groups() if 2 * len(voters.intersection(group)) > len(voters)), [])

    def supersedes(self, other: Comparison) -> bool:
        return self.index > other.index and self.hashes.keys() >= other.hashes.keys()


def comparisons(members: Sequence[Observed]) -> list[Comparison]:
    """Return the comparisons that are not superseded, the one with the most nodes first."""
    found: dict[object, Comparison] = {}
    for node in members:
        for each in node.status.verifications or ():
            if each.hashes:
                scope = (node.status.cluster_id, each.version, each.index, each.id)
                found.setdefault(scope, Comparison(each.index, {})).hashes[node.node_id] = each.hashes
    current = [each for each in found.values() if not any(other.supersedes(each) for other in found.values())]
    return sorted(current, key=lambda each: (len(each.hashes), each.index), reverse=True)


def findings(members: Sequence[Observed]) -> Iterator[Verdict]:
    comparison = next((each for each in comparisons(members) if each.different_kinds()), None)
    if comparison is None:
        return
    kinds = ", ".join(comparison.different_kinds())
    groups = "; ".join(map(_group_text, comparison.groups()))
    text = f"At log entry {comparison.index}, the nodes had different {kinds}: {groups}."
    step = "Save each node's export and list of tokens, and compare them: any node may be the one that is right. "
    if majority := comparison.majority(members):
        minority = ", ".join(node_id for node_id in comparison.hashes if node_id not in majority)
        step += f"Then let {minority} copy the majority's data, and run cloudctl verify."
    else:
        step += "No majority is known to agree. Start any node that is down, and run cloudctl verify."
    yield Verdict("different_data", "bad", "Different data", text, step)


def _group_text(group: list[str]) -> str:
    return f"{', '.join(group)} agree" if len(group) > 1 else f"{group[0]} agrees with no other node"
