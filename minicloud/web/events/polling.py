"""Polls the status of the other members over HTTP, as long as a client uses ``/events``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
from attrs import define, frozen
from twisted.internet.defer import CancelledError, Deferred

from minicloud.http.sending.sender import ClientResponse, RequestFailed, Sender
from minicloud.raft.configuration import Member
from minicloud.web.events.repeating import RepeatingTask
from minicloud.web.limits import MAX_STATUS_BYTES, POLL_INTERVAL_S, POLL_TIMEOUT_S, STATUS_FRESH_S, WATCH_S
from minicloud.web.node_interface import NodeInterface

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
        self, node: NodeInterface, reactor: Any, sender: Sender, scheme: str, on_response: Callable[[Member], None]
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
