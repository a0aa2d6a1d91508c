"""Removes keys whose ttl has run out. Also removes old outcomes, which the store remembers for requests with an ``Idempotency-Key``.

Every node keeps timers, because clients can ask any node how long a key has left. Only the leader proposes Expire commands.
A timer starts after the node has applied the write, so no key expires early.

A new leader restarts all timers, because they may be ahead of the previous leader's. Otherwise, a key could expire sooner than
that leader told its clients.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from itertools import islice, takewhile

from msgspec import Struct
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.kv.commands import Command, Expire, Outcome, Record
from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.ranges import KeyRange
from minicloud.kv.store import Store
from minicloud.node.errors import NodeError
from minicloud.raft.core import Raft
from minicloud.raft.role import Role

OUTCOME_S = 60.0
"""Outcomes are remembered for at least this many seconds. Clients stop retrying sooner, so a retried write is not applied twice."""

SAMPLE_S = 1.0
"""Shortest time between two samples of the store's revision, see ``Expiry._samples``."""

MAX_KEYS_PER_TICK = 1000
"""Limit on the changed keys that one tick handles, and separately on the due keys. It keeps a tick within a few milliseconds."""

RETRY_S = 1.0
"""Delay before retrying a failed Expire. An Expire can fail because this node is overloaded, for example."""

_ALL = KeyRange()


class _Timer(Struct, frozen=True, gc=False):
    """Measures the ttl of a key."""

    ttl_revision: int
    """``Record.ttl_revision``, which changes when the key is renewed."""
    began_s: float
    place: str
    """The timer's sort key in ``Expiry._queue``, see ``_place``."""


class Expiry:
    """Tracks when keys and remembered outcomes expire."""

    def __init__(
        self, raft: Raft, propose: Callable[[Command, float], Deferred[Outcome]], now: Callable[[], float]
    ) -> None:
        self._raft = raft
        self._propose = propose
        self._now = now
        self._timers: OrderedRecords[_Timer] = OrderedRecords()
        self._queue: OrderedRecords[str] = OrderedRecords()
        """The keys that have a timer, sorted by due time, see ``_place``."""
        self._term = 0
        """The term in which this node leads; 0 if it does not lead."""
        self._leads_since_s = 0.0
        self._samples: deque[tuple[float, int]] = deque()
        """On the leader: (time, revision) pairs that cover the last OUTCOME_S seconds. They tell how old an outcome is."""
        self._not_before_s = 0.0
        """Earliest time for the next Expire. Infinite while an Expire is pending."""

    def left_s(self, key: str, record: Record) -> float | None:
        """Return a key's remaining ttl in seconds, as this node measures it. Return None if the key is permanent."""
        if not record.ttl_ms:
            return None
        now = self._now()
        began_s = self._began_s(record, self._timers.get(key), now)
        if self._term:
            began_s = max(began_s, self._leads_since_s)
        return max(0.0, began_s + record.ttl_ms / 1000 - now)

    def tick(self, store: Store) -> None:
        """Propose to remove expired keys and old outcomes, if there are any. Called at each tick."""
        if not (store.ttl_changes or self._timers.count or store.outcomes):
            return
        now = self._now()
        self._notice_leadership(now)
        if store.ttl_changes:
            changed = store.ttl_changes[-MAX_KEYS_PER_TICK:]
            del store.ttl_changes[-MAX_KEYS_PER_TICK:]
            for key in changed:
                self._review(store, key, now)
        if now < self._not_before_s:
            return
        expired = [(key, ttl_revision) for key in self._due(now) if (ttl_revision := self._review(store, key, now))]
        outcomes_through = self._outcomes_through(store, now) if self._term else 0
        if expired or outcomes_through:
            self._not_before_s = math.inf
            command = Expire(tuple(expired), outcomes_through)
            self._propose(command, DEFAULT_TIMEOUT_S).addCallbacks(self._done, self._failed)

    def _done(self, _outcome: Outcome) -> None:
        self._not_before_s = 0.0

    def _failed(self, failure: Failure) -> None:
        """Try again after RETRY_S, if this node still leads."""
        failure.trap(NodeError)
        self._not_before_s = self._now() + RETRY_S

    def _notice_leadership(self, now: float) -> None:
        term = self._raft.current_term if self._raft.role is Role.LEADER else 0
        if term != self._term:
            self._term, self._leads_since_s = term, now
            self._samples.clear()

    # Keys

    def _began_s(self, record: Record, timer: _Timer | None, now: float) -> float:
        return now if timer is None or timer.ttl_revision != record.ttl_revision else timer.began_s

    def _due_s(self, record: Record, began_s: float, now: float) -> float:
        """Return when a key expires. On a follower, return when it would expire if this node became the leader now."""
        return max(began_s, self._leads_since_s if self._term else now) + record.ttl_ms / 1000

    def _review(self, store: Store, key: str, now: float) -> int:
        """Update or remove a key's timer. Return the key's ``ttl_revision`` if the key has expired, otherwise 0."""
        record, timer = store.get(key), self._timers.get(key)
        if timer is not None:
            self._queue.remove(timer.place)
            self._timers.remove(key)
        if record is None or not record.ttl_ms:
            return 0
        began_s = self._began_s(record, timer, now)
        due_s = self._due_s(record, began_s, now)
        place = _place(due_s, key)
        self._timers.put(key, _Timer(record.ttl_revision, began_s, place))
        self._queue.put(place, key)
        return record.ttl_revision if due_s <= now else 0

    def _due(self, now: float) -> list[str]:
        """Return the queued keys that are due."""
        if not self._queue.count:
            return []
        end = _place(now, "")
        places = takewhile(lambda item: item[0] < end, self._queue.items(_ALL))
        return [key for _place, key in islice(places, MAX_KEYS_PER_TICK)]

    # Outcomes

    def _outcomes_through(self, store: Store, now: float) -> int:
        """Return the revision up to which outcomes can be forgotten, or 0 if no outcome is OUTCOME_S old yet."""
        if not store.outcomes:
            return 0
        samples = self._samples
        if not samples or now - samples[-1][0] >= SAMPLE_S:
            samples.append((now, store.revision))
        while len(samples) > 1 and now - samples[1][0] >= OUTCOME_S:
            samples.popleft()
        sampled_s, revision = samples[0]
        return revision if now - sampled_s >= OUTCOME_S and revision >= store.outcomes.oldest_revision else 0


def _place(due_s: float, key: str) -> str:
    """Return a string that sorts by time, to the millisecond, and then by key."""
    return f"{int(due_s * 1000):020}{key}"
