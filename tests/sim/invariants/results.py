"""Results are correct: an acknowledged write was applied at its revision, and a read returns a written value."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from minicloud.kv.commands import Put
from minicloud.kv.outcomes import DeleteDone, PreconditionNotMet, PutDone
from tests.sim.clients import written_by
from tests.sim.invariants.state_machine_safety import StateMachineSafety
from tests.sim.violation import Violation
from tests.support.stores import command_of

if TYPE_CHECKING:
    from tests.sim.clients import Call
    from tests.sim.process import Process
    from tests.sim.world import World


class Results:
    """Compares results with the applied entries."""

    def __init__(self, world: World, state_machine: StateMachineSafety) -> None:
        self._world = world
        self._state_machine = state_machine

    def acknowledging(self, process: Process, call: Call, outcome: Any) -> None:
        if isinstance(outcome, PreconditionNotMet):
            return
        if not isinstance(outcome, PutDone | DeleteDone):
            raise Violation(
                "acknowledged writes are applied", f"{process.name}: {outcome} is not the outcome of a write"
            )
        if process.node.store.applied_index < outcome.revision or process.raft.commit_index < outcome.revision:
            self._world.violated(
                "acknowledged writes are committed", f"{process.name}: {outcome} before its entry is committed"
            )
        entry = self._state_machine.applied.get(outcome.revision)
        # The result is sent in the step that applies the entry, so the entry may only be known if another node has applied it before.
        if entry is not None and command_of(entry) != call.command:
            self._world.violated(
                "acknowledged writes are applied", f"{process.name}: {outcome}, but the entry has {command_of(entry)!r}"
            )

    def reading(self, process: Process, call: Call, record: Any) -> None:
        store = process.node.store
        if call.min_revision > store.applied_index:
            self._world.violated("reads wait for their revision", f"{process.name}: {call.min_revision}")
        if record is None:
            return
        if record.revision > process.raft.commit_index:
            self._world.violated("reads return committed values", f"{process.name}: {call.key} at {record.revision}")
        writer = self._world.clients.calls[written_by(record.value) - 1]
        entry = self._state_machine.applied.get(record.revision)
        command = writer.command
        is_so = isinstance(command, Put) and command.key == call.key and command.value == record.value
        if not is_so or (entry is not None and command_of(entry) != command):
            raise Violation("reads return written values", f"{process.name}: {call.key} has {record}")
