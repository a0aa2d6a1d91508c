"""The requests that a follower holds while its leader is silent."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from twisted.internet.defer import Deferred

from minicloud.node.contact import LeaderContact
from minicloud.node.errors import NodeError, NotLeader, fire

# Limit on the waits that one tick ends. A node that has just been elected must go on sending
# heartbeats while it responds to thousands of clients.
MAX_ENDED = 200


class LeaderWaits:
    """The waits need no limit, because the HTTP server already limits the number of requests."""

    def __init__(self, contact: LeaderContact, now: Callable[[], float]) -> None:
        self._contact = contact
        self._now = now
        self._deadlines_s: dict[Deferred[None], float] = {}

    def add(self, timeout_s: float) -> Deferred[None]:
        heard: Deferred[None] = Deferred(self._forget)
        self._deadlines_s[heard] = self._now() + timeout_s
        return heard

    def tick(self) -> None:
        """End the waits that have succeeded or failed."""
        if not self._deadlines_s:
            return
        now = self._now()
        hears_leader = self._contact.hears_leader
        ends_all = hears_leader or self._contact.is_lost
        due = (each for each in self._deadlines_s.items() if ends_all or each[1] <= now)
        for heard, deadline_s in list(islice(due, MAX_ENDED)):
            self._end(heard, None if hears_leader and now < deadline_s else NotLeader(None))

    def fail_all(self, error: NodeError) -> None:
        for heard in list(self._deadlines_s):
            self._end(heard, error)

    def _end(self, heard: Deferred[None], error: NodeError | None) -> None:
        if heard in self._deadlines_s:  # The callback of an earlier wait may have cancelled it.
            self._forget(heard)
            fire(heard, error)

    def _forget(self, heard: Deferred[None]) -> None:
        del self._deadlines_s[heard]
