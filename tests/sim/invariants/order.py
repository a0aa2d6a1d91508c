"""The indexes of a node are in order: base ≤ applied ≤ committed ≤ last. A leader knows that it leads."""

from __future__ import annotations

from typing import TYPE_CHECKING

from minicloud.raft.role import Role
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.process import Process


class Order:
    """Checks a process after each of its steps."""

    def after(self, process: Process) -> None:
        raft = process.raft
        log = process.raft.log
        if not log.base_index <= raft.last_applied <= raft.commit_index <= log.last_index:
            raise Violation(
                "order of indexes",
                f"{process.name}: {log.base_index}, {raft.last_applied}, {raft.commit_index}, {log.last_index}",
            )
        if log.stable_index > log.last_index:
            raise Violation("order of indexes", f"{process.name}: the stable index is higher than the last index")
        if (raft.leader_id == raft.node_id) != (raft.role is Role.LEADER):
            raise Violation("a leader knows that it leads", f"{process.name}: {raft.role} and {raft.leader_id}")
