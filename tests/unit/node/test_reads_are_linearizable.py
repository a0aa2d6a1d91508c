"""A read shows every write that was acknowledged before the read began."""

import pytest

from minicloud.kv.commands import Put, Restore, Stage
from minicloud.node import driver
from minicloud.node.errors import NodeStopping
from minicloud.raft.messages import AppendEntries, AppendReply, ReadIndexReply
from tests.sim.stage import ELECTION_S, Traffic, ask, elect, isolate, propose_directly, settle, some_follower, world_of


@pytest.fixture
def world():
    world = world_of()
    elect(world)
    return world


def begin_read(world, node_id):
    """Return a list that gets the read's error, or whether the read has found the key."""
    node = world.process(node_id).node
    results = []
    node.begin_read(10.0, lambda error: results.append(error or node.store.get("k") is not None))
    return results


def test_a_follower_reads_only_after_it_has_applied_the_write(world, monkeypatch):
    monkeypatch.setattr(driver, "MAX_APPLY_S", -1.0)  # one entry in each round
    follower = some_follower(world)
    lag = Traffic(world).hold(AppendEntries, target=follower)
    world.leader.node.propose(Put("in the same batch", b""), 1.0)
    propose_directly(world, Put("k", b""))
    results = begin_read(world, follower)
    world.run(0.05)
    lag.end()
    world.until(lambda: results, ELECTION_S)
    assert results == [True]


@pytest.mark.parametrize("restarts", [False, True])
def test_the_confirmation_of_an_earlier_read_does_not_count_for_a_later_one(world, restarts):
    follower = some_follower(world)
    traffic = Traffic(world)
    confirmations = traffic.hold(ReadIndexReply).held
    begin_read(world, follower)
    world.until(lambda: confirmations, ELECTION_S)
    if restarts:
        world.restart(follower)
        elect(world)
    traffic.hold(AppendEntries, target=follower)
    propose_directly(world, Put("k", b""))
    results = begin_read(world, follower)
    world.until(lambda: len(confirmations) > 1, ELECTION_S)
    traffic.deliver(confirmations[0])
    world.run(0.05)
    assert results == []


def test_a_node_that_is_cut_off_completes_no_read_even_when_it_stops(world):
    follower = some_follower(world)
    isolate(world, follower)
    results = begin_read(world, follower)
    world.run(0.8)
    world.process(follower).runner.stop()
    assert [type(each) for each in results] == [NodeStopping]


def test_a_read_waits_for_exactly_its_revision_after_a_restore_has_raised_the_revisions():
    world = world_of(voters=1)
    leader = elect(world)
    waiting = ask(leader, lambda: leader.node.wait_applied(1003, 10.0))
    propose_directly(world, Stage("restore", 0, (("k", b"", 0),)))
    propose_directly(world, Restore("restore", 1, min_revision=1000))
    while leader.node.store.revision < 1003:
        assert not waiting.is_there
        propose_directly(world, Put("k", b""))
    assert waiting.is_there
    assert waiting.error is None


def test_a_restarted_node_has_not_caught_up_while_it_lacks_acknowledged_writes():
    world = world_of(small_messages=True)
    elect(world)
    follower = some_follower(world)
    world.kill(follower)
    for key in "abcdk":
        propose_directly(world, Put(key, b""))
    node = world.start(follower).node
    world.until(lambda: node.has_caught_up, ELECTION_S)
    assert node.store.get("k") is not None


def test_after_a_restart_of_all_nodes_none_has_caught_up_before_it_has_replayed_its_log():
    """The new leader announces only its snapshot as committed."""
    world = world_of(snapshot_entries=6)
    elect(world)
    while any(process.raft.snapshot is None for process in world.up):
        propose_directly(world, Put("in the snapshot", b""))
    propose_directly(world, Put("k", b""))
    settle(world)
    Traffic(world).hold(AppendReply)
    nodes = [world.restart(node_id).node for node_id in world.machines]
    world.until(lambda: all(node.leader is not None for node in nodes), ELECTION_S)
    world.run(0.1)
    assert not any(node.has_caught_up for node in nodes)
