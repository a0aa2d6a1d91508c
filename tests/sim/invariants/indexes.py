"""Finds the log index at which each operation took effect: that of a write's entry, or the newest one applied before a read."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from minicloud.kv.commands import Acquire, Leave, Stamped
from minicloud.kv.history.versions import Attribution
from tests.sim.violation import Violation
from tests.support.stores import command_of

if TYPE_CHECKING:
    from tests.sim.clients import Call
    from tests.sim.process import Process


class Indexes:
    """Records the index of an operation when the node responds. ``log_order`` checks it later."""

    def acknowledging(self, process: Process, call: Call, outcome: Any) -> None:
        if isinstance(call.command, Acquire):
            return  # The leader may propose it again, or not at all. An Acquired names its entry.
        log = process.raft.log
        last_index = process.node.store.applied_index
        entries = log.between(log.first_index, last_index) if log.first_index <= last_index else ()
        found = [entry.index for entry in entries if command_of(entry) is call.command]
        if not found:
            raise Violation("acknowledged writes are applied", f"{process.name}: {outcome} of {call.command}")
        call.index = found[-1]
        stamped = next(
            (
                entry.data
                for entry in reversed(entries)
                if entry.index <= call.index and isinstance(entry.data, Stamped)
            ),
            None,
        )
        if (
            stamped is not None
            and not isinstance(call.command, Leave)
            and Attribution(stamped.by, stamped.note) != call.attribution
        ):
            raise Violation("the history is true", f"{process.name}: {call} is logged under {stamped}")

    def reading(self, process: Process, call: Call, record: Any) -> None:
        call.index = process.node.store.applied_index
