"""Says what an answer rests on: whose files there are, and which lines are known to be missing."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import accumulate
from typing import NamedTuple

from minicloud.audit.format import ACCESS, CHANGES
from minicloud.audit.reading.archive import Archive, Stretch
from minicloud.audit.reading.histories import ends_of_clusters, histories_of
from minicloud.audit.reading.lines import ALWAYS, FOREVER, HOUR_MS, Period, later
from minicloud.common.timestamps import time_text

NIGHTLY_MS = 25 * HOUR_MS  # The copies of two nodes may be that far apart.


class Life(NamedTuple):
    """The time from a node's first line to its last, until it begins again with an empty folder."""

    node: str
    first: str
    last: str


class _Membership(NamedTuple):
    node: str
    cluster: str
    since: str
    until: str


class Evidence:
    def __init__(self, archive: Archive, period: Period) -> None:
        """All lines of the archive must have been read."""
        archive.name_origins()
        self._archive = archive
        self._period = period
        self.histories = histories_of(archive)
        self.cluster_ends = ends_of_clusters(self.histories)
        self.lives = [life for node, stretches in archive.by_node().items() for life in _lives(node, stretches)]
        self._members = [each for each in self._memberships() if period.touches(each.since, each.until)]
        accesses = archive.by_node(ACCESS)
        self._lost_reads = {node: sorted(set(_lost_reads(stretches))) for node, stretches in accesses.items()}

    @property
    def has_revisions_twice(self) -> bool:
        return len(self.histories) > 1 or any(history.rollbacks for history in self.histories.values())

    # What is missing

    def missing(self) -> list[str]:
        sentences = [*self._missing_changes(), *self._missing_reads(), *self._missing_members()]
        return sentences + [f"{path} is damaged: none of its lines can be read." for path in self._archive.unreadable]

    def _missing_changes(self) -> Iterator[str]:
        for cluster, history in self.histories.items():
            of_cluster = f" of the cluster {cluster}" if len(self.histories) > 1 else ""
            for hole in history.holes:
                if self._period.touches(hole.since, hole.until):
                    revisions = _revisions(hole.first, hole.last) + of_cluster
                    yield f"No node has the changes of the {revisions}, {_between(hole.since, hole.until)}."

    def _missing_reads(self) -> Iterator[str]:
        for node, periods in self._lost_reads.items():
            for since, until in periods:
                if self._period.touches(since, until):
                    yield f"{node} lacks reads {_between(since, until)}."
        complete = self._archive.nodes_with_access_files()
        for life in self.lives:
            is_member = any(member.node == life.node for member in self._members)
            if life.node not in complete and (is_member or self._period.touches(life.first, life.last)):
                complete.add(life.node)
                yield f"{life.node} lacks all reads: there is no access.jsonl of it."

    def _missing_members(self) -> Iterator[str]:
        """A node is in one cluster at a time, but two clusters may use the same names."""
        present = {(stretch.node, stretch.cluster) for stretch in self._archive.stretches if stretch.stem == CHANGES}
        without_changes = {life.node for life in self.lives} - {node for node, _ in present}
        members = {(member.node, member.cluster) for member in self._members if member.node not in without_changes}
        absent = sorted({node for node, _ in members - present})
        nameless = self._archive.nameless & {life.node for life in self.lives}
        if len(absent) > len(nameless):
            doubt = f", unless they are those in {' or '.join(sorted(nameless))}" if nameless else ""
            yield from (f"There are no files of the member {node}{doubt}." for node in absent)

    def _memberships(self) -> Iterator[_Membership]:
        events: dict[tuple[str, str], set[tuple[str, bool]]] = defaultdict(set)
        for stretch, line in self._archive.member_lines:
            events[line.member or "", stretch.cluster].add((line.time or ALWAYS, line.action != "member_remove"))
        for cluster, history in self.histories.items():
            # A recovery leaves one member, without a line for the others.
            for survivor in _survivors(history.stretches):
                for node in {node for node, other in events if other == cluster} - {survivor.node}:
                    events[node, cluster].add((survivor.began, False))
        for (node, cluster), changes in events.items():
            since = None
            for time, is_member in [*sorted(changes), (self.cluster_ends.get(cluster, FOREVER), False)]:
                if is_member and since is None:
                    since = time
                elif not is_member and since is not None:
                    yield _Membership(node, cluster, since, time)
                    since = None

    # What else limits an answer

    def notes(self) -> list[str]:
        notes = [*self._notes_on_histories(), *self._notes_on_nodes()]
        for path, count in self._archive.damaged_lines.items():
            notes.append(f"{path} has {count} damaged {'line' if count == 1 else 'lines'}.")
        if any(stretch.is_of_0_22 for stretch in self._archive.stretches):
            notes.append("Some files are of 0.22, which cannot show a missing piece.")
        return notes

    def _notes_on_histories(self) -> Iterator[str]:
        if len(self.histories) > 1:
            yield f"The files are of several clusters: {', '.join(self.histories)}."
        for cluster, end in self.cluster_ends.items():
            yield f"The tokens of the cluster {cluster} count until {end}, when another cluster took its place."
        for history in self.histories.values():
            for each in history.rollbacks:
                between = _between(time_text(each.after_ms) or ALWAYS, time_text(each.before_ms) or FOREVER)
                yield (
                    f"Revisions were used twice: data folders were put back {between}. "
                    f"That undid the changes of the {_revisions(each.first, each.last)}, also those of tokens."
                )
        holes = [hole for history in self.histories.values() for hole in history.holes]
        if any(hole.since < self._period.until for hole in holes) or not self.histories:
            yield "Changes are missing, so older tokens are unknown. See 'cloudctl token list --can-read KEY'."

    def _notes_on_nodes(self) -> Iterator[str]:
        for node, periods in self._lost_reads.items():
            if any(until < self._period.since <= later(until, HOUR_MS) for _, until in periods):
                yield f"{node} lacks lines of the hour before the period. They may stand for reads within it."
        for node, stretches in self._archive.by_node(ACCESS).items():
            for time in sorted(set(_put_back_before(stretches))):
                if time >= self._period.since:
                    yield f"The folder of {node} was put back before {time}. Reads since its last copy are lost."
        last_lines = {life.node: life.last for life in self.lives}
        for member in self._members:
            last = last_lines.get(member.node, FOREVER)
            newest = max(stretch.ended for stretch in self.histories[member.cluster].stretches)
            if last < self._period.until and later(last, NIGHTLY_MS) < min(newest, member.until):
                yield f"The files of the member {member.node} end at {last}, over a day before those of others."


