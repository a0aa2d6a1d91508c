"""Gathers what an archive has of each node: its sections, their order, and its memberships."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from minicloud.audit.format import ACCESS, CHANGES
from minicloud.audit.reading.archive import Archive, Section
from minicloud.audit.reading.chains import chains_of, in_order, incarnations_of
from minicloud.audit.reading.lines import FOREVER, Period, later
from minicloud.audit.reading.memberships import DirectoryEnd, Membership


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
        self.access_chains = chains_of(self.accesses, self._began)
        self.ordered_accesses = in_order(self.access_chains)
        self.incarnations = incarnations_of(chains_of(self.changes, self._began), self.access_chains)

    def _began(self, section: Section) -> str:
        """Correct the time of a directory's very first line, in case its clock was wrong.

        A directory began before the cluster ended it, and after the ends that it has applied.
        """
        own = section.directory_id
        if own is None or section.previous is not None or any(each.is_ambiguous for each in self.memberships):
            return section.began
        ends = [(member, member.end) for member in self.memberships if member.end and member.end.directory_id]
        if own_ends := [member.until for member, end in ends if end.directory_id == own]:
            is_first = all(each.began >= section.began for each in self.accesses if each.directory_id == own)
            return min(section.began, later(own_ends[0], -1)) if is_first else section.began
        return max([section.began, *(member.until for member, end in ends if self.has_applied(own, member, end))])

    def has_applied(self, directory_id: str | None, member: Membership, end: DirectoryEnd) -> bool:
        return any(
            (section.directory_id, section.cluster) == (directory_id, member.cluster)
            and (section.last.revision or 0) >= end.revision
            for section in self.changes
        )

    def lacked_auth_reads(self, period: Period) -> bool:
        """A process counts until the next ``start``, or until the node has left its cluster."""
        left = max((member.until for member in self.memberships), default=FOREVER)
        started = [section for section in self.sections if not section.follows_damage]
        ends = [*(after.began for after in started[1:]), left]
        return any(
            not section.auth_reads and period.touches(section.began, max(section.ended, end))
            for section, end in zip(started, ends, strict=False)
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
