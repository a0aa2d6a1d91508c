"""Chooses the targets of faults."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias

from tests.sim.process import Machine, Process

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.run import Run

LEADER_SHARE = 0.4
"""Share of the faults that hit the leader."""

Undo: TypeAlias = Callable[[], object] | None


def not_injected() -> None:
    """Returned by a fault that found no target or was not allowed. It has changed nothing and is not counted."""


def target_of(run: Run, fault: Fault) -> Process | None:
    """Return the running process that the fault hits. Spare those with a lasting fault."""
    spared = run.world.failed_minority
    up = [process for process in run.world.up if not process.is_foreign and process.node_id not in spared]
    leader = run.world.leader
    if not up:
        return None
    if leader in up and fault.pick < LEADER_SHARE:
        return leader
    return up[int(fault.pick * 1000) % len(up)]


def machines_for(run: Run, fault: Fault) -> list[Machine]:
    """Return all machines. The first one is the target of the fault."""
    process = target_of(run, fault)
    machines = [machine for _, machine in sorted(run.world.machines.items())]
    if process is None:
        return machines
    return [process.machine, *(machine for machine in machines if machine is not process.machine)]
