"""Conditions that the log cannot express, and that the leader checks just before it appends.

For example, a merge of a host and a port logs only the host if the port already has its value. The
port must still have that value when the entry is applied.

The leader checks such a *precondition* when it has applied its whole log, and appends the command
in the same turn. By Raft's log matching, an entry can commit only behind the entries that it was
appended to. So every member applies the command to the keys that the check has seen, even if
another leader commits the entry.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from attrs import define, field, frozen

from minicloud.node.errors import CheckFailed

MAX_ROUND_KEYS = 20_000  # A round begins no further check once it has handled this many keys, which takes about 20 ms.


@frozen
class LeaderPrecondition:
    """The condition of one command. Unlike ``kv.commands.Precondition``, it is not logged."""

    # Returns None if the condition holds in the store. It may be called more than once.
    run: Callable[[], CheckFailed | None]
    read_keys: Collection[str]
    written_keys: Collection[str]
    # Whether the condition depends on keys that cannot be listed, such as any new key in a folder,
    # or the command may change such keys.
    covers_all_keys: bool = False


@define
class CheckRound:
    """Decides which checks can run in one turn, so that their commands share a commit."""

    # The keys that the round's commands may change. The store does not show these changes yet.
    _written_keys: set[str] = field(factory=set)
    _key_count: int = 0

    def admit(self, check: LeaderPrecondition) -> bool:
        """Count a check's keys, and return whether it can run now. The first check always can."""
        if self._key_count >= MAX_ROUND_KEYS:
            return False
        if check.covers_all_keys:
            is_first = not self._key_count
            self._key_count = MAX_ROUND_KEYS  # No other check shares its round.
            return is_first
        self._key_count += len(check.read_keys) + len(check.written_keys)
        return not self._written_keys or self._written_keys.isdisjoint(check.read_keys)

    def record_pass(self, check: LeaderPrecondition) -> None:
        self._written_keys.update(check.written_keys)
