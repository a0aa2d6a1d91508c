"""Joins the changes of a cluster's nodes, and finds those that are missing or undone.

If all data directories were restored from images, the cluster forgets its later changes, and
uses their revisions again. No line says so. But the files then disagree: one has a line for a
revision, and another has a different line for it, or none.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby, repeat
from operator import itemgetter, lshift, or_
from typing import NamedTuple

from minicloud.audit.format import CHANGES
from minicloud.audit.reading.archive import Archive, RevisionRange, Section
from minicloud.audit.reading.lines import ALWAYS, FOREVER, milliseconds
from minicloud.common.timestamps import time_text

# A *point* is a revision and its time in one number, because a million tuples would take 120 MB.
_TIME_BITS = 48
_TIME_MASK = 2**_TIME_BITS - 1


class Rollback(NamedTuple):
    """Between two Unix times, the cluster has lost its revisions from ``first`` to ``last``."""

    first: int
    last: int
    after_ms: int
    before_ms: int

    def undoes(self, revision: int, time_ms: int) -> bool:
        return revision >= self.first and time_ms < self.before_ms


class Hole(NamedTuple):
    """No node has all lines of these revisions, which were made between the two times."""

    first: int
    last: int
    since: str
    until: str


class _Cover(NamedTuple):
    """What a range covers, in the light of the sections around it."""

    low: int
    began: str
    high: int
    top: int  # The highest revision that it shows to exist, even if it lacks lines of it.
    ended_ms: int


class ClusterLog:
    def __init__(self, sections: list[Section]) -> None:
        """``sections`` has all changes of one cluster."""
        self.sections = sections
        self.began = min(section.first.time or section.began for section in sections)
        self._ranges = [part for section in sections for part in section.ranges]
        everything: list[int] = []
        for part in self._ranges:
            everything += map(or_, map(lshift, part.revisions, repeat(_TIME_BITS)), part.times)
        everything.sort()
        self._points = list(map(itemgetter(0), groupby(everything)))
        self.last_revision = max((part.high for part in self._ranges), default=0)
        self.rollbacks = self._find_rollbacks()
        self.holes = sorted(set(self._find_holes()))
        self._points = []

    def position(self, revision: int, time: str) -> tuple[int, int]:
        """Return a key that sorts changes in the order in which they were made."""
        return sum(each.before_ms <= milliseconds(time) for each in self.rollbacks), revision

    @property
    def newest_time(self) -> str:
        """The time of the last change. An earlier one may have a later time, by a wrong clock."""
        lines = [(section.last.revision or 0, section.last.time or ALWAYS) for section in self.sections]
        newest = max(self.position(*line) for line in lines)
        return min(time for revision, time in lines if self.position(revision, time) == newest)

    def lacks_any(self, first: int, last: int) -> bool:
        """Return whether a revision in this range may have a line that we have not seen."""
        is_in_hole = any(hole.first <= last and hole.last >= first for hole in self.holes)
        return first <= last and (is_in_hole or last > self.last_revision)

    # Revisions that were used twice

    def _find_rollbacks(self) -> list[Rollback]:
        rollbacks: list[Rollback] = []
        for newer_ms, older, newer in sorted({each for part in self._ranges for each in self._contradictions(part)}):
            revision, time_ms = _parts(older)
            if any(each.undoes(revision, time_ms) for each in rollbacks):
                continue
            first = min(revision, _parts(newer)[0])
            # A power loss can take lines from the middle of a file. Then another file has them.
            following = max(older, newer)
            if first < _parts(following)[0] and any(
                _revision_before(part, following) >= first for part in self._ranges
            ):
                continue
            later = map(_parts, self._points[self._index_of(first) :])
            undone = (each for each in later if time_ms <= each[1] < newer_ms)
            last, after_ms = max(undone, key=lambda each: each[::-1])
            rollbacks.append(Rollback(first, last, after_ms, newer_ms))
        return rollbacks

    def _contradictions(self, part: RevisionRange) -> Iterator[tuple[int, int, int]]:
        """Find points of other ranges that this one passes over. Each contradicts its next point.

        Yield the time of the newer of the two, the older one, and the newer one. Leave out those
        that tell of the same rollback again.
        """
        if not part.revisions:
            return
        begin = self._index_of(min(part.low, part.revisions[0]))
        end = self._index_of(part.revisions[-1] + 1)
        if end - begin == len(part.revisions):
            return
        found_ms = 0
        is_undone = False
        for index in range(begin, end):
            revision, time_ms = _parts(point := self._points[index])
            if time_ms < found_ms:
                continue
            own = bisect_left(part.revisions, revision)
            if time_ms < part.times[own]:
                found_ms = part.times[own]
                yield found_ms, point, _point(part.revisions[own], found_ms)
            elif time_ms > part.times[own] and not is_undone:
                is_undone = True
                yield time_ms, _point(part.revisions[own], part.times[own]), point

    def _index_of(self, revision: int) -> int:
        return bisect_left(self._points, _point(revision, 0))

    # Revisions that no node has

    def _find_holes(self) -> Iterator[Hole]:
        """Between two rollbacks lies an *era*. Two eras share only the revisions that were kept."""
        covers = list(self._covers())
        borders = [each.before_ms for each in self.rollbacks]
        for era in range(len(borders) + 1):
            shared = []
            for cover in covers:
                one, other = sorted((era, bisect_right(borders, cover.ended_ms)))
                top = min([cover.top, *(each.first - 1 for each in self.rollbacks[one:other])])
                if one == other or cover.low <= top:
                    shared.append(cover._replace(high=min(cover.high, top), top=top))
            yield from self._uncovered(shared)

    def _uncovered(self, covers: list[_Cover]) -> Iterator[Hole]:
        reached = 0
        for cover in sorted(covers):
            if cover.low > reached + 1:
                yield self._hole(reached + 1, cover.low - 1, cover.began or FOREVER)
            reached = max(reached, cover.high, cover.low - 1)
        if (top := max((cover.top for cover in covers), default=0)) > reached:
            yield self._hole(reached + 1, top, FOREVER)

    def _hole(self, first: int, last: int, until: str) -> Hole:
        index = self._index_of(first)
        earlier = (_time_of(self._points[each]) for each in reversed(range(index)))
        since = next(earlier, ALWAYS)
        if since <= until:
            return Hole(first, last, since, until)
        # A clock has gone back, so the lines may have the times from before that, or from after.
        later = (_time_of(self._points[each]) for each in range(self._index_of(last + 1), len(self._points)))
        earliest = next((time for time in earlier if time <= until), ALWAYS)
        return Hole(first, last, earliest, next((time for time in later if time >= since), FOREVER))

    def _covers(self) -> Iterator[_Cover]:
        by_node = defaultdict(list)
        for section in self.sections:
            by_node[section.node].append(section)
        # The last line of each of these revisions is in no node's files.
        ends = {section.end for section in self.sections}
        lost = {
            _revision_of_start(section)
            for section in self.sections
            if section.follows_missing_file and section.previous not in ends
        }
        continued = {section.previous for section in self.sections}
        for sections in by_node.values():
            # The last line of each of these is in a file that this node lacks.
            unfinished = {section.revision_before for section in sections if section.follows_missing_file}
            unfinished |= _revisions_before_damage(sections)
            reached = 0
            for section in sorted((each for each in sections if each.ranges), key=lambda each: each.ranges[0].low):
                yield from _covers_of(section, reached, unfinished if section.end in continued else unfinished | lost)
                reached = max(reached, *(part.high for part in section.ranges))


def _revision_of_start(section: Section) -> int | None:
    return None if section.start is None else section.start.revision


def _revisions_before_damage(sections: list[Section]) -> set[int | None]:
    """A damaged line may be the rest of a revision that began in an earlier file.

    That does no harm if another copy of the file has more lines.
    """
    longest: dict[str, int] = {}
    with_start = [section for section in sections if section.start is not None]
    for section in with_start:
        longest[section.head] = max(section.count, longest.get(section.head, 0))
    return {each.last.revision for each in with_start if each.precedes_damage and each.count == longest[each.head]}


def _covers_of(section: Section, reached: int, unfinished: set[int | None]) -> Iterator[_Cover]:
    """``reached`` is the highest revision in the node's earlier sections."""
    ended_ms = max((part.times[-1] for part in section.ranges if part.times), default=0)
    for part in section.ranges:
        low, high = part.low, part.high
        if part is section.ranges[0] and section.is_unchained and reached:
            low = min(low, reached + 1)  # 0.22 cannot show that a rotated file is missing.
        if part is section.ranges[0] and section.follows_missing_file and _revision_of_start(section) == low:
            low += 1  # The first lines of the cluster's first revision may be in that file.
        if part is section.ranges[-1] and (section.precedes_damage or high in unfinished):
            high -= 1
        yield _Cover(low, part.began, high, part.high, part.times[-1] if part.times else ended_ms)


