"""Polls the status of the other members over HTTP, as long as a client uses ``/events``."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any

import msgspec
from attrs import Factory, define, frozen
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.http.sender import ClientResponse, RequestFailed, Sender
from minicloud.node.node import Node
from minicloud.raft.configuration import Member
from minicloud.web.events.changes import Outage
from minicloud.web.events.rates import Newest, Sample
from minicloud.web.limits import (
    FAILURE_LOG_INTERVAL_S,
    GATHER_INTERVAL_S,
    KEPT_MEMBER_SAMPLES,
    KEPT_SAMPLES,
    MAX_GATHERED_BYTES,
    MAX_STATUS_BYTES,
    POLL_INTERVAL_S,
    POLL_TIMEOUT_S,
    SAMPLE_INTERVAL_S,
    STATUS_FRESH_S,
    WATCH_S,
)

# A repeated task that continues after exceptions.


class RepeatingTask:
    """Calls ``act`` every ``interval_s`` seconds. Exceptions are logged, and the calls continue.

    A LoopingCall alone stops at the first exception. ``name`` describes the task in the log; ``reactor`` provides the time.
    """

    _log = Logger()

    def __init__(self, act: Callable[[], object], interval_s: float, name: str, reactor: Any) -> None:
        self._interval_s = interval_s
        self._name = name
        self._now = reactor.seconds
        self._loop = LoopingCall(act)
        self._loop.clock = reactor
        self._failures = 0
        """Number of exceptions since the last one that was logged."""
        self._logged_at: float | None = None

    @property
    def is_running(self) -> bool:
        """Whether the task is being repeated."""
        return self._loop.running

    def start(self, *, now: bool) -> None:
        """Start repeating the task: at once if ``now`` is set, otherwise after one interval."""
        self._loop.start(self._interval_s, now=now).addErrback(self._log_and_continue)

    def stop(self) -> None:
        """Stop; a second call does nothing."""
        if self._loop.running:
            self._loop.stop()

    def _log_and_continue(self, failure: Failure) -> None:
        self.start(now=False)
        self._failures += 1
        now = self._now()
        if self._logged_at is not None and now < self._logged_at + FAILURE_LOG_INTERVAL_S:
            return
        self._log.failure(
            "A bug in minicloud: {name} failed, and will be repeated (failures since the last such line: {failures})",
            failure=failure,
            name=self._name,
            failures=self._failures,
        )
        self._failures, self._logged_at = 0, now


# Polling


_PATH = "/raft/status"


class PolledStatus(msgspec.Struct):
    """The fields of a member's ``GET /raft/status`` that ``/events`` shows."""

    state: str
    term: int
    commit_index: int
    applied_index: int
    last_log_index: int
    leader_id: str | None
    uptime_seconds: float
    version: str
    # Older nodes lack the following fields.
    problem: str | None = None
    memory_bytes: int | None = None
    data_dir_bytes: int | None = None
    disk_free_bytes: int | None = None
    disk_total_bytes: int | None = None
    # The verdict needs these, too.
    last_contact_ms: int | None = None
    certificate_expires_in_seconds: int | None = None
    refused_files: list[str] | None = None
    store_bytes: int | None = None
    max_store_bytes: int | None = None
    cluster_id: str | None = None
    other_clusters: dict[str, str] | None = None
    refused_ids: list[str] | None = None
    problem_code: str | None = None
    failed_links: dict[str, str] | None = None
    unlinked_ids: list[str] | None = None
    lag_entries: dict[str, int] | None = None


class _StatusSender(msgspec.Struct):
    """The node that sent a status."""

    node_id: str


@frozen
class PollResult:
    """The result of polling one member."""

    responds: bool | None = None
    """Whether it responded to the last request; None before the first result."""
    response_age_ms: int | None = None
    """Age of its last response, in milliseconds."""
    status: PolledStatus | None = None
    """Its last status; None once that status is STATUS_FRESH_S old."""


@define
class _LastPoll:
    """The last status request to one address."""

    http_addr: str
    responds: bool
    is_certain: bool = True
    """Whether ``responds`` can be trusted. False after a single timeout, because the member may just be waiting for its disk."""
    responded_at: float | None = None
    status: PolledStatus | None = None


