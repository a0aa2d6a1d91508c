"""What really happened in the simulated cluster, according to the model of its log.

The model applies an entry when the first node does. So whatever a program can have seen is in the model, and a program can compare its
result at once. Positions are indexes of the log; programs see revisions.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from attrs import frozen

from minicloud.kv.commands import IdempotentRequest, Stamped, Write
from minicloud.kv.records import Change, Record
from tests.sim.history_model import is_kept

if TYPE_CHECKING:
    from tests.sim.world import World

State = Mapping[str, Record]


@frozen
class Applied:
    """One entry of the log, and its effect."""

    index: int
    revision: int
    before: State
    after: State
    changes: dict[str, bytes | None]
    """The new value of each key that it has changed; None for a key that is gone."""


def values_of(state: State, prefix: str) -> dict[str, bytes]:
    """Return the values of the keys with a prefix."""
    return {key: record.value for key, record in state.items() if key.startswith(prefix)}


def permanent_values_of(state: State, prefix: str) -> dict[str, bytes]:
    """Return the values of the keys with a prefix that neither expire nor are held."""
    return {key: record.value for key, record in state.items() if key.startswith(prefix) and is_kept(record)}


class Log:
    """The states and writes of the model, with which programs compare their results."""

    def __init__(self, world: World) -> None:
        self.model = world.invariants.expected_store.model
        self._applied_at_s = world.invariants.expected_store.applied_at_s
        self._entries = world.invariants.state_machine_safety.applied
        self._by_note: defaultdict[str, list[int]] = defaultdict(list)
        self._note = ""
        self._noted_index = 0

    @property
    def newest(self) -> int:
        """The index of the newest entry that any node has applied."""
        return self.model.applied_index

    @property
    def state(self) -> State:
        """All keys after the newest entry."""
        return self.model.states[-1]

    def index_of(self, revision: int) -> int | None:
        """Return the index of the entry with that revision, or None if there is none."""
        index = self.model.index_of(revision)
        return index if index <= self.newest and self.model.revisions[index] == revision else None

    def newest_at(self, time_s: float) -> int:
        """Return what ``newest`` was at a time of the world's clock."""
        return max(0, bisect_right(self._applied_at_s, time_s) - 1)

    def states_since(self, index: int) -> list[State]:
        """Return the state after that entry, and all later ones."""
        return self.model.states[index:]

    def applied(self, index: int) -> Applied:
        """Return an entry with its effect."""
        model = self.model
        changes = {change.key: change.record and change.record.value for change in model.changes[index]}
        return Applied(index, model.revisions[index], model.states[index - 1], model.states[index], changes)

    def changes_after(self, index: int) -> Iterator[Change]:
        """Yield the changes of all later entries, in order."""
        for changes in self.model.changes[index + 1 :]:
            yield from changes

    def has_restore_after(self, index: int) -> bool:
        """Return whether a later entry has replaced all keys."""
        return any(revision > self.model.revisions[index] for revision in self.model.restores)

    def was_lock_reserved(self, name: str, index: int) -> bool:
        """Return whether a lock had a delay or a waiter after that entry, or after a later one."""
        others = self.model.others[index:]
        return any(name in delays or name in dict(waiters) for _leases, delays, waiters, _tokens in others)

    def writes_with(self, note: str) -> list[int]:
        """Return the indexes of the writes that were sent with a note. Those of retries are among them, but change nothing."""
        while self._noted_index < self.newest:
            self._noted_index += 1
            command = self._entries[self._noted_index].data
            if isinstance(command, Stamped):  # It also counts for the entries that follow.
                self._note = command.note
                command = command.command
            if isinstance(command, IdempotentRequest):
                command = command.command
            if isinstance(command, Write):
                self._by_note[self._note].append(self._noted_index)
        return self._by_note[note]

    def author_of(self, index: int) -> str:
        """Return the author of a write that has a note of its own, and so a stamp."""
        return self._entries[index].data.by

    def effects_of(self, note: str) -> list[Applied]:
        """Return the entries in which the writes with a note have changed keys."""
        return [self.applied(index) for index in self.writes_with(note) if self.model.changes[index]]
