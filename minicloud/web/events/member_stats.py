"""Gathers data that only the other members have: their request rates, and the outages they saw.

Each member measures its request rates once a second; one such measurement is a *sample*. The data
is fetched from each member's ``/events?format=json``. All times are converted to this node's wall
clock.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any

import msgspec
from attrs import Factory, define

from minicloud.common.status import RaftStatusDocument
from minicloud.common.tasks import NamedTasks
from minicloud.http.outgoing.fetch import fetch_document
from minicloud.http.outgoing.sender import RequestFailed, Sender
from minicloud.raft.configuration import Member
from minicloud.web.events.changes import ClusterChange
from minicloud.web.events.outages import Outage
from minicloud.web.events.rates import Newest, Sample
from minicloud.web.limits import (
    GATHER_INTERVAL_S,
    KEPT_MEMBER_SAMPLES,
    KEPT_SAMPLES,
    POLL_TIMEOUT_S,
    SAMPLE_INTERVAL_S,
    STATUS_FRESH_S,
    WATCH_S,
)

# The request header in which this node sends its id when it polls another member. A node polls the
# other members only while a client is reading its ``/events``. A request with this header does not
# count as such a client. Otherwise, the members would keep each other polling forever.
POLLED_BY = "Minicloud-Polled-By"


class MemberSample(Sample, frozen=True, kw_only=True):
    """This node renumbers the other members' samples, in a single sequence for all members."""

    node_id: str


class _SeenMember(msgspec.Struct):
    node_id: str
    down_since: float | None = None
    down_since_is_exact: bool = False


class _Cluster(msgspec.Struct):
    status: RaftStatusDocument
    members: list[_SeenMember]
    at: float


class _Samples(msgspec.Struct):
    samples: list[Sample]


class _Changes(msgspec.Struct):
    items: list[ClusterChange]


class _Document(msgspec.Struct):
    """The fields that this module reads from a member's ``GET /events?format=json``."""

    cluster: _Cluster
    rates: _Samples
    changes: _Changes


@define
class _Bookmark:
    asked_at: float = -inf
    read_at: float = -inf
    sample: int = 0  # The number of the last sample that was read.
    change: int = 0  # The number of the last change that was read.
    newest_sample_at: float = -inf
    # The seconds to add to a time on the member's wall clock to get the time on this node's.
    clock_offset_s: float = inf
    outages: dict[str, Outage] = Factory(dict)


class MemberStats:
    """Reads the events of other members. Each member has at most one request in flight."""

    def __init__(
        self, node_id: str, reactor: Any, sender: Sender, scheme: str, wall_clock: Callable[[], float]
    ) -> None:
        self._node_id = node_id
        self._now = reactor.seconds
        self._sender = sender
        self._scheme = scheme
        self._wall_clock = wall_clock
        self._bookmarks: dict[str, _Bookmark] = {}
        self._requests = NamedTasks()
        self.samples: Newest[MemberSample] = Newest(KEPT_MEMBER_SAMPLES)

    def gather(self, member: Member) -> None:
        bookmark = self._bookmarks.setdefault(member.node_id, _Bookmark())
        if self._now() >= bookmark.asked_at + GATHER_INTERVAL_S:
            self._requests.begin(member.node_id, self._request, member, bookmark)

    def stop(self) -> None:
        self._requests.cancel()

    def recent(self, samples: list[MemberSample]) -> list[MemberSample]:
        """The age limit is the length of time for which this node keeps its own samples."""
        oldest = self._wall_clock() - KEPT_SAMPLES * SAMPLE_INTERVAL_S
        return [sample for sample in samples if sample.at >= oldest]

    def outages(self, node_id: str | None) -> dict[str, Outage]:
        """Return the outages that a member has reported lately."""
        bookmark = self._bookmarks.get(node_id or "")
        return bookmark.outages if bookmark is not None and self._now() < bookmark.read_at + STATUS_FRESH_S else {}

    async def _request(self, member: Member, bookmark: _Bookmark) -> None:
        bookmark.asked_at = self._now()
        # If we have not read from the member for a long time, it may have restarted. It then
        # numbers its samples and changes from 1 again, and our bookmark is useless. So request all
        # of its samples and changes.
        begins_anew = self._now() >= bookmark.read_at + WATCH_S
        if begins_anew:
            bookmark.sample = 0
            bookmark.change = 0
        query = f"format=json&samples_after={bookmark.sample}&changes_after={bookmark.change}"
        url = f"{self._scheme}://{member.http_addr}/events?{query}"
        headers = [(POLLED_BY, self._node_id)]
        try:
            document = await fetch_document(self._sender, url, _Document, POLL_TIMEOUT_S, member.node_id, headers)
        except RequestFailed:
            return  # The dashboard tells the user that this member's samples are missing.
        if document.cluster.status.node_id == member.node_id:
            self._read_cluster(document.cluster, bookmark)
            self._read_samples(document, bookmark, bookmark.newest_sample_at if begins_anew else -inf)

    def _read_cluster(self, cluster: _Cluster, bookmark: _Bookmark) -> None:
        """Record a member's outages, and the offset between its wall clock and ours."""
        bookmark.read_at = self._now()
        offset_s = self._wall_clock() - cluster.at
        # The measured offset includes the network delay, which varies from response to response.
        # Ignore small changes of the offset, so that the converted times do not jitter.
        if abs(offset_s - bookmark.clock_offset_s) > POLL_TIMEOUT_S:
            bookmark.clock_offset_s = offset_s
        bookmark.outages = {
            each.node_id: Outage(round(each.down_since + bookmark.clock_offset_s, 3), each.down_since_is_exact)
            for each in cluster.members
            if each.down_since is not None
        }

    def _read_samples(self, document: _Document, bookmark: _Bookmark, known_until: float) -> None:
        """Samples up to the time ``known_until`` are skipped, because they are stored already."""
        for sample in document.rates.samples:
            at = round(sample.at + bookmark.clock_offset_s, 3)
            bookmark.sample = sample.number
            if at > known_until:
                bookmark.newest_sample_at = at
                fields = msgspec.structs.asdict(sample) | {"number": self.samples.count + 1, "at": at}
                self.samples.add(MemberSample(**fields, node_id=document.cluster.status.node_id))
        if document.changes.items:
            bookmark.change = document.changes.items[-1].number
