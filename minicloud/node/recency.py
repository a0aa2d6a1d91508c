"""Tells which revisions were committed within the last minute, without a wall clock.

The time at which this node applies an entry says nothing, because the node may be replaying its log
or catching up. So it notes how far the leader had got at each contact.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf

from minicloud.common.json_lines import MAX_INT
from minicloud.node.driver import Driver

# For this long, a watch without a token may show a value that was replaced or deleted.
RECENT_S = 60.0

# After a pause or a partition, the first messages are old ones that have waited in a socket.
SETTLING_S = 3.0

MARK_INTERVAL_S = 1.0


class Recency:
    def __init__(self, driver: Driver, now: Callable[[], float]) -> None:
        self._driver = driver
        self._now = now
        # Pairs of a time, and the newest revision that was committed by then.
        self._marks: deque[tuple[float, int]] = deque(maxlen=int(RECENT_S / MARK_INTERVAL_S) + 1)
        self._next_mark_s = -inf

    def notice_lost_leader(self) -> None:
        if self._marks:
            self._next_mark_s = self._now() + SETTLING_S

    def tick(self) -> None:
        driver = self._driver
        contact_s = driver.contact.contact_s
        if driver.has_caught_up and contact_s >= self._next_mark_s:
            index = max(driver.raft.commit_index, driver.raft.leader_commit_index)
            self._marks.append((contact_s, index + driver.store.revision_offset))
            self._next_mark_s = contact_s + MARK_INTERVAL_S

    @property
    def old_through(self) -> int:
        """The newest revision that may have been committed over RECENT_S ago."""
        since_s = self._now() - RECENT_S
        return next((revision for at_s, revision in self._marks if at_s >= since_s), MAX_INT)
