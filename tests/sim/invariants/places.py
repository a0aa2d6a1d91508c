"""Finds the log index at which each operation took effect: that of a write's entry, or the newest one applied before a read."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from minicloud.kv.commands import Acquire
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.clients import Call
    from tests.sim.process import Process


class Places:
    """Records the place of an operation when the node responds. ``log_order`` checks it later."""

    def acknowledging(self, process: Process, call: Call, outcome: Any) -> None:
        if isinstance(call.command, Acquire):
            return  # The leader may propose it again, or not at all. An Acquired names its entry.
        log, last_index = process.raft.log, process.node.store.applied_index
        entries = log.between(log.first_index, last_index) if log.first_index <= last_index else ()
        found = [entry.index for entry in entries if entry.data is call.command]
        if not found:
            raise Violation("acknowledged writes are applied", f"{process.name}: {outcome} of {call.command}")
        call.place = found[-1]

    def reading(self, process: Process, call: Call, record: Any) -> None:
        call.place = process.node.store.applied_index
