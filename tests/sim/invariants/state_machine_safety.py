"""All nodes apply the same entry at an index, and have the same state after it (paper, figure 3)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import astuple

from minicloud.raft.entries import Entry
from tests.sim.violation import Violation
from tests.support.stores import state_of

if TYPE_CHECKING:
    from tests.sim.process import Process


class StateMachineSafety:
    """Remembers the entry and the state of the store at each index."""

    def __init__(self) -> None:
        self.applied: dict[int, Entry] = {}
        """By index."""
        self.states: dict[int, object] = {}
        """By index, see ``state_of``."""

    def after(self, process: Process) -> None:
        store = process.node.store
        log = process.raft.log
        before: int = process.seen.get("applied", 0)
        if store.applied_index == before:
            return
        if store.applied_index < before:
            raise Violation("state machine safety", f"{process.name} goes from {before} to {store.applied_index}")
        process.seen["applied"] = store.applied_index
        first = max(before, log.base_index) + 1
        last = min(store.applied_index, log.last_index)
        for entry in log.between(first, last) if first <= last else ():
            known = self.applied.setdefault(entry.index, entry)
            if known is not entry and astuple(known) != astuple(entry):
                raise Violation("state machine safety", f"{process.name} applies a different entry {entry.index}")
        state = state_of(store)
        if self.states.setdefault(store.applied_index, state) != state:
            raise Violation("state machine safety", f"{process.name} has a different state at {store.applied_index}")
