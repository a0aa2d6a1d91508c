"""Removes keys, leases and tokens whose ttl has run out. Also removes old outcomes of requests with an ``Idempotency-Key``.

Every node keeps timers, because clients can ask any node how long a key has left. Only the leader proposes Expire commands.
A timer starts after the node has applied the write, so no key expires early.

The timers count only the time in which the cluster has a leader, see :mod:`minicloud.node.ttl_time`.

``UnfinishedRestore`` drops the keys that a stalled restore has uploaded so far. A restore stalls when its client disconnects or
the leader changes.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice, takewhile
from typing import TypeAlias

from msgspec import Struct
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.kv.commands import MAX_DELETED_KEYS, Abandon, Command, Expire
from minicloud.kv.leases import Lease
from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.outcomes import ExpireDone, Outcome
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record
from minicloud.kv.store import LEASE_TIMER, TOKEN_TIMER, Store
from minicloud.kv.tokens import Token
from minicloud.node.contact import LeaderContact
from minicloud.node.errors import NodeError
from minicloud.node.ttl_time import TtlTime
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

RECHECK_S = 0.25
"""How often a follower looks at a key that is overdue. It may become the leader before the key is removed."""

Timed: TypeAlias = Record | Lease | Token
"""What can have a ttl. Below, the name of a lease or a token in ``Store.ttl_changes`` counts as a key."""

_ALL = KeyRange()
_PLACE_DIGITS = 20


SILENCE_S = 60.0
"""How long a restore may go without new keys. It is then abandoned, to free memory on every node."""


_log = Logger()


class _Timer(Struct, frozen=True, gc=False):
    """Measures the ttl of a key."""

    ttl_revision: int
    """``Record.ttl_revision``, which changes when the key is renewed."""
    began_s: float
    """In local time."""
    place: str
    """The timer's sort key in ``Expiry._queue``, see ``_place``."""


class Expiry:
    """Tracks when keys and remembered outcomes expire."""

    def __init__(
        self,
        raft: Raft,
        contact: LeaderContact,
        propose: Callable[[Command, float], Deferred[Outcome]],
        now: Callable[[], float],
    ) -> None:
        self._raft = raft
        self._propose = propose
        self._now = now
        self._timers: OrderedRecords[_Timer] = OrderedRecords()
        self._queue: OrderedRecords[str] = OrderedRecords()
        """The keys that have a timer, sorted by due time in cluster time, see ``_place``."""
        self._estimated: dict[str, None] = {}
        """The keys that were queued before a checkpoint had their start. The next checkpoint may give them an earlier place."""
        self.time = TtlTime(raft, contact, now)
        self._term = 0
        """The term in which this node leads; 0 if it does not lead."""
        self._samples: deque[tuple[float, int]] = deque()
        """On the leader: (time, revision) pairs that cover the last OUTCOME_S seconds. They tell how old an outcome is."""
        self._not_before_s = 0.0
        """Earliest time for the next Expire. Infinite while an Expire is pending."""

    def left_s(self, store: Store, key: str, record: Timed) -> float | None:
        """Return a key's remaining ttl in seconds, as this node measures it. Return None if the key is permanent."""
        if not record.ttl_ms:
            return None
        left_s = self._left_s(store, record, self._began_s(record, self._timers.get(key)))
        return min(max(0.0, left_s), record.ttl_ms / 1000)

    def tick(self, store: Store) -> None:
        """Propose to remove expired keys and old outcomes, or a checkpoint, if one of these is due. Called at each tick."""
        has_ttls = bool(store.ttl_changes or self._timers.count)
        if self.time.tick(store, has_ttls):
            store.ttl_changes += self._estimated
            self._estimated = {}
        if not (has_ttls or store.outcomes):
            return
        now = self._now()
        self._notice_leadership()
        if store.ttl_changes:
            changed = store.ttl_changes[-MAX_KEYS_PER_TICK:]
            del store.ttl_changes[-MAX_KEYS_PER_TICK:]
            for key in changed:
                self._review(store, key)
        if now < self._not_before_s:
            return
        expired = [(key, ttl_revision) for key in self._due(store) if (ttl_revision := self._review(store, key))]
        if not self._term:
            return
        outcomes_through, checkpoint = self._outcomes_through(store, now), self.time.checkpoint(self._next_due_s)
        if expired or outcomes_through or checkpoint is not None:
            self._not_before_s = math.inf
            keys = tuple(each for each in expired if each[0][0] not in (LEASE_TIMER, TOKEN_TIMER))
            tokens = tuple((key[1:], revision) for key, revision in expired if key[0] == TOKEN_TIMER)
            command = Expire(keys, outcomes_through, checkpoint, tuple(_leases(store, expired)), tokens)
            self._propose(command, DEFAULT_TIMEOUT_S).addCallbacks(partial(self._done, store), self._failed)

    def _done(self, store: Store, outcome: Outcome) -> None:
        self._not_before_s = 0.0
        if isinstance(outcome, ExpireDone) and outcome.revision == store.clock.revision:
            self.time.follow(store.clock)
            self._estimated = {}  # our checkpoint agrees with our estimates

    def _failed(self, failure: Failure) -> None:
        """Try again after RETRY_S, if this node still leads."""
        failure.trap(NodeError)
        self._not_before_s = self._now() + RETRY_S

    def _notice_leadership(self) -> None:
        term = self._raft.current_term if self._raft.role is Role.LEADER else 0
        if term != self._term:
            self._term = term
            self._samples.clear()

    # Keys

    def _began_s(self, record: Timed, timer: _Timer | None) -> float:
        if timer is None or timer.ttl_revision != record.ttl_revision:
            return self.time.applied_s(record.ttl_revision)
        return timer.began_s

    def _left_s(self, store: Store, record: Timed, began_s: float) -> float:
        """Return the time until a key expires; negative if it is overdue."""
        start_ms = store.clock.start_ms(record.ttl_revision)
        age_s = (
            self.time.local_s() - began_s if start_ms is None else self.time.cluster_s(store.clock) - start_ms / 1000
        )
        return record.ttl_ms / 1000 - age_s

    def _review(self, store: Store, key: str) -> int:
        """Update or remove a key's timer. Return the key's ``ttl_revision`` if the key has expired, otherwise 0."""
        record, timer = store.timed(key), self._timers.get(key)
        if timer is not None:
            self._queue.remove(timer.place)
            self._timers.remove(key)
        if record is None or not record.ttl_ms:
            self._estimated.pop(key, None)
            return 0
        began_s = self._began_s(record, timer)
        left_s = self._left_s(store, record, began_s)
        wait_s = left_s if left_s > 0 or self._term else RECHECK_S
        place = _place(self.time.cluster_s(store.clock) + wait_s, key)
        self._timers.put(key, _Timer(record.ttl_revision, began_s, place))
        self._queue.put(place, key)
        if record.ttl_revision > store.clock.covered:
            self._estimated[key] = None
        return record.ttl_revision if left_s <= 0 else 0

    def _due(self, store: Store) -> list[str]:
        """Return the queued keys that are due."""
        if not self._queue.count:
            return []
        end = _place(self.time.cluster_s(store.clock), "")
        places = takewhile(lambda item: item[0] < end, self._queue.items(_ALL))
        return [key for _place, key in islice(places, MAX_KEYS_PER_TICK)]

    def _next_due_s(self) -> float:
        """Return the cluster time at which the next key is due."""
        return next((int(place[:_PLACE_DIGITS]) / 1000 for place, _key in self._queue.items(_ALL)), math.inf)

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


