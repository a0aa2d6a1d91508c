"""Crashes while a snapshot is taken or installed."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import TypeAlias

import pytest
from attrs import Factory, define

from minicloud.node.snapshots.snapshot_payloads import load_newest
from minicloud.raft.entries import SnapshotMeta
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.fs.atomic_files import TEMPORARY_SUFFIX
from minicloud.storage.snapshots import snapshot_path
from minicloud.storage.storage import Storage
from tests.sim.process import Process
from tests.sim.stage import (
    SMALL,
    Traffic,
    check,
    elect,
    fall_behind,
    leader_of,
    settle,
    some_follower,
    world_of,
    write_large_values,
)
from tests.sim.world import World
from tests.support.memory_files import MemoryFiles
from tests.support.storage import KeepAll, KeepNothing, oldest_index
from tests.support.stores import state_of

QUIET_ROUNDS = 3
"""The test ends after this many rounds without a crash. Rounds differ a little in their number of operations."""


Operation: TypeAlias = tuple[str, str]
"""A file operation and its folder."""


@define
class CrashPoint:
    """A crash instead of one file operation. Operations are counted from the next one in ``snapshots/``."""

    snapshot: SnapshotMeta | None
    """The newest snapshot before the crash."""
    operations: list[Operation] = Factory(list)
    """The counted operations. The last one was not carried out."""
    has_come: bool = False
    left: list[MemoryFiles] = Factory(list)
    """Possible contents of the disk after the crash."""


def arm(world: World, node_id: str, after: int | None, at: Operation | None, is_power_loss: bool) -> CrashPoint:
    """Let a process crash after that many operations, or instead of the first one of a kind."""
    process = world.process(node_id)
    disk, files = process.disk, process.disk.files
    point = CrashPoint(process.raft.snapshot)

    def before_step(operation: str, path: str) -> None:
        if point.operations or path.startswith("snapshots/"):
            point.operations.append((operation, path.partition("/")[0]))
        if point.operations and (len(point.operations) - 1 == after or point.operations[-1] == at):
            disk.crash_after(0)
        disk._before_step(operation, path)

    def crash() -> None:
        point.has_come = True
        if is_power_loss:
            point.left = [files.crash(chance) for chance in (KeepNothing(), KeepAll(), Random(len(point.operations)))]
            world.cut_power(node_id)
        else:
            world.kill(node_id)
        point.left.append(disk.files.clone())

    files.before_step = before_step
    disk.on_crash = crash
    return point


def check_left(world: World, node_id: str, point: CrashPoint, promised: int) -> None:
    """Check that a crash has left the old state or the new one: an intact snapshot, and a log without gaps."""
    for files in point.left:
        storage = Storage.open(files, node_id=node_id, new_instance_id=world.new_id, keys=NO_KEYS)
        found = storage.recovered
        covered = found.snapshot.index if found.snapshot is not None else 0
        if found.snapshot != point.snapshot:
            assert covered > (point.snapshot.index if point.snapshot is not None else 0)
            assert world.invariants.commit_safety.terms[covered] == found.snapshot.term
            assert state_of(load_newest(storage)) == world.invariants.state_machine_safety.states[covered]
        indexes = [entry.index for entry in found.entries]
        first = indexes[0] if indexes else covered + 1
        assert first <= covered + 1, "no gap between snapshot and log"
        assert indexes == list(range(first, first + len(indexes))), "no gap in the log"
        assert max(covered, first + len(indexes) - 1) >= promised, "acknowledged entries are there"


def check_tidy(process: Process) -> None:
    """Check that a start has removed unfinished and outdated files of the previous process."""
    newest = [snapshot_path(process.raft.snapshot)] if process.raft.snapshot is not None else []
    files = process.disk.files
    assert [f"snapshots/{name}" for name in files.list("snapshots")] == newest
    assert not [name for name in files.list("log") if name.endswith(TEMPORARY_SUFFIX)]


def promised_by(world: World, process: Process) -> int:
    """Return the last index that other nodes count as synced on a node, which may be down."""
    leader = world.leader
    if leader is None or process.node_id not in leader.raft.progress:
        return process.raft.commit_index
    return leader.raft.progress[process.node_id].match_index


def crash_at_every_step(
    world: World,
    choose: Callable[[World], str],
    act: Callable[[World, str], None],
    is_power_loss: bool,
    wanted: set[Operation],
) -> None:
    """Call ``act`` again and again. In each round, a crash comes one operation later, until there is no crash.

    Rounds differ a little in their operations. So another round follows for each wanted operation without a crash.
    """
    crashed_at, quiet, step = set[Operation](), 0, 0
    while quiet < QUIET_ROUNDS:
        point = crash_once(world, choose, act, step, None, is_power_loss)
        step += 1
        quiet = 0 if point.has_come else quiet + 1
        crashed_at.update(point.operations[-1:] if point.has_come else ())
    for operation in sorted(wanted - crashed_at):
        assert crash_once(world, choose, act, None, operation, is_power_loss).has_come, operation


def crash_once(
    world: World,
    choose: Callable[[World], str],
    act: Callable[[World, str], None],
    after: int | None,
    at: Operation | None,
    is_power_loss: bool,
) -> CrashPoint:
    """Call ``act`` with a crash, check the disk, and start the node again."""
    elect(world)
    node_id = choose(world)
    process = world.process(node_id)
    point = arm(world, node_id, after, at, is_power_loss)
    act(world, node_id)
    if point.has_come:
        check_left(world, node_id, point, promised_by(world, process))
        restarted = world.start(node_id)
        assert restarted is not None, world.machines[node_id].refusal
        check_tidy(restarted)
        settle(world)
    else:
        process.disk.files.before_step = process.disk._before_step
    return point


def write_until_done(world: World, node_id: str) -> None:
    """Write until the node has a new snapshot and has compacted its log, or has crashed."""
    process = world.process(node_id)
    storage, snapshot, first_index = process.storage, process.raft.snapshot, oldest_index(process.storage)

    def is_done() -> bool:
        return (
            process.raft.snapshot != snapshot
            and oldest_index(storage) > first_index
            and not storage._old_segments._paths
        )

    while process.is_up and not is_done():
        world.clients.put("k", leader_of(world).node_id)
        world.run(0.02)


def be_left_behind(world: World, node_id: str) -> None:
    """Let the node fall behind and install the leader's snapshot, until it has compacted its log or has crashed."""
    fall_behind(world, Traffic(world), node_id)
    write_until_done(world, node_id)


