"""Reads the wall clocks of other members, from the ``Date`` header that every release sends.

The leader's clock stamps the writes. An age such as ``10m`` is compared with those stamps, so a
follower must not count it on its own clock. And a backup or a restore must not lose a token because
one node's clock is wrong.
"""

from __future__ import annotations

from contextlib import suppress
from email.utils import parsedate_to_datetime
from statistics import median_high, median_low

from twisted.internet.defer import Deferred

from minicloud.common.limits import MAX_CLOCK_OFFSET_S
from minicloud.http.limits import CHECK_INTERVAL_S
from minicloud.http.outgoing.fetch import MAX_DOCUMENT_BYTES
from minicloud.http.outgoing.sender import RequestFailed
from minicloud.http.problems import Code
from minicloud.node.errors import NotLeader, where_to_retry
from minicloud.raft.configuration import Member
from minicloud.web.site import Site

TIMEOUT_S = 2.0  # How long a follower waits for the leader's response.

BRIEF_TIMEOUT_S = 0.25  # The same for a request that can do with this node's clock, such as a stale read.

# How far ``Date`` may lag behind the clock: it has whole seconds, and is renewed at intervals.
MAX_DATE_LAG_S = 1.0 + CHECK_INTERVAL_S


async def leader_time_ms(site: Site, timeout_s: float) -> int:
    """Return the leader's Unix time. Raises Problem and NotLeader."""
    # If ``Date`` agrees with this node's time, we use the latter, because it is more precise.
    node = site.node
    leader = node.leader
    if leader is None:
        raise NotLeader(None)
    if leader.node_id == node.node_id:
        return int(node.wall_s() * 1000)
    asked_at = site.now()
    try:
        earliest_s = await _date_of(site, leader, timeout_s)
    except (RequestFailed, ValueError) as error:
        detail = f"An age is counted on the leader's clock, which cannot be read ({error}). Give a revision or a time."
        raise Code.LEADER_UNREACHABLE(detail, **where_to_retry(leader)) from None
    latest_s = earliest_s + MAX_DATE_LAG_S + site.now() - asked_at
    return int(min(max(earliest_s, node.wall_s()), latest_s) * 1000)


async def own_clock_error_s(site: Site, *, prefers_late: bool) -> float:
    """Return how far this node's clock is ahead of the members' median, or 0 if it is close.

    Members that do not respond are left out. Of two middle clocks, ``prefers_late`` picks one.
    """
    node = site.node
    offsets_s = [0.0]

    async def ask(member: Member) -> None:
        with suppress(RequestFailed, ValueError):
            offsets_s.append(await _date_of(site, member, TIMEOUT_S) - node.wall_s())

    others = [each for each in node.status().configuration.members if each.node_id != node.node_id and each.http_addr]
    for asking in [Deferred.fromCoroutine(ask(each)) for each in others]:
        await asking
    offset_s = median_high(offsets_s) if prefers_late else median_low(offsets_s)
    return -offset_s if abs(offset_s) > MAX_CLOCK_OFFSET_S else 0.0


async def _date_of(site: Site, member: Member, timeout_s: float) -> float:
    """Raises RequestFailed and ValueError."""
    url = f"{site.settings.scheme}://{member.http_addr}/health"
    response = await site.sender.fetch("GET", url, (), timeout_s=timeout_s, max_bytes=MAX_DOCUMENT_BYTES)
    return parsedate_to_datetime(response.header("Date")).timestamp()
