"""Puts a node's sections into the order in which they were written.

Each ``start`` has the checksum of the line before it, so most of that order needs no clock.
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator
from itertools import accumulate, pairwise
from operator import itemgetter

from attrs import Factory, define

from minicloud.audit.format import checksum_number
from minicloud.audit.reading.archive import Section
from minicloud.audit.reading.lines import ALWAYS


@define(eq=False)
class Chain:
    """Sections of which each goes on from the one before, without their shorter copies."""

    sections: list[Section]
    is_restored: bool = False  # Whether it goes on from a line that had a successor already.
    began: str = ALWAYS  # The time of its first section, unless other facts correct that.

    @property
    def first(self) -> Section:
        return self.sections[0]

    @property
    def last(self) -> Section:
        return self.sections[-1]

    @property
    def begins_anew(self) -> bool:
        return self.first.start is not None and self.first.previous is None

    @property
    def follows_missing_lines(self) -> bool:
        """Whether no file has the line before the chain, because that is lost or damaged."""
        return self.first.follows_damage or (self.first.previous is not None and not self.is_restored)


def chains_of(sections: list[Section], began: Callable[[Section], str]) -> list[Chain]:
    """Link the sections of one node and one stem. Only the chains are ordered by ``began``."""
    longest = sorted(_longest_copies(sections), key=lambda section: section.began)
    successors = _successors(longest)
    continuing = set(successors.values())
    chains = []
    linked: set[Section] = set()
    for first in sorted(longest, key=continuing.__contains__):  # Repeated changes can form a circle.
        chain, section = Chain([]), first
        while section not in linked:
            chain.sections.append(section)
            linked.add(section)
            section = successors.get(section, section)
        if chain.sections:
            chains.append(chain)
    restored = _restored([chain.first for chain in chains], longest)
    for chain in chains:
        chain.is_restored, chain.began = chain.first in restored, began(chain.first)
    return sorted(chains, key=lambda chain: (chain.began, chain.is_restored))


def _successors(sections: list[Section]) -> dict[Section, Section]:
    """Return the first section that continues each section. ``sections`` is ordered by time.

    A node that has applied the same changes again has several sections with the same last line.
    """
    ending_with = defaultdict(list)
    for section in sections:
        ending_with[section.end].append(section)
    successors: dict[Section, Section] = {}
    for section in sections:
        free = [
            each
            for each in ending_with.get(section.previous or "", [])
            if each not in successors and each is not section
        ]
        of_same_directory = [each for each in free if each.directory_id == section.directory_id]
        if free:
            successors[(of_same_directory or free)[0]] = section
    return successors


def _restored(firsts: list[Section], sections: list[Section]) -> set[Section]:
    """Return those of ``firsts`` that go on from a line in one of ``sections``.

    The image of a running node ends in the middle of a section. Among millions of lines, a checksum
    can match by chance, so such a section must be the older one.
    """
    following = defaultdict(list)
    for first in firsts:
        following[first.previous].append(first)
    wanted = {number for number in map(checksum_number, following) if number is not None}
    restored: set[Section] = set()
    for section in sections if wanted else ():
        found = list(following.get(section.end, []))
        for number in wanted.intersection(section.checksums):
            found += [first for first in following[f"{number:08x}"] if first.began >= section.began]
        restored.update(first for first in found if first is not section)
    return restored


def _longest_copies(sections: list[Section]) -> Iterator[Section]:
    """Yield the lines after each ``start``: one section, or else those around the damaged lines."""
    copies = defaultdict(list)
    undamaged = [section for section in sections if not section.follows_damage]
    after_damage = {int(section.end, 16) for section in sections if section.follows_damage}
    whole_lines = {section.end for section in undamaged}
    for section in undamaged if after_damage else ():
        whole_lines.update(f"{number:08x}" for number in after_damage.intersection(section.checksums))
    for section in sections:
        if not (section.follows_damage and section.end in whole_lines):
            copies[section.head].append(section)
    for found in copies.values():
        # 0.22 writes no ``start`` after a restore, so its newest copy may be shorter.
        first = max(
            found, key=lambda each: (not each.follows_damage, each.ended if each.is_of_0_22 else "", each.count)
        )
        yield first
        yield from (each for each in found if each.follows_damage and each is not first and each.ended > first.ended)


def in_order(chains: list[Chain]) -> list[Section]:
    """Return the sections of all chains in the order in which they were written.

    If a directory was restored from an image, another chain can lie in the middle of a chain. But
    if two chains overlap in time, a clock was wrong, and says nothing about that.
    """
    by_time = [section for _, section in heapq.merge(*map(_with_times, chains), key=itemgetter(0))]
    links = {link for chain in chains for link in pairwise(chain.sections)}
    if all((old, new) in links or old.ended <= new.began for old, new in pairwise(by_time)):
        return by_time
    return [section for chain in chains for section in chain.sections]


def _with_times(chain: Chain) -> Iterator[tuple[str, Section]]:
    """A section is not later than those that follow it, whatever its clock has said."""
    times = list(accumulate((section.began for section in reversed(chain.sections[1:])), min))
    return zip([chain.began, *reversed(times)], chain.sections, strict=True)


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


def _may_follow(beginning: Section, section: Section) -> bool:
    """Return whether a section can be of the same incarnation, although it seems to be older."""
    is_same_directory = section.directory_id is not None and section.directory_id == beginning.directory_id
    return section.follows_damage or (is_same_directory and not section.is_unchained)


def incarnations_of(changes: list[Chain], accesses: list[Chain]) -> list[Incarnation]:
    incarnations = [Incarnation()]
    borders = []
    new_reads = [chain.first.began for chain in accesses[1:] if chain.begins_anew]
    for chain in changes:
        first, before = chain.first, incarnations[-1].changes
        is_beginning = first.is_unchained and first.ranges and first.ranges[0].low == 1
        if is_beginning and not all(_may_follow(first, section) for section in before):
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
