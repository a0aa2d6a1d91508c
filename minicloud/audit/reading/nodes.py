"""Gathers what an archive has of each node: its sections, their order, and its memberships."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise

from minicloud.audit.format import ACCESS, CHANGES
from minicloud.audit.reading.archive import Archive, Section
from minicloud.audit.reading.chains import chains_of, incarnations_of
from minicloud.audit.reading.lines import FOREVER, Period, later
from minicloud.audit.reading.memberships import Membership


class NodeRecord:
    def __init__(self, name: str, sections: list[Section], memberships: list[Membership]) -> None:
        """``sections`` is ordered by time, and ``memberships`` has those of all nodes."""
        self.name = name
        self.sections = sections
        self.changes = [section for section in sections if section.stem == CHANGES]
        self.accesses = [section for section in sections if section.stem == ACCESS]
        clusters = {section.cluster for section in self.changes}
        self.memberships = [
            each for each in memberships if each.node == name and (each.cluster in clusters or not clusters)
        ]
        self._cluster_of = {section.directory_id: section.cluster for section in self.changes}
        self.access_chains = chains_of(self.accesses, self._began)
        self.incarnations = incarnations_of(chains_of(self.changes, self._began), self.access_chains)

    def _began(self, section: Section) -> str:
        """A directory is newer than those that its cluster has ended, whatever its clock says."""
        if section.directory_id is None:
            return section.began
        cluster = self._cluster_of.get(section.directory_id)
        ends = {each.end.directory_id: each.until for each in self.memberships if each.end and each.cluster == cluster}
        if section.directory_id in ends:
            return min(section.began, later(ends[section.directory_id], -1))
        return max([section.began, *(until for directory_id, until in ends.items() if directory_id)])

    def lacked_auth_reads(self, period: Period) -> bool:
        """A process counts until the next ``start``, or until the node has left its cluster."""
        left = max((member.until for member in self.memberships), default=FOREVER)
        ends = [*(after.began for _, after in pairwise(self.sections)), left]
        return any(
            not section.auth_reads and period.touches(section.began, max(section.ended, end))
            for section, end in zip(self.sections, ends, strict=True)
        )


def node_records(archive: Archive, memberships: list[Membership]) -> Iterator[NodeRecord]:
    for name, sections in archive.by_node().items():
        for own in _without_namesakes(sections):
            yield NodeRecord(name, own, memberships)


def _without_namesakes(sections: list[Section]) -> list[list[Section]]:
    """Tell apart the nodes of two clusters that have one name, and have run at the same time."""
    by_directory = defaultdict(list)
    for section in sections:
        by_directory[section.directory].append(section)
    nodes: list[list[Section]] = []
    for found in by_directory.values():
        known = next((node for node in nodes if not _are_namesakes(node, found)), None)
        if known is None:
            nodes.append(found)
        else:
            known += found
    return [sorted(node, key=lambda section: section.began) for node in nodes]


def _are_namesakes(older: list[Section], newer: list[Section]) -> bool:
    one, other = ({each.cluster for each in sections if each.stem == CHANGES} for sections in (older, newer))
    return bool(one and other) and one.isdisjoint(other) and newer[0].began < max(each.ended for each in older)
