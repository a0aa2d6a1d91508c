"""Puts a node's sections into the order in which they were written.

Each ``start`` has the checksum of the line before it, so most of that order needs no clock.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator

from attrs import Factory, define

from minicloud.audit.reading.archive import Section
from minicloud.audit.reading.lines import ALWAYS


@define(eq=False)
class Chain:
    """Sections of which each goes on from the one before, without their shorter copies."""

    sections: list[Section]
    is_restored: bool = False  # Whether it goes on from a line that had a successor already.

    @property
    def first(self) -> Section:
        return self.sections[0]

    @property
    def last(self) -> Section:
        return self.sections[-1]

    @property
    def begins_anew(self) -> bool:
        return self.first.start is not None and self.first.previous is None


def chains_of(sections: list[Section], began: Callable[[Section], str]) -> list[Chain]:
    """Link the sections of one node and one stem. Only the chains are ordered by ``began``."""
    parts = sorted(_longest_copies(sections), key=lambda part: part[0].began)
    first_after: dict[str | None, list[Section]] = {}
    for part in parts:
        first_after.setdefault(part[0].previous, part)
    ends = {part[-1].end for part in parts}
    chains = []
    chain_with: dict[str, Chain] = {}  # by ``head``
    for part in parts:
        if part[0].previous in ends and first_after[part[0].previous] is part:
            continue
        chains.append(chain := Chain([]))
        following: list[Section] | None = part
        while following and following[0].head not in chain_with:
            chain.sections += following
            chain_with[following[0].head] = chain
            following = first_after.get(chain.last.end)
    head_of: dict[str | None, str] = {section.end: section.head for section in sections}
    order = {}
    for chain in chains:
        parent = chain_with.get(head_of.get(chain.first.previous, ""))
        chain.is_restored = parent is not None
        order[chain] = max(began(chain.first), began((parent or chain).first)), chain.is_restored
    return sorted(chains, key=order.__getitem__)


def _longest_copies(sections: list[Section]) -> Iterator[list[Section]]:
    """Yield the lines after each ``start``: one section, or else those around the damaged lines."""
    copies = defaultdict(list)
    undamaged_ends = {section.end for section in sections if not section.follows_damage}
    for section in sections:
        if not (section.follows_damage and section.end in undamaged_ends):
            copies[section.head].append(section)
    for found in copies.values():
        # 0.22 writes no ``start`` after its directory was restored, so its newest copy may be shorter.
        first = max(
            found, key=lambda each: (not each.follows_damage, each.ended if each.is_of_0_22 else "", each.count)
        )
        last = max(found, key=lambda section: section.ended)
        yield [first, last] if last.follows_damage and last.ended > first.ended else [first]


@define(eq=False)
class Incarnation:
    """A node from its first line to its last, until it begins again with an empty directory."""

    changes: list[Section] = Factory(list)
    accesses: list[Section] = Factory(list)

    @property
    def writes_start(self) -> bool:
        """Whether it has run 0.24 or later. Then, even a node that nobody asks has accesses."""
        return any(section.directory_id for section in self.changes)

    @property
    def first(self) -> str:
        firsts = (next((each.began for each in stem if each.began), ALWAYS) for stem in (self.changes, self.accesses))
        return min(filter(None, firsts), default=ALWAYS)

    @property
    def last(self) -> str:
        """The files of 0.22 have no checksums, so any of them may have the last line."""
        unordered = [section for section in self.changes + self.accesses if section.is_of_0_22]
        return max(section.ended for section in self.changes[-1:] + self.accesses[-1:] + unordered)


def incarnations_of(changes: list[Chain], accesses: list[Chain]) -> list[Incarnation]:
    incarnations = [Incarnation()]
    borders = []
    new_reads = [chain.first.began for chain in accesses[1:] if chain.begins_anew]
    for chain in changes:
        first, before = chain.first, incarnations[-1].changes
        if before and first.is_unchained and first.ranges and first.ranges[0].low == 1:
            # A node writes accesses before it gets its first change.
            borders.append(
                max((time for time in new_reads if before[-1].began < time < first.began), default=first.began)
            )
            incarnations.append(Incarnation())
        incarnations[-1].changes += chain.sections
    with_directory = defaultdict(set)
    for incarnation in incarnations:
        for section in incarnation.changes:
            with_directory[section.directory_id].add(incarnation)
    for section in (section for chain in accesses for section in chain.sections):
        if section.directory_id and len(with_directory[section.directory_id]) == 1:
            (incarnation,) = with_directory[section.directory_id]
        else:
            incarnation = incarnations[bisect_right(borders, section.began)]
        incarnation.accesses.append(section)
    return incarnations
