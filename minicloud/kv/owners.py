"""The owners of leases and of waiters for locks, as people name them.

An owner is a number, see ``Token.owner_id``; 0 is the administrator. It goes by the name of its token. Once that is revoked, another token
may get the name, so the number follows it: ``shop:17``.
"""

from __future__ import annotations

from minicloud.kv.store import Store

UNKNOWN_NAME = "token"
"""For a revoked token whose leases do not record its name. Leases from before format 6 do not."""


class Owners:
    """The owners in a store as it is now."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._names = {token.owner_id: token.name for token in store.tokens}
        """By owner. A token that replaces another has the same owner and is newer, so its name wins."""

    def name_of(self, owner: int) -> str | None:
        """Return the name of an owner; None for the administrator."""
        if not owner:
            return None
        return self._names.get(owner) or f"{self._store.leases.names.get(owner, UNKNOWN_NAME)}:{owner}"

    def of_leases(self, name: str) -> set[int]:
        """Return the owners that a name means. If no token has it, it means all revoked ones that had it."""
        if (token := self._store.tokens.get(name)) is not None:
            return {token.owner_id}
        names = {owner: self.name_of(owner) or "" for owner in self._store.leases.counts if owner}
        return {owner for owner, shown in names.items() if name in (shown, shown.partition(":")[0])}
