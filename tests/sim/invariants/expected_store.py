"""Each store matches the model after each entry, and no key expires early."""

from __future__ import annotations

from typing import TYPE_CHECKING

from minicloud.kv.commands import Expire
from minicloud.kv.ranges import KeyRange
from minicloud.raft.entries import Entry
from minicloud.raft.role import Role
from tests.sim.model import Model
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.invariants.state_machine_safety import StateMachineSafety
    from tests.sim.process import Process
    from tests.sim.world import World

FASTEST_CLOCK = 1.03
"""The highest clock rate, see World.add_machine."""


class ExpectedStore:
    """Applies to the model all entries that a node has applied, and compares each node with it."""

    def __init__(self, world: World, state_machine: StateMachineSafety) -> None:
        self.model = Model()
        self._world = world
        self._entries = state_machine.applied
        self._began: dict[int, tuple[float, float]] = {}
        """When the TTL of a key began, by ttl_revision. Also how far the clocks had leaped by then. Both in seconds."""
        self._elected: dict[int, tuple[float, float]] = {}
        """The same for the election of each leader, by term. A new leader gives every key its full TTL again."""

    def after(self, process: Process) -> None:
        model, store = self.model, process.node.store
        if process.raft.role is Role.LEADER:
            self._elected.setdefault(process.raft.current_term, self._now)
        while (entry := self._entries.get(model.applied_index + 1)) is not None:
            if isinstance(entry.data, Expire):
                self._check_time(process, entry, entry.data)
            model.apply(entry.data)
            self._began[model.revisions[-1]] = self._now
        if store.applied_index == process.seen.get("compared", 0):
            return
        process.seen["compared"] = store.applied_index
        if store.revision != (revision := model.revisions[store.applied_index]):
            raise Violation("stores match the model", f"{process.name} is at revision {store.revision}, not {revision}")
        found, expected = dict(store.items(KeyRange())), model.states[store.applied_index]
        if found != expected:
            what = self._entries[store.applied_index].data
            keys = [key for key in sorted({*found, *expected}) if found.get(key) != expected.get(key)]
            wrong = "; ".join(f"{key}: {found.get(key)}, not {expected.get(key)}" for key in keys)
            raise Violation("stores match the model", f"{process.name}, after {what}: {wrong}")

    @property
    def _now(self) -> tuple[float, float]:
        return self._world.clock.rightNow, self._world.leaped_s

    def _check_time(self, process: Process, entry: Entry, command: Expire) -> None:
        """Compare the age of each key with its TTL. The leader measures the age with its own clock, which may leap."""
        now_s = max(process.busy_until, self._world.clock.rightNow)
        for key, ttl_revision in command.keys:
            record = self.model.states[-1].get(key)
            if record is None or record.ttl_revision != ttl_revision:
                continue
            began_s, leaped_s = max(self._began[ttl_revision], self._elected[entry.term])
            passed_s = (now_s - began_s) * FASTEST_CLOCK + self._world.leaped_s - leaped_s
            if passed_s < record.ttl_ms / 1000:
                detail = f"{key} of {record.ttl_ms} ms, written at {ttl_revision}, {passed_s:.3f} s later"
                raise Violation("no key expires early", f"{process.name} expires {detail}")
