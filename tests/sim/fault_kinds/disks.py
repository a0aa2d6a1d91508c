"""Faults of disks and data folders."""

from __future__ import annotations

from typing import TYPE_CHECKING

from minicloud.kv.commands import Put
from minicloud.raft.configuration import Configuration, Member
from minicloud.raft.entries import Entry, EntryKind, HardState
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.storage import Storage
from tests.sim.disk import Disk
from tests.sim.fault_kinds.targets import Undo, machines_for, not_injected, target_of
from tests.sim.process import Machine

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.run import Run

OTHER_CLUSTER_ID = "d" * 32

MOST_FREE_SHARE = 0.2
"""``tight_disks`` leaves at most this share of a disk free. That is about three reserves."""


def slow_disk(run: Run, fault: Fault) -> Undo:
    """Slow down syncs by up to 0.3 s."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    disk = process.disk
    disk.sync_s = fault.amount**2 * 0.3
    return lambda: setattr(disk, "sync_s", 0.0)


def sync_error(run: Run, fault: Fault) -> Undo:
    """Let one of the next syncs fail with EIO. The process must end."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    process.disk.files.fail_sync(int(fault.amount * 8))
    return lambda: run.start(process.node_id)


def disk_full(run: Run, fault: Fault) -> Undo:
    """Leave little space on a disk."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    disk = process.disk
    disk.files.capacity = disk.files.used_bytes + int(fault.amount * 3000)
    return lambda: setattr(disk.files, "capacity", None)


def tight_disks(run: Run, fault: Fault) -> Undo:
    """Let another program fill one disk, or several, up to about their reserve. The nodes must know the size of their disks."""
    machines = machines_for(run, fault)
    count = 1 if fault.amount < 0.5 else 1 + int(fault.pick * 1000) % len(machines)
    free_bytes = int(run.world.settings.disk_bytes * MOST_FREE_SHARE * (fault.amount * 2 % 1))
    disks = [machine.disk for machine in machines[:count]]
    for disk in disks:
        disk.files.capacity = disk.files.used_bytes + free_bytes

    def make_room() -> None:
        for disk in disks:
            disk.files.capacity = None

    return make_room


def flipped_bit(run: Run, fault: Fault) -> Undo:
    """Change a synced byte while the process is down. The node must notice it and join again."""
    process = target_of(run, fault)
    if process is None or not run.may_lose_data(process):
        return not_injected
    machine = process.machine
    world = run.world
    log = process.storage._log
    proven = log._segments[-1].path, log._proven
    world.kill(process.node_id)
    path, size = _damageable(machine, proven, fault)
    machine.disk.files.flip(path, int(fault.amount * 997) % size)
    world.note("flips a bit", process.node_id, path)
    run.lose_data(process.node_id)
    world.start(process.node_id)
    if "has format" in machine.refusal:  # it takes the changed digit for a newer version, which an operator must solve
        machine.disk.wiped()
        world.start(process.node_id)
    return None


def _damageable(machine: Machine, proven: tuple[str, int], fault: Fault) -> tuple[str, int]:
    files = machine.disk.files
    newest, proven_bytes = proven
    found = [("hard_state", files.size("hard_state")), ("identity.json", files.size("identity.json"))]
    found += [(f"log/{name}", files.size(f"log/{name}")) for name in files.list("log") if f"log/{name}" < newest]
    found += [(newest, proven_bytes)] * (files.exists(newest) and proven_bytes > 0)
    found += [(f"snapshots/{name}", files.size(f"snapshots/{name}")) for name in files.list("snapshots")]
    found = [(path, size) for path, size in found if size]
    return found[int(fault.pick * 10_000) % len(found)]


def lost_tail(run: Run, fault: Fault) -> Undo:
    """Stop a node cleanly, then remove its newest segment or zero the end of it. The node must notice it and join again."""
    process = target_of(run, fault)
    if process is None or process.disk.files.capacity is not None or not run.may_lose_data(process):
        return not_injected  # on a full disk, a node cannot record how far its log reaches
    world = run.world
    log = process.storage._log
    path = log._segments[-1].path
    size = log.durable_bytes
    process.disk.heal()
    process.runner.stop()
    process.storage.close()
    world.kill(process.node_id)
    files = process.machine.disk.files
    if fault.amount < 0.5:
        files.remove(path)
    else:
        content = files.content(path)
        files.put(path, content[: size - 1 - int(fault.pick * 50)].ljust(len(content), b"\0"))
    world.note("loses the end of", process.node_id, path)
    run.lose_data(process.node_id)
    if world.start(process.node_id) is not None:
        world.violated("a node notices that its newest data is gone", process.node_id)
    return None


def wiped_disk(run: Run, fault: Fault) -> Undo:
    """Start a node with an empty folder, now or later. It must not vote, and joins as a new instance."""
    process = target_of(run, fault)
    if process is None or not run.may_lose_data(process):
        return not_injected
    run.world.kill(process.node_id)
    process.machine.disk.wiped()
    run.lose_data(process.node_id)
    if fault.amount < 0.5:
        run.world.start(process.node_id)
    return lambda: run.start(process.node_id)


def wiped_founder(run: Run, fault: Fault) -> Undo:
    """Kill all nodes, and start one with ``bootstrap: true`` and an empty folder first. It founds another cluster and must leave it."""
    process = target_of(run, fault)
    if process is None or not process.machine.has_bootstrap or not run.may_lose_data(process):
        return not_injected
    for each in run.world.up:
        run.world.kill(each.node_id)
    process.machine.disk.wiped()
    run.lose_data(process.node_id)
    run.world.start(process.node_id)
    return run.start_all


def exchanged_disks(run: Run, fault: Fault) -> Undo:
    """Start two nodes with each other's folders. Both must refuse."""
    one, other = machines_for(run, fault)[:2] if len(run.world.machines) > 1 else (None, None)
    if one is None or other is None or run.lost_data & {one.node_id, other.node_id}:
        return not_injected
    for machine in (one, other):
        run.world.kill(machine.node_id)
    one.disk.exchanged(other.disk)
    for machine in (one, other):
        before = machine.disk.files.fingerprint()
        if run.world.start(machine.node_id) is not None:
            run.world.violated("a node rejects the folder of another node", machine.node_id)
        if machine.disk.files.clone().fingerprint() != before and machine.disk.files.fingerprint() != before:
            run.world.violated("a rejected start changes nothing", machine.node_id)
    one.disk.exchanged(other.disk)
    for machine in (one, other):
        run.world.start(machine.node_id)
    return None


