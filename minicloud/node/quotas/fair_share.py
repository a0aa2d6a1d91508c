"""Keeps one application from using up a resource that all applications share.

The resources are leases, places in the queues of locks, and remembered outcomes. Each has a fixed
*capacity*. Applications are told apart by their access tokens.

Once 90 % of a capacity is used, a token gets more only while it holds less than what is still free.
So a token that has filled the 90 % gets nothing more. Other tokens can continue, but none of them
can take all that is left. Administrators are not limited. The leader checks this rule before it
proposes a command.

An example, with a capacity of 1,000 leases. One token leaks leases, and is stopped at 900. A second
token can still take 50, because it then holds as many as remain free. A third token can take 25.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial

from minicloud.common.status import CROWDED_SHARE, PlacesDocument
from minicloud.kv import leases, lock_queues
from minicloud.kv.commands import Acquire, Command, GrantLease, IdempotentRequest
from minicloud.kv.outcomes import Outcome
from minicloud.kv.owners import Owners
from minicloud.kv.sizes import store_bytes
from minicloud.kv.store import Store
from minicloud.node.errors import NodeError, OnOutcome, ShareTaken
from minicloud.node.quotas.store_limit import StoreLimits

OPEN_SHARE = 0.9  # Share of a capacity that any token may fill.


def has_its_share(held: int, used: int, limit: int, reserve: int = 0) -> bool:
    """Return whether a token that already holds ``held`` must be refused more.

    ``used`` is what all tokens hold together. ``reserve`` is additional capacity beyond ``limit``.
    """
    free = limit + reserve - used
    return used >= OPEN_SHARE * limit and held >= max(1, free)


def is_administrator(store: Store, owner: int) -> bool:
    """This looks at every token, so ask only before a refusal."""
    return any(token.admin and token.owner_id == owner for token in store.tokens)


class FairShare:
    """Enforces the fair shares. Leases and waiters count as soon as they are proposed."""

    def __init__(self, store: Callable[[], Store], limits: StoreLimits) -> None:
        self._store = store
        self._limits = limits
        self._asked_leases: Counter[int] = Counter()
        self._asked_waiters: Counter[int] = Counter()

    def admit(self, command: Command, on_outcome: OnOutcome) -> OnOutcome | ShareTaken:
        """Return ShareTaken if the command must not be proposed.

        Otherwise, return the callback to propose it with, in place of ``on_outcome``.
        """
        store = self._store()
        if isinstance(command, IdempotentRequest):
            if store.outcomes.get(command.id) is not None:
                return on_outcome  # a retry uses no additional capacity
            command = command.command
        if isinstance(command, GrantLease) and command.owner:
            asked, refusal = self._asked_leases, self._lease_refusal(store, command)
        elif isinstance(command, Acquire) and command.owner and _may_join_queue(store, command):
            asked, refusal = self._asked_waiters, self._waiter_refusal(store, command)
        else:
            return on_outcome
        if refusal is not None and not is_administrator(store, command.owner):
            return refusal
        return _counted(asked, command.owner, on_outcome)

    def _lease_refusal(self, store: Store, command: GrantLease) -> ShareTaken | None:
        asked_by_owner = self._asked_leases[command.owner]
        asked_by_all = self._asked_leases.total()
        held = store.leases.counts[command.owner] + asked_by_owner
        if has_its_share(held, len(store.leases) + asked_by_all, leases.MAX_LEASES):
            return ShareTaken(held, "leases")
        # A small store runs out of bytes before MAX_LEASES is reached.
        limit = self._limits.smallest()
        lease_bytes = leases.lease_bytes(command)
        held_bytes = store.leases.sizes[command.owner] + asked_by_owner * lease_bytes
        used_bytes = store_bytes(store) + asked_by_all * lease_bytes
        if limit.size_bytes and has_its_share(held_bytes, used_bytes, limit.size_bytes, limit.reserve_bytes):
            return ShareTaken(held, "leases")
        return None

    def _waiter_refusal(self, store: Store, command: Acquire) -> ShareTaken | None:
        asked_by_owner = self._asked_waiters[command.owner]
        if not asked_by_owner and store.has_turn(command.key, command.ticket):
            return None  # it gets the lock without waiting
        held = store.queues.counts[command.owner] + asked_by_owner
        if has_its_share(held, len(store.queues) + self._asked_waiters.total(), lock_queues.MAX_WAITERS):
            return ShareTaken(held, "places in the queues of locks")
        return None


def _may_join_queue(store: Store, command: Acquire) -> bool:
    return command.mode == "queue" and not store.queues.has(command.key, command.ticket)


def _counted(asked: Counter[int], owner: int, on_outcome: OnOutcome) -> OnOutcome:
    """Count a pending command of that owner.

    Return a callback that removes the command from the count, and then calls ``on_outcome``.
    """
    asked[owner] += 1
    return partial(_applied, asked, owner, on_outcome)


def _applied(asked: Counter[int], owner: int, on_outcome: OnOutcome, outcome: Outcome | NodeError) -> None:
    asked[owner] -= 1
    if not asked[owner]:
        del asked[owner]
    on_outcome(outcome)


def capacities_of(store: Store, limit_bytes: int) -> dict[str, PlacesDocument]:
    """Return ``RaftStatusDocument.places``. ``limit_bytes`` is the store's limit; 0 for none."""
    most_leases = leases.MAX_LEASES
    if limit_bytes and store.leases:
        fitting_leases = limit_bytes * len(store.leases) // store.leases.size_bytes
        most_leases = min(most_leases, max(1, fitting_leases))
    return {
        "leases": _capacity(store, len(store.leases), most_leases, store.leases.counts),
        "lock_waiters": _capacity(store, len(store.queues), lock_queues.MAX_WAITERS, store.queues.counts),
    }


def _capacity(store: Store, used: int, limit: int, counts: Counter[int]) -> PlacesDocument:
    if used < CROWDED_SHARE * limit:
        return PlacesDocument(used, limit)
    owner, count = counts.most_common(1)[0]
    return PlacesDocument(used, limit, Owners(store).name_of(owner), count)
