"""Puts all data folders back from copies of different ages. The newest copies start last.

Clients and invariants know only one history. So the writes that the disaster erases happen in a
test cluster, and only the minority's folders come from there.
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from minicloud.kv.commands import Put
from tests.sim.branches.drills import STEP_S, CopiedCluster
from tests.sim.disk import Disk
from tests.sim.fault_kinds.targets import Undo, not_injected
from tests.sim.violation import Violation
from tests.support.stores import state_of

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.process import Machine, Process
    from tests.sim.run import Run
    from tests.sim.world import World

REPLICAS_AGREE = "replicas agree"

ERASED_KEY = "only in the newest copies"

LOOK_S = 0.02

CLOCK_ERRORS_S = (-3600.0, 365 * 86_400.0)

AGREED_S = 30.0
"""Time after the faults until each copy has the others' data."""


def stop_in_order(world: World, node_id: str) -> None:
    """End a process as SIGTERM does, so that its folder records what it has applied."""
    process = world.machines[node_id].process
    if process is not None and not process.is_held:
        process.run("terminate", lambda: (process.runner.stop(), process.storage.close()))
    world.kill(node_id)


def put_back(run: Run, fault: Fault) -> Undo:
    """Stop all nodes. Start a majority from these folders, and later the others from newer copies."""
    return _put_back(run, fault, clock_error_s=0.0)


def put_back_with_wrong_clocks(run: Run, fault: Fault) -> Undo:
    """Like ``put_back``, but the newer copies have higher terms, so only a working leader stops them.

    Either the clocks were ahead in the erased history, or they are behind afterwards.
    """
    return _put_back(run, fault, Random(fault.pick).choice(CLOCK_ERRORS_S))


def _put_back(run: Run, fault: Fault, clock_error_s: float) -> Undo:
    world = run.world
    names = sorted(world.machines)
    if len(names) < 3 or len(world.up) < len(names) or world.leader is None:
        return not_injected
    random = Random(fault.amount)
    stop = stop_in_order if random.random() < 0.8 else type(world).kill
    ahead_s, behind_s = max(clock_error_s, 0.0), max(-clock_error_s, 0.0)
    _move_clocks(world, ahead_s)
    erased = CopiedCluster(world)
    for name in names:
        stop(world, name)
    _write_and_elect(erased, random)
    late = [world.machines[name] for name in random.sample(names, (len(names) - 1) // 2)]
    for machine in late:
        stop(erased, machine.node_id)
        machine.disk = Disk.of_branch(erased.machines[machine.node_id].disk.files)
        machine.is_away = True
        if clock_error_s and machine is not late[-1]:
            _write_and_elect(erased, random)  # The next copy has a still higher term.
    _move_clocks(world, erased.clock.rightNow - ahead_s - behind_s)
    run.start_all()
    last_index = max(each.raft.log.last_index for each in world.up)

    def start_late() -> None:
        # Before the majority has committed an entry, the newest copy may rightly win.
        if max(world.invariants.state_machine_safety.applied) <= last_index:
            world.clock.call_in(LOOK_S, start_late)
            return
        for machine in late:
            machine.is_away = False
            copy = world.start(machine.node_id)
            if world.leader is not None and copy.raft.current_term > world.leader.raft.current_term:
                world.reached.add("a newer copy with a higher term")
            _keep_comparing(world, machine, copy.instance_id)

    return start_late


def _move_clocks(world: World, seconds: float) -> None:
    for machine in world.machines.values():
        machine.wall_offset_s += seconds


def _write_and_elect(erased: CopiedCluster, random: Random) -> None:
    for _ in range(random.randint(1, 3)):
        erased.until(lambda: erased.leader, STEP_S, "the erased history has a leader")
        erased.restart(erased.leader.node_id)
        erased.until(lambda: erased.leader, STEP_S, "the erased history has another leader")
        for _ in range(random.choice((1, 3, 30))):
            erased.clients.write(Put(ERASED_KEY, b"1"), erased.leader.node_id)
        erased.run(1.0)


def _keep_comparing(world: World, machine: Machine, instance_id: str) -> None:
    """Read from a copy until it has the others' data. From then on, the usual invariants compare it."""
    process = machine.process
    if process is not None and (process.instance_id != instance_id or _agrees(world, process)):
        world.reached.add("a newer copy is rebuilt" if process.instance_id != instance_id else "a newer copy gives way")
        machine.disk.is_of_branch = False
        return
    if process is not None:
        process.run("read", process.node.begin_read, 1.0, lambda error: error or _check_read(world, process))
    world.clock.call_in(LOOK_S, _keep_comparing, world, machine, instance_id)


def _agrees(world: World, process: Process) -> bool:
    """Return whether the store equals the others' at its index, and no erased entry is left in the log."""
    real = world.invariants.state_machine_safety
    store, log = process.node.store, process.raft.log
    last = real.applied.get(log.last_index)
    has_real_log = log.stable_index == log.last_index and last is not None and last.term == log.last_term
    return has_real_log and real.states.get(store.applied_index) == state_of(store)


def _check_read(world: World, process: Process) -> None:
    if process.node.store.get(ERASED_KEY) is not None:
        world.violated(REPLICAS_AGREE, f"{process.name} answers a linearizable read with a key that the others lack")


def end_put_back(run: Run) -> None:
    """After the faults: wait until all replicas agree. Raises Violation."""
    world = run.world
    if not (world.counts["put_back"] or world.counts["put_back_with_wrong_clocks"]):
        return
    until_s = world.clock.rightNow + AGREED_S
    while differing := [name for name, machine in world.machines.items() if machine.disk.is_of_branch]:
        if world.clock.rightNow > until_s:
            raise Violation(REPLICAS_AGREE, f"after {AGREED_S} s, {differing} still differ from the others")
        world.run(LOOK_S)