def other_cluster(run: Run, fault: Fault) -> Undo:
    """Run a node with the folder of another cluster in a later term. The members must ignore it."""
    process = target_of(run, fault)
    world = run.world
    if process is None or run.lost_data or not all(machine.cluster_id for machine in world.machines.values()):
        return not_injected  # a node without a cluster would rightly join the other one
    applied = world.invariants.state_machine_safety.applied.values()
    if run.has_other_cluster and not any(entry.kind is EntryKind.COMMAND for entry in applied):
        return not_injected  # two such folders can form a quorum, which a cluster that never stored a key rightly joins
    machine = process.machine
    world.kill(machine.node_id)
    own = machine.disk
    machine.disk = foreign_disk(machine)
    world.start(machine.node_id)

    def back() -> None:
        world.kill(machine.node_id)
        machine.disk = own
        run.start(machine.node_id)

    return back


def foreign_disk(machine: Machine) -> Disk:
    """Return the disk of that node as a member of another cluster."""
    disk = Disk()
    storage = Storage.open(disk.files, node_id=machine.node_id, new_instance_id=lambda: "e" * 32, keys=NO_KEYS)
    member = Member(machine.node_id, machine.raft_addr, machine.http_addr, instance_id="e" * 32)
    # It connects to our members. But it has other HTTP addresses for them, so they do not find their own in its member list.
    others = [Member(f"n{number}", f"n{number}:9011", f"n{number}:9002") for number in range(1, 4)]
    members = (member, *(other for other in others if other.node_id != machine.node_id))
    first = Entry(40, 1, kind=EntryKind.CONFIGURATION, configuration=Configuration(members))
    storage.append([first, Entry(40, 2, Put("k", b"0"))])  # so that the node does not discard its data
    storage.sync()
    storage.save_hard_state(HardState(60, ""))
    storage.set_cluster(OTHER_CLUSTER_ID)
    storage.close()
    return disk
