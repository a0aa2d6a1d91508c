"""Finds the periods whose reads a node's files lack.

Only the node that has served a read has its line. So reads are lost with a piece, and with a directory
that has ended after its last copy. The line ``stop`` shows that nothing has followed that copy.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import accumulate, pairwise, zip_longest

from minicloud.audit.format import STOP
from minicloud.audit.reading.archive import Section
from minicloud.audit.reading.lines import ALWAYS, FOREVER, Period
from minicloud.audit.reading.memberships import DirectoryEnd, Membership
from minicloud.audit.reading.nodes import NodeRecord


class LostReads:
    """The ``periods`` of one node. In ``stops``, reads are lost only if it has run again."""

    def __init__(self, node: NodeRecord, lost_newest_lines: list[str]) -> None:
        """``lost_newest_lines`` has the checksums in ``last-access`` that no file ends with."""
        self._node = node
        self._ordered = [section for chain in node.access_chains for section in chain.sections]
        self._continued = {section.previous for section in node.accesses}
        self._judged: set[Section] = set()
        self.stops: list[Period] = []
        self.periods = list(_between_sections(node.accesses))
        for member in node.memberships:
            if member.end is not None:
                self._add_end_of(member, member.end)
        for old, new in pairwise(node.access_chains):
            if (new.begins_anew or new.is_restored) and old.last not in self._judged:
                self._add_after(old.last, ALWAYS, new.first.began or FOREVER)
        self._add_directories_without_lines()
        if self._ordered and not self._continued.issuperset(lost_newest_lines):  # Otherwise, a later start tells.
            self.periods.append(Period(_time_of(self._ordered[-1]), FOREVER))
        self.periods = _merged(self.periods)

    def _add_end_of(self, member: Membership, end: DirectoryEnd) -> None:
        own = [section for section in self._ordered if end.directory_id and section.directory_id == end.directory_id]
        if own and self._went_back_after(own[-1], member):
            own = []  # Its newest lines have no id.
        found = own or self._older_sections(member, end)
        last = found[-1] if found else None
        if last is not None and last.end in self._continued:
            return  # The audit directory has outlived the data directory.
        if last is None or (not own and last.ended < member.since):
            if end.directory_id != "":
                self.periods.append(Period(*sorted((member.since, member.until))))
        elif (
            _time_of(last) < member.until
            or last.last.action == STOP
            or (own and not self._has_run_on(own, member, end))
        ):
            self._add_after(last, member.since, member.until or FOREVER)

    def _went_back_after(self, last: Section, member: Membership) -> bool:
        """Return whether 0.23 has continued a section while its directory was still a member."""
        return any(
            each.previous == last.end and not each.directory_id and each.began < member.until for each in self._ordered
        )

    def _older_sections(self, member: Membership, end: DirectoryEnd) -> list[Section]:
        """Without ids, only times tell. A successor writes accesses before the cluster takes it."""
        successors = [each.first for each in self._node.incarnations[1:] if each.changes[0].began >= member.until]
        until = min([member.until, *successors])
        return [each for each in self._ordered if each.began < until and not (end.directory_id and each.directory_id)]

    def _has_run_on(self, own: list[Section], member: Membership, end: DirectoryEnd) -> bool:
        """Return whether a directory's lines are later than its end because it was still in use.

        Otherwise, its clock was ahead.
        """
        if any(section.ran_on_after is not None and section.ran_on_after >= member.since for section in own):
            return not end.is_replaced
        return any(
            (section.directory_id, section.cluster) == (end.directory_id, member.cluster)
            and (section.last.revision or 0) >= end.revision
            for section in self._node.changes
        )

    def _add_after(self, last: Section, joined: str, until: str) -> None:
        self._judged.add(last)
        since = _time_of(last)
        if last.last.action == STOP:
            self.stops.append(Period(since, until))
            return
        if since > until:  # A clock was wrong.
            times = (each.began for each in self._ordered[: self._ordered.index(last) + 1] if each.began < until)
            since = max(times, default=joined if joined < until else ALWAYS)
        self.periods.append(Period(since, until))

    def _add_directories_without_lines(self) -> None:
        """Before 0.24, a node that nobody has asked has no line, so only its end counts."""
        incarnations = self._node.incarnations
        for each, following in zip_longest(incarnations, incarnations[1:]):
            if not each.accesses and (following or (each.writes_start and self._ordered)):
                period = Period(each.first, following.first if following and following.first > each.first else FOREVER)
                if not any(period.touches(*known) for known in self.periods):
                    self.periods.append(period)


def _time_of(section: Section) -> str:
    return section.last.time or ALWAYS


def _merged(periods: Iterable[Period]) -> list[Period]:
    merged: list[Period] = []
    for period in sorted(set(periods)):
        if merged and period.since < merged[-1].until:
            merged[-1] = Period(merged[-1].since, max(merged[-1].until, period.until))
        else:
            merged.append(period)
    return merged


def _between_sections(sections: list[Section]) -> Iterator[Period]:
    """Yield the gaps, the missing pieces and the damaged lines. ``sections`` is ordered by time."""
    ends = {section.end for section in sections}
    beginnings = [section.began for section in sections]
    reached = [ALWAYS, *accumulate((section.ended for section in sections), max)]
    for section in sections:
        for gap in section.gaps:
            yield Period(*sorted((str(gap.gap_from or ALWAYS), str(gap.gap_to or FOREVER))))
        earlier = bisect_left(beginnings, section.began)
        if section.previous and section.previous not in ends:
            # If the clock has gone back, the order of the times says nothing.
            yield Period(reached[earlier] if reached[earlier] <= section.began else ALWAYS, section.began or FOREVER)
        if section.follows_damage and reached[earlier] < section.began:
            copies = sections[earlier : bisect_right(beginnings, section.began)]
            if not any(each.count and not each.follows_damage for each in copies):
                yield Period(reached[earlier], section.began)
        # Another copy may have the damaged lines.
        if section.precedes_damage and reached[bisect_right(beginnings, section.began)] <= section.ended:
            following = (sections[each] for each in range(bisect_left(beginnings, section.ended), len(sections)))
            yield Period(section.ended, next((each.began for each in following if each.end != section.end), FOREVER))
