"""Reads the leader's wall clock, from the ``Date`` header that every release sends.

The leader's clock stamps the writes. An age such as ``10m`` is compared with those stamps, so a
follower must not count it on its own clock.
"""

from __future__ import annotations

from minicloud.http.outgoing.sender import RequestFailed
from minicloud.http.problems import Code
from minicloud.node.errors import NotLeader, where_to_retry
from minicloud.web.member_clocks import MAX_DATE_LAG_S
from minicloud.web.site import Site

TIMEOUT_S = 2.0  # How long a follower waits for the leader's response.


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
        earliest_s = await site.clocks.date_of(leader, timeout_s)
    except (RequestFailed, ValueError) as error:
        detail = f"An age is counted on the leader's clock, which cannot be read ({error}). Give a revision or a time."
        raise Code.LEADER_UNREACHABLE(detail, **where_to_retry(leader)) from None
    latest_s = earliest_s + MAX_DATE_LAG_S + site.now() - asked_at
    return int(min(max(earliest_s, node.wall_s()), latest_s) * 1000)
