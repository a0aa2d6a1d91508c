"""Reads the leader's wall clock, which stamps the writes.

An age such as ``10m`` is compared with those stamps, so a follower must not count it on its own
clock. The follower takes the time from the ``Date`` header of a response, which a leader of any
release sends.
"""

from __future__ import annotations

from email.utils import parsedate_to_datetime

from minicloud.http.limits import CHECK_INTERVAL_S
from minicloud.http.outgoing.fetch import MAX_DOCUMENT_BYTES
from minicloud.http.outgoing.sender import RequestFailed
from minicloud.http.problems import Code
from minicloud.node.errors import NotLeader, where_to_retry
from minicloud.web.site import Site

TIMEOUT_S = 2.0
"""How long a follower waits for the leader's response."""

BRIEF_TIMEOUT_S = 0.25
"""The same for a request that can do with this node's clock, such as a stale read."""

MAX_DATE_LAG_S = 1.0 + CHECK_INTERVAL_S
"""How far ``Date`` may lag behind the clock: it has whole seconds, and is renewed at intervals."""


async def leader_time_ms(site: Site, timeout_s: float) -> int:
    """Return the leader's Unix time. Raises Problem and NotLeader.

    The result is this node's own time if ``Date`` agrees with it, because that is more precise.
    """
    node = site.node
    leader = node.leader
    if leader is None:
        raise NotLeader(None)
    if leader.node_id == node.node_id:
        return int(node.wall_s() * 1000)
    asked_at = site.now()
    url = f"{site.settings.scheme}://{leader.http_addr}/health"
    try:
        response = await site.sender.fetch("GET", url, (), timeout_s=timeout_s, max_bytes=MAX_DOCUMENT_BYTES)
        earliest_s = parsedate_to_datetime(response.header("Date")).timestamp()
    except (RequestFailed, ValueError) as error:
        detail = f"An age is counted on the leader's clock, which cannot be read ({error}). Give a revision or a time."
        raise Code.LEADER_UNREACHABLE(detail, **where_to_retry(leader)) from None
    latest_s = earliest_s + MAX_DATE_LAG_S + site.now() - asked_at
    return int(min(max(earliest_s, node.wall_s()), latest_s) * 1000)
