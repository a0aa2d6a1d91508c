"""Term and commit index of a process never decrease, nor does the match_index of a follower, except while the leader probes it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from minicloud.raft.progress import Mode
from minicloud.raft.role import Role
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.process import Process


class Monotonic:
    """Compares a process with its earlier state, and its term with those of earlier processes on the same disk."""

    def __init__(self) -> None:
        self._terms: dict[str, int] = {}
        """The newest term that each instance has saved."""

    def after(self, process: Process) -> None:
        raft = process.raft
        commit_index, match = process.seen.get("monotonic", (0, {}))
        if raft.commit_index < commit_index:
            raise Violation(
                "monotonic commit index", f"{process.name}: decreases from {commit_index} to {raft.commit_index}"
            )
        if raft.current_term < self._terms.get(process.instance_id, 0):
            raise Violation("monotonic term", f"{process.name}: decreases to {raft.current_term}")
        self._terms[process.instance_id] = max(process.storage._hard_state.current_term, 0)
        new_match: dict[tuple[int, str, str], int] = {}
        if raft.role is Role.LEADER:
            for node_id, progress in raft.progress.items():
                key = (raft.current_term, node_id, process.node._parts.membership._instances.get(node_id, ""))
                new_match[key] = progress.match_index
                if progress.match_index < match.get(key, 0) and progress.mode is not Mode.PROBE:
                    raise Violation("monotonic match index", f"{process.name}: {key} decreases")
        process.seen["monotonic"] = (raft.commit_index, new_match)
