"""Finds the periods whose reads a node's files lack.

Only the node that has served a read has its line, and a node runs one process at a time. So put
its sections into the order in which they were written: reads are lost wherever a section does not
continue the one before. Only a line ``stop`` shows that nothing has happened in between.

The last section has no successor to tell. It lacks reads if the cluster has ended its directory.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise, zip_longest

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
        self._ordered = node.ordered_accesses
        self._after_missing_lines = {chain.first for chain in node.access_chains if chain.follows_missing_lines}
        self._ended: dict[Section, Membership] = {}  # by the last section of the member's directory
        self.stops: list[Period] = []
        self.periods = list(_gaps_in(node.accesses))
        for member in node.memberships:
            if member.end is not None:
                self._find_last_section_of(member, member.end)
        if self._ordered:
            self._add_before(self._ordered[0])
            for old, new in pairwise(self._ordered):
                self._add_between(old, new)
            self._add_after(self._ordered[-1], lost_newest_lines)
        self._add_directories_without_lines()
        self.periods = _merged(self.periods)

    # The breaks between sections

    def _add_before(self, first: Section) -> None:
        if first in self._after_missing_lines:
            self.periods.append(Period(ALWAYS, first.began or FOREVER))

    def _add_between(self, old: Section, new: Section) -> None:
        if new.previous == old.end:
            return
        until = new.began or FOREVER
        if old.precedes_damage or new in self._after_missing_lines:
            self._add_loss(old, until)
        elif (member := self._ended.get(old)) is not None:
            # A node that was removed has nothing to record until it is added again, or restored.
            is_back = new.previous or any(member.until <= each.since <= until for each in self._node.memberships)
            self._add_unless_stopped(old, max(until, member.until) if is_back else member.until)
        elif not new.is_of_0_22:
            self._add_unless_stopped(old, until)

    def _add_after(self, last: Section, lost_newest_lines: list[str]) -> None:
        continued = {section.previous for section in self._ordered}
        if last.precedes_damage or not continued.issuperset(lost_newest_lines):
            self._add_loss(last, FOREVER)
        elif (member := self._ended.get(last)) is not None:
            self._add_unless_stopped(last, member.until or FOREVER)

    def _add_unless_stopped(self, last: Section, until: str) -> None:
        if last.last.action == STOP:
            self.stops.append(Period(_time_of(last), until))
        else:
            self._add_loss(last, until)

    def _add_loss(self, last: Section, until: str) -> None:
        since = _time_of(last)
        earlier = self._ordered[: self._ordered.index(last) + 1]
        if last.precedes_damage and not last.count:  # The line after a ``start`` can be older than it.
            since = min(since, _time_of(earlier[-2]) if earlier[1:] else ALWAYS)
        if since > until:  # A clock was wrong, so go back to a time that can be right.
            since = max(
                (each.began for each in earlier if each.began < until and each.directory_id == last.directory_id),
                default=ALWAYS,
            )
        self.periods.append(Period(since, until))

    # The directories that the cluster has ended

    def _find_last_section_of(self, member: Membership, end: DirectoryEnd) -> None:
        """A directory without any section lacks the reads of its whole membership."""
        own = [each for each in self._ordered if end.directory_id and each.directory_id == end.directory_id]
        if own and self._went_back_after(own[-1], member):
            own = []  # Its newest lines have no id.
        found = own or self._sections_without_id(member, end)
        if not found or (not own and found[-1].ended < member.since):
            if end.directory_id != "":
                self.periods.append(Period(*sorted((member.since, member.until))))
        elif (
            _time_of(found[-1]) < member.until
            or found[-1].last.action == STOP
            or (own and not self._has_run_on(own, member, end))
        ):
            self._ended[found[-1]] = member

    def _went_back_after(self, last: Section, member: Membership) -> bool:
        """Return whether 0.23 has continued a section while its directory was still a member."""
        return any(
            each.previous == last.end and not each.directory_id and each.began < member.until for each in self._ordered
        )

    def _sections_without_id(self, member: Membership, end: DirectoryEnd) -> list[Section]:
        """Without ids, only times tell. A successor writes accesses before the cluster takes it."""
        successors = [each.first for each in self._node.incarnations[1:] if each.changes[0].began >= member.until]
        until = min([member.until, *successors])
        earlier = [each for each in self._ordered if each.began < until]
        if not end.directory_id:
            return earlier
        return [each for each in earlier if not (each.directory_id or each.follows_damage)]  # Damage can hide an id.

    def _has_run_on(self, own: list[Section], member: Membership, end: DirectoryEnd) -> bool:
        """Return whether a directory's lines are later than its end because it was still in use.

        Otherwise, its clock was ahead.
        """
        if any(section.ran_on_after is not None and section.ran_on_after >= member.since for section in own):
            return not end.is_replaced
        return self._node.has_applied(end.directory_id, member, end)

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


def _gaps_in(sections: list[Section]) -> Iterator[Period]:
    for section in sections:
        for gap in section.gaps:
            yield Period(*sorted((str(gap.gap_from or ALWAYS), str(gap.gap_to or FOREVER))))


def _merged(periods: Iterable[Period]) -> list[Period]:
    merged: list[Period] = []
    for period in sorted(set(periods)):
        if merged and period.since < merged[-1].until:
            merged[-1] = Period(merged[-1].since, max(merged[-1].until, period.until))
        else:
            merged.append(period)
    return merged
