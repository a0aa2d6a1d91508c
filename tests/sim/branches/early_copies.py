"""Starts a node from a copy of its folder that was made while it was the only member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import frozen

from minicloud.clustering.joining import JoinStage
from tests.sim.disk import Disk
from tests.sim.fault_kinds.targets import Undo, not_injected
from tests.sim.forks import WRITE_S, write_to
from tests.sim.majority.cores import committed_configuration, is_excused
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.process import Machine, Process
    from tests.sim.run import Run
    from tests.sim.world import World

IS_SUSPENDED = "an early copy is suspended"

DECIDED_S = 20.0
"""Time for the others to connect and to elect a leader, and for their claims to become a proof."""

EXCUSED_S = 3.0
"""For how long a copy that need not be suspended runs after the faults. It must harm no real node."""

LOOK_S = 0.25


@frozen
class EarlyCopy:
    """A copy that runs in the place of the real folder, as after a mistake in ``data_dir``."""

    machine: Machine
    real_disk: Disk
    instance_id: str
    removed: frozenset[str]
    """The instance ids of the nodes that had been removed when the copy was made."""


def early_copy(run: Run, fault: Fault) -> Undo:
    """Copy the folder of the only member. Later, start that node from the copy."""
    world = run.world
    founder = world.leader
    if founder is None or len(founder.raft.configuration.members) > 1:
        return not_injected
    if founder.raft.configuration_index > founder.raft.commit_index:
        return not_injected
    machine = founder.machine
    disk = Disk.of_branch(founder.disk.files)
    entries = world.invariants.state_machine_safety.applied.values()
    listed = {each.instance_id for entry in entries if entry.configuration for each in entry.configuration.members}
    copy = EarlyCopy(machine, machine.disk, founder.instance_id, frozenset(listed - {founder.instance_id}))

    def start() -> None:
        if run.have_faults_ended:
            return
        if world.has_open_changes or any(map(_may_ask_to_join, world.machines.values())):
            world.clock.call_in(LOOK_S, start)  # The manual exempts a copy that gets new members.
            return
        world.kill(machine.node_id)
        world.note("gets an early copy", machine.node_id)
        run.early_copy = copy
        machine.disk = disk
        if fault.amount < 0.5:
            machine.joins_through = tuple(sorted(world.machines.keys() - {machine.node_id}))
        world.start(machine.node_id)
        world.clock.call_in(WRITE_S, write)

    def write() -> None:
        if machine.disk is disk and machine.process is not None:
            write_to(machine.process)

    return start


def _may_ask_to_join(machine: Machine) -> bool:
    process = machine.process
    if process is None:
        return True
    return not process.clone_detector.has_been_member and process.lifecycle._joining._stage is not JoinStage.MEMBER


def end_early_copy(run: Run) -> None:
    """After the faults: check that the copy stops, and put the real folder back. Raises Violation."""
    copy = run.early_copy
    if copy is None:
        return
    world = run.world
    node_id = copy.machine.node_id
    _check_suspension(world, copy, world.process(node_id))
    world.kill(node_id)
    copy.real_disk.heal()
    copy.machine.disk = copy.real_disk
    run.early_copy = None
    world.start(node_id)


def _check_suspension(world: World, copy: EarlyCopy, process: Process) -> None:
    began_s = world.clock.rightNow
    while not process.node.status().suspended_for:
        passed_s = world.clock.rightNow - began_s
        if passed_s > EXCUSED_S and (excuse := _excuse(world, copy)):
            world.reached.add(f"an early copy, but {excuse}")
            return
        if passed_s > DECIDED_S:
            raise Violation(IS_SUSPENDED, f"{process.name} is not, although the others could meet it for {DECIDED_S} s")
        world.run(LOOK_S)
    acknowledged = write_to(process)
    world.run(WRITE_S)
    if acknowledged:
        raise Violation(IS_SUSPENDED, f"{process.name} says so, but acknowledges a write")
    world.reached.add("a suspended early copy")


def _excuse(world: World, copy: EarlyCopy) -> str:
    """Return the exception in the manual that lets the copy go on; empty if there is none."""
    configuration = committed_configuration(world)
    if not configuration.names_instance(copy.machine.node_id, copy.instance_id):
        return "its original was replaced"
    if is_excused(world, [each.node_id for each in world.up if not each.is_foreign]):
        return "no other quorum"
    if {each.instance_id for each in configuration.members} <= copy.removed | {copy.instance_id}:
        return "it had removed the others"
    return ""
