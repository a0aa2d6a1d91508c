"""Removes keys, leases and tokens whose ttl has run out.

Also removes old outcomes of requests with an ``Idempotency-Key``.

Every node keeps timers, because clients can ask any node how long a key has left. Only the leader
proposes Expire commands. A timer starts after the node has applied the write, so no key expires
early.

The timers count only the time in which the cluster has a leader, see
:mod:`minicloud.node.housekeeping.ttl_time`.

Timers run in two *lanes*: the priority lane for locks, leases and tokens, and the bulk lane for all
other keys. Each lane has its own budget in every tick and in every Expire, so a large import cannot
delay the expiry of a lock. :mod:`minicloud.node.quotas.priority` decides which keys are locks.

The leader regularly logs a *checkpoint*, which records when the newest ttls began. Until a
checkpoint has recorded a ttl, each node estimates its start from its own clock.

A renewal only postpones the end of a lease, so the lease keeps its *old* timer, which is too early.
A sweep sets old timers again shortly before they matter. So they neither delay the expiry of
another key, nor cause a checkpoint.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import islice, takewhile
from typing import TypeAlias

from msgspec import Struct
from twisted.python.failure import Failure

from minicloud.common.durations import DEFAULT_TIMEOUT_S
from minicloud.kv.commands import EarlierSecret, Expire
from minicloud.kv.leases import Lease
from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.outcomes import ExpireDone, Outcome
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record, extras_of
from minicloud.kv.store import LEASE_TIMER, SECRET_TIMER, TOKEN_TIMER, Store, secret_of_timer
from minicloud.kv.tokens import Token
from minicloud.node.admission import OUTCOME_S
from minicloud.node.contact import LeaderContact
from minicloud.node.errors import NodeError, Propose
from minicloud.node.housekeeping.ttl_time import TtlTime
from minicloud.node.quotas.priority import locked_keys
from minicloud.raft.core import Raft
from minicloud.raft.role import Role

SAMPLE_S = 1.0  # Shortest time between two samples of the store's revision, see ``Expiry._samples``.

# Limit on the changed keys that one tick handles, and separately on the expired keys. The limit
# keeps a tick within a few milliseconds.
MAX_KEYS_PER_TICK = 1000

# Limit on the changed keys whose timers are not set yet. Above the limit, a tick also handles as
# many keys as have changed since the previous tick. The backlog then stops growing, and writers
# slow down.
MAX_BACKLOG_KEYS = 100_000

RETRY_S = 1.0  # An Expire can fail because this node is overloaded, for example.

# How often a follower rechecks an overdue key. The follower may become the leader before the key is
# removed, and must then remove the key itself.
RECHECK_S = 0.25

# How long before it is due the sweep sets an old timer again. In that time, the ticks can set the
# timers of more leases than a store may have.
SWEEP_AHEAD_S = 2.0

# Anything that can have a ttl. Leases and tokens are listed in ``Store.ttl_changes`` under special
# names, and this module calls those names "keys", too.
Timed: TypeAlias = Record | Lease | Token | EarlierSecret

_NOT_KEYS = (LEASE_TIMER, TOKEN_TIMER, SECRET_TIMER)

_PRIORITY = "p"
_BULK = "b"

# Each lane is named by one character. That character begins the sort key of every timer in the
# lane, see ``_position``.
_LANES = (_PRIORITY, _BULK)

_TIME_DIGITS = 20


class _Timer(Struct, frozen=True, gc=False):
    ttl_revision: int  # ``Record.ttl_revision``, which changes when the key is renewed.
    began_s: float  # When the ttl began, in local time (see :mod:`minicloud.node.housekeeping.ttl_time`).
    position: str  # The timer's sort key in ``Expiry._queue``, see ``_position``.


class Expiry:
    def __init__(self, raft: Raft, contact: LeaderContact, propose: Propose, now: Callable[[], float]) -> None:
        self._raft = raft
        self._propose = propose
        self._now = now
        self._timers: OrderedRecords[_Timer] = OrderedRecords()
        # The keys that have a timer, sorted by due time in cluster time, see ``_position``.
        self._queue: OrderedRecords[str] = OrderedRecords()
        # The keys whose due time is only an estimate. No checkpoint has recorded the start of their
        # ttl yet. The next checkpoint may move them forward in the queue. So may the loss of the
        # leader for the keys that a follower has found overdue, which are also listed here.
        self._estimated: dict[str, None] = {}
        # The keys that were queued with an estimated due time before the latest checkpoint. Their
        # due times must be computed again.
        self._outdated: dict[str, None] = {}
        # The locks, leases and tokens from ``Store.ttl_changes`` whose timers are not set yet.
        self._priority_changes: list[str] = []
        # No timer of the priority lane up to this position is old.
        self._swept = _PRIORITY
        self._is_sweep_behind = False
        # The list object that ``Store.ttl_changes`` was at the last tick. If it is a different
        # object now, a snapshot or a restore has replaced the store's content.
        self._seen_changes: list[str] = []
        self._seen_count = 0  # The length of ``_seen_changes`` after the last tick.
        self._seen_index = 0  # ``Store.applied_index`` at the last tick.
        self.time = TtlTime(raft, contact, now)
        self._term = 0  # The term in which this node leads; 0 if it does not lead.
        # On the leader: (time, revision) pairs that cover the last OUTCOME_S seconds. An outcome
        # only has a revision, so these pairs are used to find its age.
        self._samples: deque[tuple[float, int]] = deque()
        self._not_before_s = 0.0  # Earliest time for the next Expire. Infinite while an Expire is pending.

    def left_s(self, store: Store, key: str, record: Timed) -> float | None:
        """Return the remaining ttl as this node measures it; None for a permanent key."""
        if not record.ttl_ms:
            return None
        left_s = self._left_s(store, record, self._began_s(record, self._timers.get(key)))
        return min(max(0.0, left_s), record.ttl_ms / 1000)

    def has_backlog(self, store: Store) -> bool:
        """Return whether some timers are left for the next tick to set."""
        return bool(store.ttl_changes or self._priority_changes or self._outdated or self._is_sweep_behind)

    def tick(self, store: Store) -> None:
        """Propose to remove expired keys and old outcomes, or a checkpoint, if one is due."""
        has_ttls = bool(store.ttl_changes or self._priority_changes or self._timers.count)
        seen_index = self._seen_index
        self._seen_index = store.applied_index
        if self.time.tick(store, has_ttls):
            self._outdated |= self._estimated
            self._estimated = {}
        if not (has_ttls or store.outcomes):
            return
        now = self._now()
        self._notice_leadership()
        self._follow_changes(store, seen_index)
        self._sweep(store)
        if now < self._not_before_s:
            return
        expired = [(key, ttl_revision) for key in self._due(store) if (ttl_revision := self._review(store, key))]
        if not self._term:
            return
        outcomes_through = self._outcomes_through(store, now)
        checkpoint = self.time.checkpoint(self._next_due_s)
        if expired or outcomes_through or checkpoint is not None:
            self._not_before_s = math.inf
            keys = tuple((key, revision) for key, revision in expired if key[0] not in _NOT_KEYS)
            tokens = tuple((key[1:], revision) for key, revision in expired if key[0] == TOKEN_TIMER)
            leases = [(int(key[1:]), revision) for key, revision in expired if key[0] == LEASE_TIMER]
            secrets = tuple(secret_of_timer(key) for key, _revision in expired if key[0] == SECRET_TIMER)
            command = Expire(keys, outcomes_through, checkpoint, store.leases.first_to_end(leases), tokens, secrets)
            self._propose(command, DEFAULT_TIMEOUT_S).addCallbacks(partial(self._done, store), self._failed)

    def _done(self, store: Store, outcome: Outcome) -> None:
        self._not_before_s = 0.0
        if isinstance(outcome, ExpireDone) and outcome.revision == store.clock.revision:
            self.time.follow(store.clock)
            # We made this checkpoint from our estimates, so they need no update.
            self._estimated = {}

    def _failed(self, failure: Failure) -> None:
        failure.trap(NodeError)
        self._not_before_s = self._now() + RETRY_S

    def _notice_leadership(self) -> None:
        term = self._raft.current_term if self._raft.role is Role.LEADER else 0
        if term != self._term:
            self._term = term
            self._samples.clear()

    # Keys

    def _follow_changes(self, store: Store, seen_index: int) -> None:
        """Update the timers of the keys that have changed, oldest first in each lane."""
        changes = store.ttl_changes
        is_same_list = changes is self._seen_changes
        new = changes[self._seen_count :] if is_same_list else changes
        if is_same_list and new:
            new = [name for name in new if not (name[0] == LEASE_TIMER and self._keeps_timer(store, name))]
            changes[self._seen_count :] = new
        priority = [name for name in new if name[0] in _NOT_KEYS]
        if new:
            log = self._raft.log
            entries = log.between(max(seen_index + 1, log.first_index), store.applied_index)
            priority += [key for entry in entries if entry.data is not None for key in locked_keys(entry.data)]
        self._priority_changes += priority
        # After a snapshot or a restore, the list is long because it names every key with a ttl.
        # That does not mean that the timers are falling behind, so the tick does no extra work
        # then.
        more_priority = len(priority) if is_same_list else 0
        more_bulk = len(new) if is_same_list and len(changes) > MAX_BACKLOG_KEYS else 0
        urgent = _take(self._priority_changes, MAX_KEYS_PER_TICK + more_priority)
        outdated = [self._outdated.popitem()[0] for _ in range(min(MAX_KEYS_PER_TICK, len(self._outdated)))]
        for key in _take(changes, MAX_KEYS_PER_TICK + more_bulk) | dict.fromkeys(outdated) | urgent:
            self._review(store, key, key in urgent)
        self._seen_changes = changes
        self._seen_count = len(changes)

    def _keeps_timer(self, store: Store, name: str) -> bool:
        """Return whether a lease was only renewed, and the sweep will still reach its timer."""
        timer = self._timers.get(name)
        return timer is not None and timer.position > self._swept and store.leases.get(int(name[1:])) is not None

    def _sweep(self, store: Store) -> None:
        ahead_s = max(SWEEP_AHEAD_S, self.time.checkpoint_horizon_s()) if self._term else SWEEP_AHEAD_S
        end = _position(_PRIORITY, self.time.cluster_s(store.clock) + ahead_s, "")
        timers = self._timers_before(end, KeyRange(_PRIORITY, after=self._swept))
        self._is_sweep_behind = len(timers) == MAX_KEYS_PER_TICK
        self._swept = timers[-1][0] if self._is_sweep_behind else max(end, self._swept)
        for _, key in timers:
            if key[0] == LEASE_TIMER:
                self._review(store, key)

    def _began_s(self, record: Timed, timer: _Timer | None) -> float:
        applied_s = self.time.applied_s(record.ttl_revision)
        if timer is None or timer.ttl_revision != record.ttl_revision:
            return applied_s
        return min(timer.began_s, applied_s)  # local time may have gone back since the timer was set

    def _left_s(self, store: Store, record: Timed, began_s: float) -> float:
        """Return the time until a key expires; negative if it is overdue."""
        start_ms = store.clock.start_ms(record.ttl_revision)
        age_s = (
            self.time.local_s() - began_s if start_ms is None else self.time.cluster_s(store.clock) - start_ms / 1000
        )
        return record.ttl_ms / 1000 - age_s

    def _review(self, store: Store, key: str, is_priority: bool = False) -> int:
        """Update or remove a key's timer.

        Return its ``ttl_revision`` if it has expired, otherwise 0.
        """
        record = store.timed(key)
        timer = self._timers.get(key)
        if timer is not None:
            self._queue.remove(timer.position)
            self._timers.remove(key)
        if record is None or not record.ttl_ms:
            self._estimated.pop(key, None)
            self._outdated.pop(key, None)
            return 0
        began_s = self._began_s(record, timer)
        left_s = self._left_s(store, record, began_s)
        needs_recheck = left_s <= 0 and not self._term
        wait_s = RECHECK_S if needs_recheck else left_s
        was_priority = (
            timer is not None and timer.position[0] == _PRIORITY and timer.ttl_revision == record.ttl_revision
        )
        is_priority = is_priority or was_priority or not isinstance(record, Record) or extras_of(record).is_lock
        position = _position(_PRIORITY if is_priority else _BULK, self.time.cluster_s(store.clock) + wait_s, key)
        self._timers.put(key, _Timer(record.ttl_revision, began_s, position))
        self._queue.put(position, key)
        if needs_recheck or record.ttl_revision > store.clock.covered:
            self._estimated[key] = None
        return record.ttl_revision if left_s <= 0 else 0

    def _due(self, store: Store) -> list[str]:
        if not self._queue.count:
            return []
        now_s = self.time.cluster_s(store.clock)
        return [key for lane in _LANES for _, key in self._timers_before(_position(lane, now_s, ""), KeyRange(lane))]

    def _timers_before(self, end: str, positions: KeyRange) -> list[tuple[str, str]]:
        """Return the positions and keys of as many timers as one tick handles."""
        timers = takewhile(lambda item: item[0] < end, self._queue.items(positions))
        return list(islice(timers, MAX_KEYS_PER_TICK))

    def _next_due_s(self) -> float:
        """Return the cluster time at which the next key is due, ignoring old timers."""
        firsts = [position for lane in _LANES for position, _key in islice(self._queue.items(KeyRange(lane)), 1)]
        exact = [position for position in firsts if position[0] == _BULK or position <= self._swept]
        return min((int(position[1 : 1 + _TIME_DIGITS]) / 1000 for position in exact), default=math.inf)

    # Outcomes

    def _outcomes_through(self, store: Store, now: float) -> int:
        """Return the revision up to which outcomes can be forgotten.

        Return 0 if none is OUTCOME_S old yet.
        """
        if not store.outcomes:
            return 0
        samples = self._samples
        if not samples or now - samples[-1][0] >= SAMPLE_S:
            samples.append((now, store.revision))
        while len(samples) > 1 and now - samples[1][0] >= OUTCOME_S:
            samples.popleft()
        sampled_s, revision = samples[0]
        if now - sampled_s < OUTCOME_S:
            return 0
        if revision >= store.outcomes.oldest_revision:
            return revision
        # No outcome is as old as this sample. Drop the sample, so that the next ticks need not look
        # for the oldest outcome again, which is slow.
        samples.popleft()
        return 0


def _take(names: list[str], count: int) -> dict[str, None]:
    taken = dict.fromkeys(names[:count])
    del names[:count]
    return taken


def _position(lane: str, due_s: float, key: str) -> str:
    """Return a string that sorts by lane, then by time, to the millisecond, and then by key."""
    return f"{lane}{max(0, int(due_s * 1000)):0{_TIME_DIGITS}}{key}"
