"""Synced bytes change on the disk."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.messages import InstallSnapshot, InstallSnapshotReply, Message
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.snapshots import snapshot_path
from tests.sim.process import Process
from tests.sim.scenarios.damage import SEVERAL_SEGMENTS, counted_bytes, fill
from tests.sim.stage import (
    ELECTION_S,
    SMALL,
    Traffic,
    check,
    elect,
    fall_behind,
    leader_of,
    others,
    some_follower,
    world_of,
    write,
)
from tests.sim.world import World
from tests.support.memory_files import MemoryFiles


def test_a_node_with_a_changed_synced_byte_refuses_to_start():
    """While a node is down, one synced byte changes. The node refuses to start, and the others continue. When the byte is correct
    again, the node starts."""
    world = world_of(**SEVERAL_SEGMENTS)
    elect(world)
    node_id = some_follower(world)
    fill(world, node_id)
    counted = counted_bytes(world.process(node_id))
    world.kill(node_id)
    machine = world.machines[node_id]
    before = {path: machine.disk.files.content(path) for path in counted}
    for path, size in counted.items():
        assert size > 0, path
        for offset in range(0, size, 2):
            mask = 0xFF if offset % 4 else 1 << offset // 4 % 8
            machine.disk.files.flip(path, offset, mask)
            assert world.start(node_id) is None, (path, offset)
            assert "damaged" in machine.refusal or "has format" in machine.refusal
            machine.disk.files.flip(path, offset, mask)
    assert {path: machine.disk.files.content(path) for path in counted} == before, (
        "the refused starts have changed nothing"
    )
    write(world)
    assert world.start(node_id) is not None
    check(world)


def flip_snapshot(process: Process) -> None:
    """Change a byte of a running node's snapshot."""
    path = snapshot_path(process.raft.snapshot)
    process.disk.files.flip(path, process.disk.files.size(path) // 2)


def spoil_chunks(process: Process) -> None:
    """Let a node send all snapshots with a wrong byte."""
    send = process.send

    def spoiled(to: str, message: Message) -> bool:
        if isinstance(message, InstallSnapshot):
            message = evolve(message, data=bytes([message.data[0] ^ 1]) + message.data[1:])
        return send(to, message)

    process.send = spoiled


def test_a_follower_does_not_install_a_damaged_snapshot():
    """A follower gets a damaged snapshot. It does not install it, and keeps its data until a new leader sends an intact one."""
    world = world_of(**SMALL)
    traffic, leader = Traffic(world), elect(world)
    late = world.process(some_follower(world))
    spoil_chunks(leader)
    fall_behind(world, traffic, late.node_id)
    world.until(lambda: traffic.messages(InstallSnapshotReply), ELECTION_S, "the snapshot was sent")
    had = late.raft.log.last_index
    world.run(3.0)
    assert len(traffic.messages(InstallSnapshotReply)) > 1, "the leader tried again"
    assert late.raft.snapshot is None
    assert late.raft.log.last_index == late.node.store.applied_index == had
    world.kill(leader.node_id)
    elect(world)
    assert late.raft.snapshot is not None
    world.start(leader.node_id)
    check(world)


def test_a_leader_sends_its_next_snapshot_after_a_rejected_one():
    """The leader sends one damaged snapshot. Then it takes another one, and the follower gets that."""
    world = world_of(**SMALL)
    traffic, leader = Traffic(world), elect(world)
    late = world.process(some_follower(world))
    spoil_chunks(leader)
    fall_behind(world, traffic, late.node_id)
    world.until(lambda: traffic.messages(InstallSnapshotReply), ELECTION_S, "the snapshot was sent")
    del leader.send
    refused = leader.raft.snapshot
    for _ in range(10):
        write(world)
    world.until(lambda: late.raft.snapshot is not None, 60.0, "the follower has a snapshot")
    assert late.raft.snapshot.index > refused.index
    check(world)


def check_new_snapshot(world: World, late: Process) -> None:
    """Check that a follower gets a snapshot soon, and that the leader could start again from its own one."""
    leader = leader_of(world)
    world.until(lambda: late.raft.snapshot is not None, ELECTION_S, "the follower has a snapshot")
    check(world)
    world.kill(leader.node_id)
    assert world.start(leader.node_id) is not None
    check(world)


@pytest.mark.parametrize("writes", [0, 1])
def test_a_leader_replaces_its_damaged_snapshot(writes):
    """A byte of the leader's snapshot changes while the leader runs. The leader notices it when it reads the snapshot to send it. It
    sends no damaged data, but takes a new snapshot, even without new writes, and sends that. It could also start again from the new
    one."""
    world = world_of(**SMALL)
    traffic, leader = Traffic(world), elect(world)
    late = world.process(some_follower(world))
    fall_behind(world, traffic, late.node_id)
    assert leader.raft.log.last_index == leader.raft.snapshot.index
    flip_snapshot(leader)
    for _ in range(writes):
        write(world)
    check_new_snapshot(world, late)
    assert all(reply.message.next_offset for reply in traffic.messages(InstallSnapshotReply)), "none was rejected"


def test_a_leader_replaces_its_damaged_snapshot_even_if_it_cannot_commit():
    """The third voter is down, so no write can succeed before the follower has its snapshot."""
    world = world_of(**SMALL)
    traffic, leader = Traffic(world), elect(world)
    late = world.process(some_follower(world))
    fall_behind(world, traffic, late.node_id)
    world.kill(others(world, leader.node_id, late.node_id)[0])
    flip_snapshot(leader)
    check_new_snapshot(world, late)


def test_a_leader_replaces_a_snapshot_that_was_damaged_after_a_lost_chunk():
    """The leader reads the first chunk from an intact file, but the chunk is lost. Then the file changes, and the leader reads it again."""
    world = world_of(**SMALL)
    traffic, leader = Traffic(world), elect(world)
    late = world.process(some_follower(world))
    lost = traffic.hold(InstallSnapshot)
    fall_behind(world, traffic, late.node_id)
    world.until(lambda: lost.held, ELECTION_S, "the first chunk is sent")
    flip_snapshot(leader)
    lost.end()
    check_new_snapshot(world, late)


def test_a_leader_replaces_a_snapshot_that_was_damaged_while_the_follower_had_no_space():
    """The follower has no space and rejects the first chunk. Then the leader's file changes, and the follower has space again."""
    world = world_of(**SMALL)
    traffic, leader = Traffic(world), elect(world)
    late = world.process(some_follower(world))
    fall_behind(world, traffic, late.node_id)
    late.disk.files.capacity = late.disk.files.used_bytes + 20
    world.until(lambda: traffic.messages(InstallSnapshotReply), ELECTION_S, "the first chunk is rejected")
    flip_snapshot(leader)
    late.disk.files.capacity = None
    check_new_snapshot(world, late)


def remove_newest_segment(files: MemoryFiles, _hard_state: bytes) -> None:
    files.remove(f"log/{files.list('log')[-1]}")


def zero_tail(files: MemoryFiles, _hard_state: bytes) -> None:
    path = f"log/{files.list('log')[-1]}"
    files.put(path, files.content(path)[:-200] + bytes(200))


def put_older_vote(files: MemoryFiles, hard_state: bytes) -> None:
    files.put(HARD_STATE_FILE, hard_state)


@pytest.mark.parametrize("damage", [remove_newest_segment, zero_tail, put_older_vote])
def test_a_node_that_lost_its_newest_data_forms_no_majority_and_is_rebuilt(damage):
    """Only the leader and one follower have the newest writes. That follower loses them, and restarts while the leader is down."""
    world = world_of()
    old_leader = elect(world).node_id
    hard_states = {each.node_id: each.disk.files.content(HARD_STATE_FILE) for each in world.up}
    world.kill(old_leader)
    leader = elect(world).node_id
    (damaged,) = set(world.machines) - {old_leader, leader}
    world.kill(damaged)
    world.start(damaged)
    for _ in range(5):
        write(world)
    world.kill(leader)
    process = world.process(damaged)
    process.runner.stop()
    process.storage.close()
    world.kill(damaged)
    machine = world.machines[damaged]
    damage(machine.disk.files, hard_states[damaged])
    machine.joins_through = (leader,)
    world.start(old_leader)
    assert world.start(damaged) is None
    assert "is damaged" in machine.refusal
    world.run(ELECTION_S)
    assert world.leader is None
    world.start(leader)
    world.until(lambda: world.counts["rebuilt"] == 1, 30.0, "the node is rebuilt")
    check(world)