class MemberPoller:
    """Polls the other members while a client is watching. Each member has at most one request in flight.

    ``scheme`` is ``http`` or ``https``. The requests carry no token, because ``/raft/status`` is open.
    ``on_response`` is called with each member that has responded.
    """

    def __init__(
        self, node: Node, reactor: Any, sender: Sender, scheme: str, on_response: Callable[[Member], None]
    ) -> None:
        self._on_response = on_response
        self._node = node
        self._reactor = reactor
        self._sender = sender
        self._scheme = scheme
        self._watched_until = 0.0
        self._polls: dict[str, _LastPoll] = {}
        self._in_flight: dict[str, Deferred[None]] = {}
        self._task = RepeatingTask(self._poll_all, POLL_INTERVAL_S, "polling the other members", reactor)

    def watch(self) -> None:
        """Keep polling for the next WATCH_S, because a client is watching."""
        self._watched_until = self._reactor.seconds() + WATCH_S
        if not self._task.is_running:
            self._task.start(now=True)

    def stop(self) -> None:
        """Stop sending requests, and cancel those in flight."""
        self._task.stop()
        self._polls.clear()
        for request in list(self._in_flight.values()):
            request.cancel()

    def result(self, member: Member) -> PollResult:
        """Return what is known about another member."""
        last = self._last(member)
        if last is None:
            return PollResult()
        if last.responded_at is None:
            return PollResult(last.responds)
        age_s = self._reactor.seconds() - last.responded_at
        status = last.status if age_s < STATUS_FRESH_S else None
        return PollResult(last.responds, round(age_s * 1000), status)

    def certainly_responds(self, member: Member) -> bool | None:
        """Return whether another member responds. Return None before the first result, and after a single timeout."""
        last = self._last(member)
        return last.responds if last is not None and last.is_certain else None

    def _last(self, member: Member) -> _LastPoll | None:
        last = self._polls.get(member.node_id)
        return last if last is not None and last.http_addr == member.http_addr else None

    # Requests

    def _poll_all(self) -> None:
        if self._reactor.seconds() >= self._watched_until:
            self.stop()
            return
        others = {
            member.node_id: member
            for member in self._node.status().configuration.members
            if member.node_id != self._node.node_id and member.http_addr
        }
        self._polls = {node_id: last for node_id, last in self._polls.items() if node_id in others}
        for node_id, member in others.items():
            if node_id not in self._in_flight:
                self._poll(member)

    def _poll(self, member: Member) -> None:
        request = Deferred.fromCoroutine(self._request_status(member))
        self._in_flight[member.node_id] = request

        def done(_: object) -> None:
            del self._in_flight[member.node_id]

        # If the request has already failed, ``done`` runs at once. So ``_in_flight`` must be set first.
        request.addBoth(done)

    async def _request_status(self, member: Member) -> None:
        url = f"{self._scheme}://{member.http_addr}{_PATH}"
        try:
            received = await self._sender.fetch(
                "GET", url, timeout_s=POLL_TIMEOUT_S, max_bytes=MAX_STATUS_BYTES, needs_length=True
            )
            status = _decode_status(received, member)
        except RequestFailed as error:
            self._record_failure(member, error.is_late)
        except ValueError:
            self._record_failure(member, is_late=False)
        except CancelledError:
            pass  # No client is watching any more.
        else:
            self._record(_LastPoll(member.http_addr, True, responded_at=self._reactor.seconds(), status=status), member)
            self._on_response(member)

    def _record_failure(self, member: Member, is_late: bool) -> None:
        """Record that a request got no response from the member.

        A refused connection proves that the member does not respond. A timeout is proof only if the previous request failed, too.
        """
        previous = self._last(member)
        if previous is None:
            self._record(_LastPoll(member.http_addr, False, is_certain=not is_late), member)
        else:
            previous.is_certain = not (is_late and previous.responds)
            previous.responds = False

    def _record(self, last: _LastPoll, member: Member) -> None:
        if self._task.is_running:
            self._polls[member.node_id] = last


def _decode_status(received: ClientResponse, member: Member) -> PolledStatus:
    """Return the status from a response. Raises ValueError unless it is a valid status of ``member``."""
    if received.status != 200 or msgspec.json.decode(received.body, type=_StatusSender).node_id != member.node_id:
        raise ValueError("this response is from another node")
    return msgspec.json.decode(received.body, type=PolledStatus)


# Gathers what only the other members know: the rates of the requests that they serve, and since when a member is down.
#
# It reads their ``/events?format=json``, which older versions serve, too. All times are converted to this node's wall clock.


POLLED_BY = "Minicloud-Polled-By"
"""Request header with the id of the member that gathers. Such a request does not count as a client that watches. Otherwise the members
would keep each other polling for ever."""


class MemberSample(Sample, frozen=True, kw_only=True):
    """A sample of another member. The samples of all members share one sequence of numbers."""

    node_id: str


class _Member(msgspec.Struct):
    node_id: str
    down_since: float | None = None
    down_since_is_exact: bool = False


class _Status(msgspec.Struct):
    node_id: str


class _Cluster(msgspec.Struct):
    status: _Status
    members: list[_Member]
    at: float