TAKING = {
    ("create", "snapshots"),
    ("write", "snapshots"),
    ("sync", "snapshots"),
    ("rename", "snapshots"),
    ("sync_dir", "snapshots"),
    ("remove", "snapshots"),
    ("remove", "log"),
    ("sync_dir", "log"),
}
INSTALLING = TAKING | {
    ("create", "log"),
    ("write", "log"),
    ("sync", "log"),
    ("rename", "log"),
}


@pytest.mark.parametrize("is_power_loss", [False, True])
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_node_recovers_from_a_crash_at_every_step_of_taking_a_snapshot(role, is_power_loss):
    """A node writes, syncs and renames a snapshot, and removes old files. Whenever it crashes, it starts with the old state or the
    new one."""
    world = world_of(seed=2, **SMALL)
    choose = some_follower if role == "follower" else lambda world: leader_of(world).node_id
    crash_at_every_step(world, choose, write_until_done, is_power_loss, TAKING)
    check(world)


@pytest.mark.parametrize("is_power_loss", [False, True])
def test_a_follower_recovers_from_a_crash_at_every_step_of_installing_a_snapshot(is_power_loss):
    """A follower installs a snapshot of several chunks, which replaces its log and its store. Whenever it crashes, it starts with its
    old log or with the snapshot, and catches up."""
    world = world_of(seed=4, **SMALL)
    elect(world)
    write_large_values(world)
    crash_at_every_step(world, some_follower, be_left_behind, is_power_loss, INSTALLING)
    check(world)
