"""Mistakes that can lead to a second cluster. ``tests.sim.forks`` checks what becomes of it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from minicloud.raft.role import Role
from tests.sim.fault_kinds.targets import Undo, not_injected, target_of
from tests.sim.forks import recover_on, write_to

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.run import Run
    from tests.sim.world import World

FOUNDING_S = 1.0
"""Time in which a few empty nodes usually become a cluster."""

WRITING_SHARE = 0.7
"""Share of the second clusters to which a client writes."""


def wiped_minority(run: Run, fault: Fault) -> Undo:
    """Kill all nodes, and start the largest minority first, with empty folders. The others return one by one."""
    process = target_of(run, fault)
    world = run.world
    if process is None or not run.may_lose_data(process):
        return not_injected
    voters = world.configuration.voters
    founders = sorted(name for name in voters if world.machines[name].has_bootstrap)
    first = int(fault.pick * 1000) % max(1, len(founders))
    count = min((len(voters) - 1) // 2, len(founders) - 1)  # one node of their join_url must remain
    if count < 1:
        return not_injected
    wiped = (founders[first:] + founders[:first])[:count]
    for each in world.up:
        world.kill(each.node_id)
    for name in wiped:
        world.machines[name].disk.wiped()
        run.lose_data(name)
        world.start(name)
    if fault.amount < WRITING_SHARE:
        world.clock.call_in(FOUNDING_S, _write_to_other_clusters, world)
    for position, name in enumerate(sorted(set(world.machines) - set(wiped))):
        world.clock.call_in(FOUNDING_S + position * fault.for_s, run.start, name)
    return None


def _write_to_other_clusters(world: World) -> None:
    for process in world.up:
        if process.is_foreign and process.raft.role is Role.LEADER:
            write_to(process)


def wiped_without_join_url(run: Run, fault: Fault) -> Undo:
    """Start a member with an empty folder, ``bootstrap: true`` and no join_url. It must join the cluster that dials it."""
    process = target_of(run, fault)
    world = run.world
    if process is None or not process.machine.has_bootstrap or not run.may_lose_data(process):
        return not_injected
    machine = process.machine
    if machine.bootstrap_expect or world.configuration.get(machine.node_id) is None:
        return not_injected
    world.kill(machine.node_id)
    machine.disk.wiped()
    run.lose_data(machine.node_id)
    joins_through = machine.joins_through
    machine.joins_through = ()
    world.start(machine.node_id)
    machine.joins_through = joins_through  # used from its next start on
    return None


def recovered_by_mistake(run: Run, fault: Fault) -> Undo:
    """Kill all nodes, and recover one although the others return. Later, the recovered node goes down."""
    process = target_of(run, fault)
    world = run.world
    if process is None or not run.may_lose_data(process) or world.configuration.get(process.node_id) is None:
        return not_injected
    for each in world.up:
        world.kill(each.node_id)
    process.disk.heal()
    recover_on(world, process.machine)
    run.lose_data(process.node_id)
    run.start_all()

    def go_quiet() -> None:
        if process.machine.process is not None and process.machine.process.is_foreign and not run.have_faults_ended:
            world.kill(process.node_id)

    world.clock.call_in(fault.for_s, go_quiet)
    return None
