"""Bugs in leases, the queues of locks, and Consul's steps."""

from __future__ import annotations

import functools

from msgspec.structs import replace

from minicloud.kv import keyspace
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import ALWAYS
from minicloud.kv.leases import Lease, Leases
from minicloud.kv.lock_queues import LockQueues
from minicloud.kv.records import extras_of
from minicloud.kv.store import Store
from minicloud.kv.tokens import Token
from minicloud.node import lock_waiters
from minicloud.node.lock_waiters import LockWaiters
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher

bug = functools.partial(patchers.bug, needs_all_operations=True)


@bug("When a lease ends, its first key stays.")
def ended_leases_keep_a_key(patcher: Patcher) -> None:
    original = Leases.keys_of
    patcher.set(Leases, "keys_of", lambda leases, lease_id: original(leases, lease_id)[1:])


@bug("An old Expire ends a lease that was renewed in the meantime.")
def renewed_leases_expire(patcher: Patcher) -> None:
    original = Store._expire

    def expire(self, revision, command):
        held = [(lease.id, lease.ttl_revision) for id_, _ in command.leases if (lease := self.leases.timed(id_))]
        return original(self, revision, replace(command, leases=tuple(held)))

    patcher.set(Store, "_expire", expire)


@bug("A lease expires after half of its TTL.")
def leases_expire_early(patcher: Patcher) -> None:
    _halve_ttls(patcher, Lease)


def _halve_ttls(patcher: Patcher, kind: type) -> None:
    original = Store.timed

    def timed(self, name):
        found = original(self, name)
        return replace(found, ttl_ms=found.ttl_ms // 2) if isinstance(found, kind) else found

    patcher.set(Store, "timed", timed)


@bug("Leases from a snapshot never expire.")
def leases_of_a_snapshot_stay(patcher: Patcher) -> None:
    original = StoreBuilder.add_others

    def add_others(builder, others):
        original(builder, others)
        builder._timers.clear()

    patcher.set(StoreBuilder, "add_others", add_others)


@bug("A snapshot does not contain the delays of ended sessions.")
def snapshot_forgets_delays(patcher: Patcher) -> None:
    patcher.set(StoreBuilder, "add_others", _without_delays(StoreBuilder.add_others))


def _without_delays(original):
    return lambda builder, others: original(builder, [each for each in others if not hasattr(each, "lease")])


@bug("Whoever asks first gets a free lock, even if others have waited longer.")
def waiters_are_overtaken(patcher: Patcher) -> None:
    patcher.set(Store, "has_turn", lambda store, key, ticket: store.is_free(key))


@bug("A snapshot reverses the queues.")
def snapshot_reverses_queues(patcher: Patcher) -> None:
    original = StoreBuilder.add_others

    def add_others(builder, others):
        waiters = [each for each in others if hasattr(each, "ticket")]
        original(builder, [*(each for each in others if each not in waiters), *reversed(waiters)])

    patcher.set(StoreBuilder, "add_others", add_others)


@bug("A waiter that has died stays in its queue.")
def dead_waiters_stay(patcher: Patcher) -> None:
    patcher.set(LockWaiters, "_remove_absent", lambda waiters, key, since_s, now: None)


@bug("A step that fails does not undo the earlier ones.")
def failed_steps_change_keys(patcher: Patcher) -> None:
    original = Store._take_steps

    def take_steps(self, revision, command):
        outcome = original(self, revision, command)
        if outcome.failures:
            original(self, revision, replace(command, steps=command.steps[: outcome.failures[0].step]))
        return outcome

    patcher.set(Store, "_take_steps", take_steps)


@bug("A token expires after half of its TTL.", needs_kind="token")
def tokens_expire_early(patcher: Patcher) -> None:
    _halve_ttls(patcher, Token)


@bug("The fence of a session still holds when the session has released its key.", needs_kind="outlive_session")
def fence_outlives_its_session(patcher: Patcher) -> None:
    original = keyspace.fence_of
    patcher.set(keyspace, "fence_of", lambda record: extras_of(record).held_since or original(record))


@bug("A free lock goes to the waiter that came last.", needs_kind="queue_for_lock")
def newest_waiter_comes_first(patcher: Patcher) -> None:
    patcher.set(LockQueues, "first", lambda queues, key: next(reversed(queues.tickets(key)), None))


@bug("The leader releases an unclaimed lock although its waiter has come back.", needs_kind="hang_up")
def claimed_lock_is_released(patcher: Patcher) -> None:
    patcher.set(lock_waiters, "Precondition", lambda revisions: ALWAYS)
