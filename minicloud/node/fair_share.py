"""Keeps one application from taking the last places for leases, and in the queues of locks.

In the last tenth of the places, a token gets another one only while it holds fewer than are free. So the token that has filled the rest
gets none, the others go on, and none of them can take all. The administrator is not limited. The leader decides before it proposes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial

from minicloud.kv import leases, queues
from minicloud.kv.commands import Acquire, Command, GrantLease, IdempotentRequest
from minicloud.kv.outcomes import Outcome
from minicloud.kv.owners import Owners
from minicloud.kv.sizes import store_bytes
from minicloud.kv.store import Store
from minicloud.node.errors import NodeError, ShareTaken
from minicloud.node.proposals import OnOutcome
from minicloud.node.quota import has_its_share, reserve_bytes
from minicloud.status import CROWDED_SHARE, PlacesDocument


class FairShare:
    """Counts the places that each owner has asked for, until its commands are applied."""

    def __init__(self, store: Callable[[], Store], limit_bytes: Callable[[], int]) -> None:
        self._store = store
        self._limit_bytes = limit_bytes
        self._asked: dict[type, Counter[int]] = {GrantLease: Counter(), Acquire: Counter()}

    def admit(self, command: Command, on_outcome: OnOutcome) -> OnOutcome | ShareTaken:
        """Return the callback with which to propose a command, or why it must not be proposed."""
        store = self._store()
        if isinstance(command, IdempotentRequest):
            if store.outcomes.get(command.id) is not None:
                return on_outcome  # a retry takes no place
            command = command.command
        if not isinstance(command, GrantLease | Acquire) or not command.owner:
            return on_outcome
        asked = self._asked[type(command)]
        own, all_asked = asked[command.owner], asked.total()
        if isinstance(command, GrantLease):
            if self._has_its_leases(store, command, own, all_asked):
                return ShareTaken(store.leases.counts[command.owner] + own, "leases")
        elif command.mode != "queue" or store.queues.has(command.key, command.ticket):
            return on_outcome
        elif own or not store.has_turn(command.key, command.ticket):
            held = store.queues.counts[command.owner] + own
            if has_its_share(held, len(store.queues) + all_asked, queues.MAX_WAITERS):
                return ShareTaken(held, "places in the queues of locks")
        asked[command.owner] += 1
        return partial(_applied, asked, command.owner, on_outcome)

    def _has_its_leases(self, store: Store, command: GrantLease, own: int, all_asked: int) -> bool:
        """In a small store, the room ends before the places do."""
        if has_its_share(store.leases.counts[command.owner] + own, len(store.leases) + all_asked, leases.MAX_LEASES):
            return True
        limit, size = self._limit_bytes(), leases.lease_bytes(command)
        held, used = store.leases.sizes[command.owner] + own * size, store_bytes(store) + all_asked * size
        return bool(limit) and has_its_share(held, used, limit, reserve_bytes(limit))


def _applied(asked: Counter[int], owner: int, on_outcome: OnOutcome, outcome: Outcome | NodeError) -> None:
    asked[owner] -= 1
    if not asked[owner]:
        del asked[owner]
    on_outcome(outcome)


def places_of(store: Store, limit_bytes: int) -> dict[str, PlacesDocument]:
    """Return ``RaftStatusDocument.places``. ``limit_bytes`` is the store's limit; 0 for none."""
    most_leases = leases.MAX_LEASES
    if limit_bytes and store.leases:
        most_leases = min(most_leases, max(1, limit_bytes * len(store.leases) // store.leases.size_bytes))
    return {
        "leases": _places(store, len(store.leases), most_leases, store.leases.counts),
        "lock_waiters": _places(store, len(store.queues), queues.MAX_WAITERS, store.queues.counts),
    }


def _places(store: Store, used: int, limit: int, counts: Counter[int]) -> PlacesDocument:
    if used < CROWDED_SHARE * limit:
        return PlacesDocument(used, limit)
    ((owner, count),) = counts.most_common(1)
    return PlacesDocument(used, limit, Owners(store).name_of(owner), count)