def _point(revision: int, time_ms: int) -> int:
    return revision << _TIME_BITS | time_ms


def _parts(point: int) -> tuple[int, int]:
    return point >> _TIME_BITS, point & _TIME_MASK


def _time_of(point: int) -> str:
    return time_text(point & _TIME_MASK) or ALWAYS


def _revision_before(part: RevisionRange, point: int) -> int:
    """Return 0 unless the part has the point, and an earlier one."""
    revision, time_ms = _parts(point)
    index = bisect_left(part.revisions, revision)
    has_both = 0 < index < len(part.revisions) and (part.revisions[index], part.times[index]) == (
        revision,
        time_ms,
    )
    return part.revisions[index - 1] if has_both else 0


def logs_of_clusters(archive: Archive) -> dict[str, ClusterLog]:
    """Return the log of each cluster, the oldest first."""
    by_cluster = defaultdict(list)
    for section in archive.sections:
        if section.stem == CHANGES:
            by_cluster[section.cluster].append(section)
    cluster_logs = {cluster: ClusterLog(sections) for cluster, sections in by_cluster.items()}
    return dict(sorted(cluster_logs.items(), key=lambda item: item[1].began))


def ends_of_clusters(cluster_logs: dict[str, ClusterLog]) -> dict[str, str]:
    """Return when each cluster was given up, if one of its directories goes on with another."""
    ends: dict[str, str] = {}
    for cluster, log in cluster_logs.items():
        directories = {section.directory for section in log.sections}
        ended = max(section.ended for section in log.sections)
        for other in cluster_logs.values():
            if other.began > ended and any(section.directory in directories for section in other.sections):
                ends.setdefault(cluster, other.began)
    return ends
