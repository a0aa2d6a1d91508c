"""Leadership transfers."""

import itertools

import pytest

from minicloud.node.errors import TransferFailed
from minicloud.raft.messages import AppendEntries, TimeoutNow
from tests.sim.stage import ELECTION_S, Traffic, ask, check, elect, leader_of, leads, others, succeeded, world_of, write

ELECTION_TIMEOUT_S = 0.25
"""The shortest election timeout of the simulation."""


def test_a_leadership_transfer_leaves_a_short_gap_in_writes():
    """Clients write through the current leader while the leadership is transferred. All writes succeed, and the gaps between them are
    much shorter than an election timeout."""
    world = world_of()
    old = elect(world)
    target = others(world, old.node_id)[0]
    term = old.raft.current_term
    calls, acknowledged_at = [], [world.clock.rightNow]
    transfer = None
    for turn in range(400):
        if turn % 10 == 0:
            calls.append(world.clients.put("k", old.node_id))
        if turn == 100:
            transfer = ask(old, lambda: old.node.transfer(target, 2.0))
        before = sum(call.status == "done" for call in calls)
        world.run(0.001)
        if sum(call.status == "done" for call in calls) > before:
            acknowledged_at.append(world.clock.rightNow)
    assert transfer.is_there
    assert transfer.error is None
    assert (leader_of(world).node_id, leader_of(world).raft.current_term) == (target, term + 1)
    for call in calls:
        succeeded(world, call)
    gaps = [later - earlier for earlier, later in itertools.pairwise(acknowledged_at)]
    assert max(gaps) < ELECTION_TIMEOUT_S / 4
    check(world)


@pytest.mark.parametrize("what", [TimeoutNow, AppendEntries])
def test_a_leadership_transfer_is_aborted_after_one_election_timeout(what):
    """The target never gets the message to begin an election, or lacks entries. Writes wait. After one election timeout, the old
    leader accepts them again, in the same term."""
    world = world_of()
    traffic, leader = Traffic(world), elect(world)
    target = others(world, leader.node_id)[0]
    traffic.hold(what, target=target)
    write(world)
    term, began = leader.raft.current_term, world.clock.rightNow
    transfer = ask(leader, lambda: leader.node.transfer(target, 5.0))
    held = world.clients.put("k", leader.node_id)
    world.run(0.8 * ELECTION_TIMEOUT_S)
    assert not held.is_settled
    assert not transfer.is_there
    succeeded(world, held)
    assert world.clock.rightNow - began < 1.2 * ELECTION_TIMEOUT_S
    world.until(lambda: transfer.is_there, ELECTION_S, "the response to the transfer")
    assert isinstance(transfer.error, TransferFailed)
    assert transfer.error.has_begun
    assert str(transfer.error).endswith(f" {leader.node_id} still leads.")
    assert leads(leader)
    assert leader.raft.current_term == term
    check(world)
