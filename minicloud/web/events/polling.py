"""Polls the status of the other members over HTTP, as long as a client uses ``/events``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from attrs import define, frozen

from minicloud.http.asking import ask
from minicloud.http.sender import RequestFailed, Sender
from minicloud.node.node import Node
from minicloud.raft.configuration import Member
from minicloud.status import checked_status
from minicloud.tasks import NamedTasks, RepeatingTask
from minicloud.web.limits import POLL_INTERVAL_S, POLL_TIMEOUT_S, STATUS_FRESH_S, WATCH_S


@frozen
class PollResult:
    """The result of polling one member."""

    responds: bool | None = None
    """Whether it responded to the last request; None before the first result."""
    response_age_ms: int | None = None
    """Age of its last response, in milliseconds."""
    status: dict[str, Any] | None = None
    """Its last status; None once that status is STATUS_FRESH_S old."""


@define
class _LastPoll:
    """The last status request to one address."""

    http_addr: str
    responds: bool
    is_certain: bool = True
    """Whether ``responds`` can be trusted. False after a single timeout, because the member may just be waiting for its disk."""
    responded_at: float | None = None
    status: dict[str, Any] | None = None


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
        self._requests = NamedTasks()
        self._task = RepeatingTask(self._poll_all, POLL_INTERVAL_S, "polling the other members", reactor)

    def watch(self) -> None:
        """Keep polling for the next WATCH_S, because a client is watching."""
        self._watched_until = self._reactor.seconds() + WATCH_S
        if not self._task.is_running:
            self._task.start(now=True)

    def stop(self) -> None:
        """Stop sending requests, and cancel those in flight."""
        self._task.stop()
        self._requests.cancel()
        self._polls.clear()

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
            self._requests.begin(node_id, self._poll, member)

    async def _poll(self, member: Member) -> None:
        url = f"{self._scheme}://{member.http_addr}/raft/status"
        try:
            status = checked_status(await ask(self._sender, url, dict[str, Any], POLL_TIMEOUT_S, member.node_id))
            if status["node_id"] != member.node_id:
                raise ValueError("this response is from another node")
        except (RequestFailed, ValueError) as error:
            self._record_failure(member, isinstance(error, RequestFailed) and error.is_late)
        else:
            self._polls[member.node_id] = _LastPoll(member.http_addr, True, True, self._reactor.seconds(), status)
            self._on_response(member)

    def _record_failure(self, member: Member, is_late: bool) -> None:
        """Record that a request got no response from the member.

        A refused connection proves that the member does not respond. A timeout is proof only if the previous request failed, too.
        """
        previous = self._last(member)
        if previous is None:
            self._polls[member.node_id] = _LastPoll(member.http_addr, False, is_certain=not is_late)
        else:
            previous.is_certain = not (is_late and previous.responds)
            previous.responds = False
