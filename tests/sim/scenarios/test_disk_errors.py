"""Failing and full disks."""

from __future__ import annotations

from minicloud.kv.commands import Put
from minicloud.node.errors import Suspended
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.messages import AppendReply, VoteReply
from minicloud.storage.errors import StorageFailed
from tests.sim.clients import read_barrier
from tests.sim.process import Process
from tests.sim.stage import (
    ELECTION_S,
    SMALL,
    Traffic,
    ask,
    check,
    elect,
    leads,
    others,
    read,
    settle,
    some_follower,
    world_of,
    write,
)
from tests.sim.world import World


def has_ended(process: Process) -> bool:
    """Return whether a process has ended because of its disk."""
    return not process.is_up and isinstance(process.failure, StorageFailed)


def test_a_leader_whose_fsync_fails_ends_without_a_response():
    """A leader gets EIO when it syncs a write. It ends without a response to the client. The others elect a new leader."""
    world = world_of()
    leader = elect(world)
    leader.disk.files.fail_sync()
    call = world.clients.put("k", leader.node_id)
    world.until(lambda: has_ended(leader), ELECTION_S, "the leader ends")
    assert leader.raft.log.last_term == leader.raft.current_term
    assert leader.raft.log.stable_index < leader.raft.log.last_index
    world.until(lambda: call.is_settled, ELECTION_S, "the client gives up")
    assert call.status == "unknown"
    assert elect(world) is not leader
    write(world)
    check(world)


def test_a_follower_whose_fsync_fails_ends_without_acknowledging_the_entry():
    """The follower of two voters gets EIO when it syncs an entry. It ends without acknowledging the entry, so the write does not
    succeed. Then a power loss removes the entry."""
    world = world_of(voters=2)
    traffic, leader = Traffic(world), elect(world)
    follower = world.process(some_follower(world))
    follower.disk.files.fail_sync()
    sent = len(traffic.messages(AppendReply, source=follower.node_id))
    call = world.clients.put("k", leader.node_id)
    world.until(lambda: has_ended(follower), ELECTION_S, "the follower ends")
    assert follower.raft.log.last_index == leader.raft.log.last_index > leader.raft.commit_index
    world.cut_power(follower.node_id)
    world.until(lambda: call.is_settled, ELECTION_S, "the client gives up")
    assert call.status == "unknown"
    assert len(traffic.messages(AppendReply, source=follower.node_id)) == sent
    assert not leads(leader), "the leader has no majority"
    check(world)


def test_a_voter_whose_fsync_fails_ends_without_a_vote():
    """A voter gets EIO when it saves its vote. It ends, and the candidate does not get the vote."""
    world = world_of()
    traffic, leader = Traffic(world), elect(world)
    candidate, voter = (world.process(name) for name in others(world, leader.node_id))
    traffic.only_candidate(candidate.node_id)
    world.kill(leader.node_id)
    voter.disk.files.fail_sync()
    sent = len(traffic.messages(VoteReply, source=voter.node_id))
    world.until(lambda: has_ended(voter), ELECTION_S, "the voter ends")
    assert voter.raft.voted_for == candidate.node_id, "it was voting for the candidate"
    world.run(1.0)
    assert len(traffic.messages(VoteReply, source=voter.node_id)) == sent
    assert not leads(candidate)
    world.start(voter.node_id)
    elect(world)
    check(world)


def test_a_process_ends_after_any_failed_fsync():
    """A follower takes writes and snapshots. In each round, a later sync fails. The process ends, loses its unsynced data, starts
    again, and catches up."""
    world = world_of(**SMALL)
    failed, has_failed = 0, True
    while has_failed:
        elect(world)
        process = world.process(some_follower(world))
        files = process.disk.files
        files.fail_sync(failed)
        for _ in range(8):
            write(world)
        world.run(0.02)
        has_failed = files._syncs_until_failure is None
        if has_failed:
            assert has_ended(process)
            failed += 1
            world.cut_power(process.node_id)
            world.start(process.node_id)
        settle(world)
    assert failed > 12
    files.fail_sync(None)
    check(world)


HAND_OVER_S = 0.1
"""Much shorter than an election timeout."""


def fill_disk(world: World, process: Process) -> None:
    """Fill the disk of a node, and write something."""
    process.disk.files.capacity = 0
    world.clients.put("k", process.node_id)
    world.until(lambda: process.node.status().problem, 0.1, "the node notices that its disk is full")


def test_a_leader_with_a_full_disk_hands_over_and_rejects_requests():
    """Another node leads at once, without an election timeout. The old leader reports the problem, and rejects reads and joins
    instead of letting them wait. It recovers when there is space again."""
    world = world_of(segment_bytes=1)
    old = elect(world)
    write(world)
    waiting = ask(old, lambda: old.node.wait_applied(10_000, 10.0))
    fill_disk(world, old)
    assert not leads(old)
    assert isinstance(waiting.error, Suspended), "waiting requests fail"
    took_s = world.until(lambda: world.leader is not None and world.leader is not old, ELECTION_S, "another one leads")
    assert took_s < HAND_OVER_S
    status = old.node.status()
    assert "disk of this node is full" in status.problem
    assert (status.leader, status.state) == (None, "Follower")
    for request in (
        lambda: read_barrier(old.node, 10.0),
        lambda: old.node.propose(Put("k", b"v"), 10.0),
        lambda: old.node.join(JoinRequest("n9", "n9:9011", "n9:9001"), 10.0),
    ):
        refused = ask(old, request)
        world.run(0.001)
        assert isinstance(refused.error, Suspended), "immediately"
    write(world)
    old.disk.files.capacity = None
    settle(world)
    assert old.node.status().problem is None
    check(world)


def test_a_single_node_with_a_full_disk_recovers_when_there_is_space():
    """No other node could take over. The interrupted write is completed when there is space again, and only once."""
    world = world_of(voters=1, segment_bytes=1, all_operations=True)  # so that repeated entries are a violation
    node = elect(world)
    fill_disk(world, node)
    (interrupted,) = world.clients.calls
    world.run(3.0)
    assert not leads(node)
    node.disk.files.capacity = None
    elect(world)
    assert read(world) == interrupted.number
    write(world)
    check(world)
