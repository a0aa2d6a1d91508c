"""Bugs that show only if requests arrive late, or in a certain order."""

from __future__ import annotations

import functools

from minicloud.client.locks import LockState
from minicloud.web.middleware import idempotency
from minicloud.web.middleware.released_tickets import ReleasedTickets
from minicloud.web.routes import transactions
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher

bug = functools.partial(patchers.bug, needs_programs=True)


@bug("A client reports that a lock is taken, and does not withdraw its unanswered attempt.", needs_kind="refused_lock")
def refused_ticket_is_not_withdrawn(patcher: Patcher) -> None:
    async def send_nothing(lock, refusal):
        """Leave the ticket valid."""

    patcher.set(LockState, "_make_final", send_nothing)


@bug("A leader does not remember the ticket of a holder that releases its lock.", needs_kind="released_lock")
def released_ticket_is_forgotten(patcher: Patcher) -> None:
    patcher.set(ReleasedTickets, "add_holder", lambda tickets, *holder: None)


@bug("All tokens share their Idempotency-Keys.", needs_kind="share_a_key")
def tokens_share_their_keys(patcher: Patcher) -> None:
    request_id = idempotency._request_id
    patcher.set(idempotency, "_request_id", lambda *parts: request_id(*parts).rpartition("\t")[2])


@bug("The Idempotency-Key of an empty transaction is not remembered.", needs_kind="use_up_a_key")
def empty_transaction_drops_its_key(patcher: Patcher) -> None:
    original = transactions._carry_out

    def carry_out(site, request, command):
        if not (command.then or command.otherwise):
            request.headers.pop(b"idempotency-key", None)
        return original(site, request, command)

    patcher.set(transactions, "_carry_out", carry_out)


@bug("A waiter goes to the back of the queue whenever it has to repeat its request.", needs_kind="queue_for_lock")
def waiter_queues_anew(patcher: Patcher) -> None:
    original = LockState._queue

    async def queue(lock, until):
        was_queued = lock._is_queued
        is_held = await original(lock, until)
        if was_queued and not is_held:
            await lock._withdraw(lock._ticket, lock._session)
            await lock._replace_ticket(until)
        return is_held

    patcher.set(LockState, "_queue", queue)