class _Rates(msgspec.Struct):
    samples: list[Sample]


class _Change(msgspec.Struct):
    number: int


class _Changes(msgspec.Struct):
    items: list[_Change]


class _Document(msgspec.Struct):
    """The fields of a member's ``GET /events?format=json`` that are used."""

    cluster: _Cluster
    rates: _Rates
    changes: _Changes


@define
class _Source:
    """How far the events of one member have been read."""

    asked_at: float = -inf
    read_at: float = -inf
    sample: int = 0
    change: int = 0
    newest_sample_at: float = -inf
    clock_offset_s: float = inf
    """Add this to the member's wall clock to get ours."""
    outages: dict[str, Outage] = Factory(dict)


class Gatherer:
    """Reads the events of other members. Each member has at most one request in flight."""

    def __init__(
        self, node_id: str, reactor: Any, sender: Sender, scheme: str, wall_clock: Callable[[], float]
    ) -> None:
        self._node_id = node_id
        self._now = reactor.seconds
        self._sender = sender
        self._scheme = scheme
        self._wall_clock = wall_clock
        self._sources: dict[str, _Source] = {}
        self._in_flight: dict[str, Deferred[None]] = {}
        self.samples: Newest[MemberSample] = Newest(KEPT_MEMBER_SAMPLES)

    def gather(self, member: Member) -> None:
        """Request the new events of a member, unless that was done a moment ago."""
        source = self._sources.setdefault(member.node_id, _Source())
        if member.node_id in self._in_flight or self._now() < source.asked_at + GATHER_INTERVAL_S:
            return
        source.asked_at = self._now()
        request = self._in_flight[member.node_id] = Deferred.fromCoroutine(self._request(member, source))
        request.addBoth(self._done, member.node_id)

    def stop(self) -> None:
        """Cancel the requests in flight."""
        for request in list(self._in_flight.values()):
            request.cancel()

    def recent(self, samples: list[MemberSample]) -> list[MemberSample]:
        """Leave out the samples that are older than this node's own oldest sample can be."""
        oldest = self._wall_clock() - KEPT_SAMPLES * SAMPLE_INTERVAL_S
        return [sample for sample in samples if sample.at >= oldest]

    def outages(self, node_id: str | None) -> dict[str, Outage]:
        """Return the outages that a member has reported lately."""
        source = self._sources.get(node_id or "")
        return source.outages if source is not None and self._now() < source.read_at + STATUS_FRESH_S else {}

    def _done(self, result: Any, node_id: str) -> Any:
        del self._in_flight[node_id]
        return result

    async def _request(self, member: Member, source: _Source) -> None:
        # After a long pause, the member may have restarted, and have used our numbers again.
        begins_anew = self._now() >= source.read_at + WATCH_S
        if begins_anew:
            source.sample = source.change = 0
        query = f"format=json&samples_after={source.sample}&changes_after={source.change}"
        try:
            received = await self._sender.fetch(
                "GET",
                f"{self._scheme}://{member.http_addr}/events?{query}",
                [(POLLED_BY, self._node_id)],
                timeout_s=POLL_TIMEOUT_S,
                max_bytes=MAX_GATHERED_BYTES,
                needs_length=True,
            )
            document = msgspec.json.decode(received.body, type=_Document)
        except (RequestFailed, ValueError, CancelledError):
            return  # The member's samples are missing, and the dashboard says so.
        if document.cluster.status.node_id == member.node_id:
            self._read_cluster(document.cluster, source)
            self._read_samples(document, source, source.newest_sample_at if begins_anew else -inf)

    def _read_cluster(self, cluster: _Cluster, source: _Source) -> None:
        source.read_at = self._now()
        offset_s = self._wall_clock() - cluster.at
        # The offset includes the response's delay. Follow only larger changes, so that converted times do not jitter.
        if abs(offset_s - source.clock_offset_s) > POLL_TIMEOUT_S:
            source.clock_offset_s = offset_s
        source.outages = {
            each.node_id: Outage(round(each.down_since + source.clock_offset_s, 3), each.down_since_is_exact)
            for each in cluster.members
            if each.down_since is not None
        }

    def _read_samples(self, document: _Document, source: _Source, known_until: float) -> None:
        for sample in document.rates.samples:
            at = round(sample.at + source.clock_offset_s, 3)
            source.sample = sample.number
            if at > known_until:
                source.newest_sample_at = at
                fields = msgspec.structs.asdict(sample) | {"number": self.samples.count + 1, "at": at}
                self.samples.add(MemberSample(**fields, node_id=document.cluster.status.node_id))
        if document.changes.items:
            source.change = document.changes.items[-1].number
