"""The requests that wait for a lock. The leader holds each request until it can take the lock.

Each lock has a queue of *tickets*. A ticket is an id that a client sends with its requests, so that
it keeps its place from one request to the next. The queues are in the store
(:mod:`minicloud.kv.lock_queues`), so their order survives elections. Only the leader knows which
tickets have a waiting request. If a ticket has had no request for a while, the leader removes it
from the queue, because its client has died or has given up without leaving the queue.

The first waiter's Acquire is proposed *early*, right behind the holder's release, so that both
commit in one round trip. The early Acquire is an ordinary log entry. The store still checks the
order of the queue, and if the release has failed, the waiter goes on waiting.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice, takewhile

from attrs import define, field
from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from minicloud.common.durations import DEFAULT_TIMEOUT_S
from minicloud.common.limits import MAX_OPERATIONS
from minicloud.kv.commands import (
    ALWAYS,
    Acquire,
    Command,
    Delete,
    Fence,
    IdempotentRequest,
    Leave,
    Precondition,
)
from minicloud.kv.history.versions import UNATTRIBUTED, Attribution
from minicloud.kv.lock_queues import Waiter
from minicloud.kv.outcomes import Acquired, NotAcquired, Outcome
from minicloud.kv.records import Record, extras_of
from minicloud.kv.watch.buffer import WatchedKeys
from minicloud.node.driver import Driver
from minicloud.node.errors import NodeError, NotLeader, OnOutcome, ProposalUnresolved, fire
from minicloud.node.settings import NO_LEADER_TIMEOUT_S
from minicloud.node.watches import Watch
from minicloud.raft.role import Role
from minicloud.wire.commands import check_command

# If the lock is free, the first ticket in its queue is removed after this long without a request.
# That gives a client enough time to find a new leader. The time runs for all tickets in parallel,
# so even many dead waiters delay a lock by only about GRACE_S in total.
GRACE_S = 2.0

ABSENCE_S = 60.0  # A ticket that is not blocking a free lock is removed after this long without a request.

# Time between two checks of all queues. A release need not wait for this check, because each lock's
# key is watched.
REVIEW_S = 0.25

# How long a former leader waits for the outcome of an early Acquire. It then fails the request, so
# that the client can reach the new leader before GRACE_S is over and its ticket is removed.
STRANDED_S = GRACE_S / 4


@define(eq=False)
class _Acquisition:
    """A call of :meth:`LockWaiters.acquire`."""

    command: Acquire
    timeout_s: float
    attribution: Attribution
    until_s: float
    proposed_s: float  # When the request's newest Acquire was proposed.
    done: Deferred[Outcome] = field(init=False)
    # The timeout of the wait in the queue. None while the request's Acquire is being proposed.
    timer: IDelayedCall | None = None
    # When the pending Acquire was proposed, if it was proposed early; otherwise None.
    early_since_s: float | None = None


@define(eq=False)
class _Contenders:
    """The requests for one lock, by ticket.

    A ticket has several requests if its client gave up on an unresponsive node and sent the request
    again.
    """

    watch: Watch
    requests: dict[str, list[_Acquisition]] = field(factory=dict)


class LockWaiters:
    def __init__(
        self, driver: Driver, submit: Callable[[Command, float, OnOutcome, Attribution], None], reactor: IReactorTime
    ) -> None:
        self._driver = driver
        self._submit = submit
        self._reactor = reactor
        self._locks: dict[str, _Contenders] = {}
        self._absent_since_s: dict[Waiter, float] = {}
        self._leaving: set[str] = set()  # The keys for which a Leave is under way.
        self._reviewed_s = 0.0
        # The Deletes that release locks that no client knows it holds, and when to propose each.
        # Such a lock arises if an early Acquire takes it after its request has ended.
        self._pending_releases: dict[Delete, float] = {}

    def acquire(self, command: Acquire, wait_s: float, timeout_s: float, attribution: Attribution) -> Deferred[Outcome]:
        check_command(command)
        key = command.key
        store = self._driver.store
        now = self._reactor.seconds()
        request = _Acquisition(command, timeout_s, attribution, until_s=now + wait_s, proposed_s=now)
        request.done = Deferred(lambda _done: self._forget(request))
        if key not in self._locks:
            keys = WatchedKeys(key, is_prefix=False)
            self._locks[key] = _Contenders(self._driver.watches.add(keys, None, partial(self._serve, key)))
        self._locks[key].requests.setdefault(command.ticket, []).append(request)
        self._absent_since_s.pop(Waiter(key, command.ticket), None)
        # If the ticket is already in the queue, the client just goes on waiting, and no log entry
        # is needed. The exception is a pending Leave for this lock, which may remove the ticket.
        if self._leads and wait_s and store.queues.has(key, command.ticket) and key not in self._leaving:
            self._wait(request)
        else:
            self._submit(command, timeout_s, partial(self._applied, request), attribution)
        return request.done

    @property
    def _leads(self) -> bool:
        return self._driver.raft.role is Role.LEADER and self._driver.rejection() is None

    def _applied(self, request: _Acquisition, outcome: Outcome | NodeError) -> None:
        was_early = request.early_since_s is not None
        request.early_since_s = None
        has_no_client = was_early and request.done.called
        if has_no_client and isinstance(outcome, Acquired) and outcome.revision == outcome.create_revision:
            # No client knows that it holds this lock, so release it after GRACE_S. If the client
            # sends another Acquire with this ticket meanwhile, the lock's revision changes, and the
            # Delete's precondition fails.
            undo = Delete(request.command.key, Precondition(revisions=(outcome.revision,)))
            self._pending_releases[undo] = self._reactor.seconds() + GRACE_S
        is_queued = isinstance(outcome, NotAcquired) and outcome.is_queued
        if is_queued and not request.done.called and self._reactor.seconds() < request.until_s:
            self._wait(request)
        else:
            self._end(request, outcome)

    def _wait(self, request: _Acquisition) -> None:
        left_s = max(0.0, request.until_s - self._reactor.seconds())
        request.timer = self._reactor.callLater(left_s, self._give_up, request)
        self._serve(request.command.key)

    def _give_up(self, request: _Acquisition) -> None:
        self._end(request, self._driver.store.not_acquired(request.command.key, request.command.ticket))

    def _serve(self, key: str) -> None:
        store = self._driver.store
        lock = self._locks.get(key)
        if lock is not None and store.is_free(key):
            for request in list(lock.requests.get(store.queues.first(key) or "", ())):
                self._resume(request)

    def proposed(self, command: Command) -> None:
        """If a newly proposed command releases a lock, propose the first waiter's Acquire early.

        That waiter must have a request on this node.
        """
        write = command.command if type(command) is IdempotentRequest else command
        if not self._locks or not isinstance(write, Delete | Leave) or write.key not in self._locks:
            return
        store = self._driver.store
        if self._leads and _releases(write, store.get(write.key)):
            for request in list(self._locks[write.key].requests.get(store.queues.first(write.key) or "", ())):
                if request.timer is not None:
                    request.early_since_s = self._reactor.seconds()
                    self._resume(request)

    def _resume(self, request: _Acquisition) -> None:
        if request.timer is not None:
            self._stop_timer(request)
            request.proposed_s = self._reactor.seconds()
            command = replace(request.command, mode="resume")
            self._submit(command, request.timeout_s, partial(self._applied, request), request.attribution)

    @staticmethod
    def _stop_timer(request: _Acquisition) -> None:
        if request.timer is not None and request.timer.active():
            request.timer.cancel()
        request.timer = None

    def _end(self, request: _Acquisition, result: Outcome | NodeError) -> None:
        if not request.done.called:
            self._forget(request)
            fire(request.done, result)

    def _forget(self, request: _Acquisition) -> None:
        self._stop_timer(request)
        key = request.command.key
        ticket = request.command.ticket
        lock = self._locks[key]
        lock.requests[ticket].remove(request)
        if not lock.requests[ticket]:
            del lock.requests[ticket]
        if not lock.requests:
            self._locks.pop(key).watch.stop()

    def _requests(self) -> list[_Acquisition]:
        return [each for lock in self._locks.values() for of_ticket in lock.requests.values() for each in of_ticket]

    def _waiting(self) -> list[_Acquisition]:
        return [request for request in self._requests() if request.timer is not None]

    def fail_all(self, error: NodeError) -> None:
        """A request whose Acquire is being proposed is left alone.

        It ends when that proposal gets its outcome.
        """
        for request in self._waiting():
            self._end(request, error)

    def leave(self, command: Leave, timeout_s: float, attribution: Attribution) -> Deferred[Outcome]:
        left: Deferred[Outcome] = Deferred()

        def applied(outcome: Outcome | NodeError) -> None:
            self._serve(command.key)
            fire(left, outcome)

        self._submit(command, timeout_s, applied, attribution)
        return left

    def tick(self) -> None:
        """Remove the tickets that have had no request for too long.

        If this node no longer leads, fail the requests instead, so that their clients go to the new
        leader.
        """
        store = self._driver.store
        now = self._reactor.seconds()
        if not (self._locks or store.queues or self._absent_since_s or self._pending_releases):
            return
        if not self._leads:
            self._absent_since_s = {}
            self._pending_releases = {}
            self.fail_all(self._driver.rejection() or NotLeader(self._driver.leader()))
            for request in self._requests():
                if self._is_stranded(request, now):
                    self._end(request, ProposalUnresolved())
        elif now >= self._reviewed_s + REVIEW_S:
            self._reviewed_s = now
            for undo in [undo for undo, due_s in self._pending_releases.items() if due_s <= now]:
                del self._pending_releases[undo]
                # If this fails, the lock expires.
                self._submit(undo, DEFAULT_TIMEOUT_S, lambda _outcome: None, UNATTRIBUTED)
            for request in self._waiting():
                if not store.queues.has(request.command.key, request.command.ticket):
                    # The ticket has left the queue, a restore has dropped it, or another request
                    # with this ticket has taken the lock. Propose the Acquire again: its outcome
                    # tells the client what has happened.
                    self._resume(request)
            since_s = self._absent_since_s
            self._absent_since_s = {}
            for key in list(store.queues.locks):
                self._serve(key)
                self._remove_absent(key, since_s, now)

    def _is_stranded(self, request: _Acquisition, now: float) -> bool:
        """Return whether a node that does not lead stops waiting for the outcome of an Acquire."""
        if request.early_since_s is not None:
            return now >= request.early_since_s + STRANDED_S
        # A younger Acquire may not be in the log. It then soon fails with the better error
        # NotLeader.
        return self._driver.contact.is_lost and now > request.proposed_s + NO_LEADER_TIMEOUT_S

    def _remove_absent(self, key: str, since_s: dict[Waiter, float], now: float) -> None:
        store = self._driver.store
        lock = self._locks.get(key)
        absent_s = {}
        for ticket in store.queues.tickets(key):
            if lock is None or ticket not in lock.requests:
                waiter = Waiter(key, ticket)
                absent_s[ticket] = now - self._absent_since_s.setdefault(waiter, since_s.get(waiter, now))
        gone = [ticket for ticket, seconds in absent_s.items() if seconds >= ABSENCE_S]
        if absent_s and store.is_free(key):
            gone += takewhile(lambda ticket: absent_s.get(ticket, 0.0) >= GRACE_S, store.queues.tickets(key))
        if gone and key not in self._leaving:
            self._leaving.add(key)
            command = Leave(key, tuple(islice(dict.fromkeys(gone), MAX_OPERATIONS)))
            self._submit(command, DEFAULT_TIMEOUT_S, partial(self._removed, key), UNATTRIBUTED)

    def _removed(self, key: str, _outcome: Outcome | NodeError) -> None:
        self._leaving.discard(key)
        self._serve(key)


def _releases(command: Delete | Leave, lock: Record | None) -> bool:
    """Return whether a command will most likely delete that lock.

    A wrong guess only costs an extra log entry or an extra round trip.
    """
    if lock is None:
        return False
    if isinstance(command, Leave):
        return command.releases and extras_of(lock).ticket in command.tickets
    return command.precondition == ALWAYS and command.fence in (None, Fence(command.key, lock.create_revision))
