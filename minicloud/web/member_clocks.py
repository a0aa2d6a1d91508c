"""Compares this node's wall clock with those of the other members, by their ``Date`` headers.

One wrong clock must not cost a token in a backup, shorten a grace, or falsify a last use. The
median of the members' clocks counts as right. Members that do not respond are left out.
"""

from __future__ import annotations

from collections.abc import Callable
from email.utils import parsedate_to_datetime
from statistics import median_high, median_low
from typing import Any

from twisted.internet.defer import Deferred, DeferredQueue

from minicloud.common.limits import MAX_CLOCK_OFFSET_S
from minicloud.http.limits import CHECK_INTERVAL_S
from minicloud.http.outgoing.fetch import MAX_DOCUMENT_BYTES
from minicloud.http.outgoing.sender import RequestFailed, Sender
from minicloud.http.problems import Code
from minicloud.node.errors import NotLeader, where_to_retry
from minicloud.node.node import Node
from minicloud.raft.configuration import Member

BRIEF_TIMEOUT_S = 0.25  # How long a request waits for a member's clock, if it can do without.

LEADER_TIMEOUT_S = 2.0  # How long a request waits for the leader's clock, if it needs that clock.

# How long a token's deadline waits for the clocks of a majority. Clients give a node 2 s.
MAJORITY_TIMEOUT_S = 1.0

# How far ``Date`` may lag behind the clock: it has whole seconds, and is renewed at intervals.
MAX_DATE_LAG_S = 1.0 + CHECK_INTERVAL_S


class MemberClocks:
    def __init__(self, node: Node, sender: Sender, scheme: str, reactor: Any) -> None:
        self._node = node
        self._sender = sender
        self._scheme = scheme
        self._reactor = reactor

    async def date_of(self, member: Member, timeout_s: float) -> float:
        """Raises RequestFailed and ValueError."""
        url = f"{self._scheme}://{member.http_addr}/health"
        response = await self._sender.fetch("GET", url, (), timeout_s=timeout_s, max_bytes=MAX_DOCUMENT_BYTES)
        return parsedate_to_datetime(response.header("Date")).timestamp()

    async def leader_time_ms(self, timeout_s: float) -> int:
        """Return the leader's Unix time. Raises Problem and NotLeader.

        The leader's clock stamps the writes. An age such as ``10m`` is compared with those stamps,
        so a follower must not count it on its own clock. But if ``Date`` agrees with this node's
        time, we use the latter, because it is more precise.
        """
        node = self._node
        leader = node.leader
        if leader is None:
            raise NotLeader(None)
        if leader.node_id == node.node_id:
            return int(node.wall_s() * 1000)
        asked_at = self._reactor.seconds()
        try:
            earliest_s = await self.date_of(leader, timeout_s)
        except (RequestFailed, ValueError) as error:
            detail = f"An age is counted on the leader's clock, which cannot be read ({error})."
            raise Code.LEADER_UNREACHABLE(f"{detail} Pass a revision or a time.", **where_to_retry(leader)) from None
        latest_s = earliest_s + MAX_DATE_LAG_S + self._reactor.seconds() - asked_at
        return int(min(max(earliest_s, node.wall_s()), latest_s) * 1000)

    async def own_error_s(self, *, prefers_late: bool) -> float:
        """Return how far this node's clock is ahead of the median, or 0 if it is close.

        Of two middle clocks, ``prefers_late`` picks one.
        """
        offsets_s = await self._offsets_s(_is_close, BRIEF_TIMEOUT_S)
        return _error_s(median_high(offsets_s) if prefers_late else median_low(offsets_s))

    async def proven_error_s(self) -> float | None:
        """Like ``own_error_s``, but return None unless most members' clocks are near the median."""
        offsets_s = await self._offsets_s(_is_close, BRIEF_TIMEOUT_S)
        median_s = median_high(offsets_s)
        return _error_s(median_s) if self._is_majority(sum(_is_close(each - median_s) for each in offsets_s)) else None

    async def start_of_deadline_s(self) -> float:
        """Return the Unix time from which a TTL or a grace counts.

        Each node judges a deadline by its own clock. So this time is before neither this node's
        clock nor the median, even if they differ only by seconds.
        """
        offset_s = median_high(await self._offsets_s(lambda offset_s: offset_s <= 0, MAJORITY_TIMEOUT_S))
        return self._node.wall_s() + (offset_s + MAX_DATE_LAG_S if offset_s > 0 else 0.0)

    async def _offsets_s(self, agrees: Callable[[float], bool], timeout_s: float) -> list[float]:
        """Return how far each clock is ahead of ours at least, including our own.

        If a majority agrees with our clock, the other clocks cannot change the result, so we do
        not wait for them. If a majority has responded but disagrees, we wait only briefly.
        """
        node = self._node
        answers: DeferredQueue[float | None] = DeferredQueue()

        async def ask(member: Member) -> None:
            try:
                offset_s = await self.date_of(member, timeout_s) - node.wall_s()
            except (RequestFailed, ValueError):
                offset_s = None
            answers.put(offset_s)

        reachable = [each.member for each in node.members() if each.healthy is not False and each.member.http_addr]
        others = [member for member in reachable if member.node_id != node.node_id]
        for member in others:
            Deferred.fromCoroutine(ask(member))
        offsets_s = [0.0]
        for _ in others:
            if self._is_majority(sum(map(agrees, offsets_s))):
                break
            patience_s = BRIEF_TIMEOUT_S if self._is_majority(len(offsets_s)) else timeout_s
            answer = answers.get().addTimeout(patience_s, self._reactor, lambda _result, _timeout_s: None)
            if (offset_s := await answer) is not None:
                offsets_s.append(offset_s)
        return offsets_s

    def _is_majority(self, clocks: int) -> bool:
        return 2 * clocks > len(self._node.members())


def _is_close(offset_s: float) -> bool:
    return abs(offset_s) <= MAX_CLOCK_OFFSET_S


def _error_s(median_offset_s: float) -> float:
    return 0.0 if _is_close(median_offset_s) else -median_offset_s