def _survivors(stretches: list[Stretch]) -> list[Stretch]:
    """Return the first stretch after each recovery that the files show."""
    firsts: dict[str, Stretch] = {}
    for stretch in sorted(stretches, key=lambda stretch: stretch.began):
        if stretch.start is not None:
            firsts.setdefault(stretch.cluster_id, stretch)
    return list(firsts.values())[1:]


def _lives(node: str, stretches: list[Stretch]) -> Iterator[Life]:
    """``stretches`` is ordered by time."""
    borders = []
    first_read = None  # A node can refuse or serve a read before it writes its first change.
    has_changes = has_accesses = False
    heads = set()
    for stretch in stretches:
        if (stretch.stem, stretch.head) in heads:
            continue
        heads.add((stretch.stem, stretch.head))
        if stretch.stem == ACCESS:
            if has_accesses and stretch.start is not None and stretch.is_unchained:
                first_read = stretch.began
            has_accesses = True
            continue
        if has_changes and stretch.is_unchained and stretch.spans and stretch.spans[0].low == 1:
            borders.append(first_read or stretch.began)
        has_changes, first_read = True, None
    groups = defaultdict(list)
    for stretch in stretches:
        groups[bisect_right(borders, stretch.began)].append(stretch)
    for group in groups.values():
        first = next((stretch.began for stretch in group if stretch.began), ALWAYS)
        yield Life(node, first, max(stretch.ended for stretch in group))


def _lost_reads(stretches: list[Stretch]) -> Iterator[tuple[str, str]]:
    """Yield the periods that a node's stretches of accesses, which are ordered by time, lack."""
    ends = {stretch.end for stretch in stretches}
    beginnings = [stretch.began for stretch in stretches]
    reached = [ALWAYS, *accumulate((stretch.ended for stretch in stretches), max)]
    for stretch in stretches:
        for gap in stretch.gaps:
            since, until = sorted((str(gap.gap_from or ALWAYS), str(gap.gap_to or FOREVER)))
            yield since, until
        earlier = bisect_left(beginnings, stretch.began)
        if stretch.previous and stretch.previous not in ends:
            # If the clock has gone back, the order of the times says nothing.
            yield reached[earlier] if reached[earlier] <= stretch.began else ALWAYS, stretch.began or FOREVER
        if stretch.follows_damage and reached[earlier] < stretch.began:
            copies = stretches[earlier : bisect_right(beginnings, stretch.began)]
            if not any(each.count and not each.follows_damage for each in copies):
                yield reached[earlier], stretch.began
        if stretch.precedes_damage:
            index = bisect_left(beginnings, stretch.ended)
            if (
                reached[bisect_right(beginnings, stretch.began)] <= stretch.ended
            ):  # Otherwise, another copy has the damaged lines.
                following = (stretches[each] for each in range(index, len(stretches)))
                yield stretch.ended, next((each.began for each in following if each.end != stretch.end), FOREVER)


def _put_back_before(stretches: list[Stretch]) -> Iterator[str]:
    """Yield the time of each ``start`` that goes on from a line which had a successor already."""
    longest: dict[str, int] = defaultdict(int)
    for stretch in stretches:
        if not stretch.follows_damage:
            longest[stretch.head] = max(longest[stretch.head], stretch.count)
    continued = {each.end for each in stretches if not each.follows_damage and each.count < longest[each.head]}
    for stretch in {stretch.head: stretch for stretch in stretches if stretch.start is not None}.values():
        if previous := stretch.previous:
            if previous in continued:
                yield stretch.began
            continued.add(previous)


def _revisions(first: int, last: int) -> str:
    return f"revision {first}" if first == last else f"revisions {first} to {last}"


def _between(since: str, until: str) -> str:
    if since == ALWAYS:
        return "at an unknown time" if until == FOREVER else f"before {until}"
    return f"after {since}" if until == FOREVER else f"between {since} and {until}"
