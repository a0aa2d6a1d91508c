"""Lets a lock or a lease learn that a node has refused a write because it is lost.

The write need not have been given the object itself. It may have had only the text of a fence or
the id of a lease, and it may have come from another client in the same process.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Protocol
from weakref import WeakKeyDictionary


class Holder(Protocol):
    """A lock or a lease that is held."""

    def notice_refusal(self, servers: Collection[str], claim: str, reason: str) -> None: ...


class LockRegistry:
    """The locks and leases that are held. Threads need no mutex: each operation is atomic."""

    def __init__(self) -> None:
        self._holders: WeakKeyDictionary[Holder, bool] = WeakKeyDictionary()

    def add(self, holder: Holder) -> None:
        self._holders[holder] = True

    def remove(self, holder: Holder) -> bool:
        """Stop reporting to ``holder``. If several threads call this, only one gets True."""
        return self._holders.pop(holder, False)

    def report_refusal(self, servers: Collection[str], claim: str, reason: str) -> None:
        """Tell all holders that the cluster with these ``servers`` has refused a write.

        ``claim`` is what the write relied on: a fence such as ``deploy:35``, or the id of a lease.
        """
        for reference in self._holders.keyrefs():
            if (holder := reference()) is not None:
                holder.notice_refusal(servers, claim, reason)
