"""The queues of clients that wait for locks: first come, first served.

A lock is a key with a ttl. When the lock is free, only the first waiter can acquire it. The store
does not hand the lock over: the waiter must send an Acquire to take it. So a waiter that has died
never gets the lock, and :mod:`minicloud.node.lock_waiters` removes that waiter from the queue.
Waiting itself costs no log entries. A waiter is identified by its *ticket*, an id that the client
chooses.

A client can also take a lock with a plain conditional Put, which ignores the queue. Mutual
exclusion still holds between such clients and the clients that queue.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Collection, Iterable
from itertools import chain

from msgspec import Struct

from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.outcomes import TooMany
from minicloud.kv.records import RecordExtras

# Limit on the waiters of all locks together. Each waiter has a connection, and the leader checks
# all waiters a few times a second.
MAX_WAITERS = 10_000


class Waiter(Struct, frozen=True, gc=False, tag="waiter", omit_defaults=True, forbid_unknown_fields=True):
    key: str
    ticket: str
    owner: int = 0  # as in Acquire


class LockQueues:
    def __init__(self) -> None:
        # The waiters of each lock, by ticket. Each queue is an OrderedDict, because a plain dict
        # would have to skip the slots of all removed waiters to find the first one.
        self._by_key: dict[str, OrderedDict[str, Waiter]] = {}
        self._count = 0
        self.counts: Counter[int] = Counter()  # The number of waiters of each owner that has any.
        # The keys of all locks that are currently held, so that they can be listed quickly.
        self.held: OrderedRecords[bool] = OrderedRecords()

    def __len__(self) -> int:
        return self._count

    @property
    def locks(self) -> Iterable[str]:
        return self._by_key.keys()

    def tickets(self, key: str) -> Iterable[str]:
        return self._by_key.get(key, OrderedDict()).keys()

    def waiters(self, key: str) -> Collection[Waiter]:
        """Return the waiters for a key, in order. Unlike :meth:`tickets`, this includes owners."""
        return self._by_key.get(key, OrderedDict()).values()

    def note_holder(self, key: str, extras: RecordExtras) -> None:
        """Keep ``held`` up to date with the new extras of a key."""
        if extras.ticket or extras.is_acquired:
            self.held.put(key, True)
        elif self.held.get(key):
            self.held.remove(key)

    def first(self, key: str) -> str | None:
        return next(iter(self.tickets(key)), None)

    def has(self, key: str, ticket: str) -> bool:
        return ticket in self._by_key.get(key, ())

    def add(self, waiter: Waiter) -> TooMany | None:
        """Add a waiter at the end of its queue, unless it is there already."""
        if not self.has(waiter.key, waiter.ticket):
            if self._count >= MAX_WAITERS:
                return TooMany("waiters", MAX_WAITERS)
            self._by_key.setdefault(waiter.key, OrderedDict())[waiter.ticket] = waiter
            self._count += 1
            self.counts[waiter.owner] += 1
        return None

    def remove(self, key: str, ticket: str) -> None:
        if self.has(key, ticket):
            owner = self._by_key[key].pop(ticket).owner
            self.counts[owner] -= 1
            if not self.counts[owner]:
                del self.counts[owner]
            self._count -= 1
            if not self._by_key[key]:
                del self._by_key[key]

    def freeze(self) -> list[Waiter]:
        """Return all waiters. The waiters of each key are in the order of its queue."""
        return list(chain.from_iterable(map(OrderedDict.values, self._by_key.values())))
