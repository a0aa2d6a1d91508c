"""Works out when each node was a member, and with which data directory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from minicloud.audit.reading.archive import Archive, Section
from minicloud.audit.reading.cluster_logs import ClusterLog
from minicloud.audit.reading.lines import ALWAYS, FOREVER


class DirectoryEnd(NamedTuple):
    """A removal, a replacement or a recovery, after which a data directory is no member."""

    revision: int
    directory_id: str | None  # None in older lines. Empty if the cluster has never learned it.
    is_replaced: bool = False


class Membership(NamedTuple):
    node: str
    cluster: str
    since: str
    until: str
    end: DirectoryEnd | None  # None if it has lasted as long as its cluster.
    is_ambiguous: bool  # Whether its cluster has used revisions twice, so that they give no order.


class _Event(NamedTuple):
    revision: int
    time: str
    is_member: bool  # afterwards
    end: DirectoryEnd | None
    is_recovery: bool = False


def memberships_of(archive: Archive, cluster: str, log: ClusterLog, cluster_end: str) -> Iterator[Membership]:
    is_ambiguous = bool(log.rollbacks)
    for node, events in _events(archive, cluster, log).items():
        events.sort(key=lambda event: (log.position(event.revision, event.time), not event.is_recovery))
        since, until = None, ALWAYS
        for event in events:
            if event.end is not None and (since is not None or not event.is_recovery):
                yield Membership(node, cluster, until if since is None else since, event.time, event.end, is_ambiguous)
                since, until = None, event.time
            if event.is_member and since is None:
                since = event.time
        if since is not None:
            yield Membership(node, cluster, since, cluster_end, None, is_ambiguous)


def _events(archive: Archive, cluster: str, log: ClusterLog) -> dict[str, list[_Event]]:
    """Of a line that several nodes have written, the one with ``old_folder`` counts."""
    own = (line for section, line in archive.member_lines if section.cluster == cluster)
    lines = {
        (line.member, line.revision, line.time): line
        for line in sorted(own, key=lambda line: line.old_folder is not None)
    }
    events = defaultdict(list)
    for line in lines.values():
        revision, is_removed = line.revision or 0, line.action == "member_remove"
        end = DirectoryEnd(revision, line.old_folder, line.new_folder) if is_removed or line.new_folder else None
        events[line.member or ""].append(_Event(revision, line.time or ALWAYS, not is_removed, end))
    for survivor in _survivors(log.sections):  # A recovery leaves one member, without a line for the others.
        revision = survivor.first.revision or 0
        for node in events.keys() - {survivor.node}:
            earlier = [
                each for each in log.sections if each.node == node and len(each.cluster_id) < len(survivor.cluster_id)
            ]
            newest = max(earlier, key=lambda each: (each.last.revision or 0, each.began), default=None)
            end = DirectoryEnd(revision, None if newest is None else newest.directory_id)
            events[node].append(_Event(revision, survivor.began or FOREVER, False, end, is_recovery=True))
    return events


def _survivors(sections: list[Section]) -> list[Section]:
    """Return the first section after each recovery that the files show. Each adds to the id."""
    firsts: dict[str, Section] = {}
    for section in sorted(sections, key=lambda each: (len(each.cluster_id), each.first.revision or 0, each.began)):
        if section.start is not None:
            firsts.setdefault(section.cluster_id, section)
    return list(firsts.values())[1:]