def _leases(store: Store, expired: list[tuple[str, int]]) -> Iterator[tuple[int, int]]:
    """Yield the expired leases until they have MAX_DELETED_KEYS keys. The others are still due at the next tick."""
    keys = 0
    for name, ttl_revision in expired:
        if name[0] == LEASE_TIMER and keys < MAX_DELETED_KEYS:
            keys += store.leases.count_keys(int(name[1:]))
            yield int(name[1:]), ttl_revision


def _place(due_s: float, key: str) -> str:
    """Return a string that sorts by time, to the millisecond, and then by key."""
    return f"{max(0, int(due_s * 1000)):0{_PLACE_DIGITS}}{key}"


class UnfinishedRestore:
    """Measures how long the current restore has been stalled. Only the leader abandons a restore."""

    def __init__(
        self, raft: Raft, propose: Callable[[Command, float], Deferred[Outcome]], now: Callable[[], float]
    ) -> None:
        self._raft = raft
        self._propose = propose
        self._now = now
        self._seen: tuple[int, str, int] | None = None
        """The term, restore id and key count at the previous tick."""
        self._since_s = 0.0
        """When ``_seen`` last changed."""

    def tick(self, store: Store) -> None:
        """Propose to drop the keys of a stalled restore. Called at each tick."""
        staged = store.staged
        if staged is None:
            return
        found = (self._raft.current_term, staged.restore_id, staged.records.count)
        if found != self._seen:
            self._seen, self._since_s = found, self._now()
        elif self._raft.role is Role.LEADER and self._now() - self._since_s > SILENCE_S:
            _log.warn("dropping the {count} keys of an unfinished restore", count=staged.records.count)
            self._seen = None
            self._propose(Abandon(staged.restore_id), DEFAULT_TIMEOUT_S).addErrback(_is_expected)


def _is_expected(failure: Failure) -> None:
    """Ignore a NodeError: ``tick`` proposes the Abandon again after SILENCE_S."""
    failure.trap(NodeError)
