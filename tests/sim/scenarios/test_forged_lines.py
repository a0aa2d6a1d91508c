"""Forged lines from an attacker who knows the cluster's secret."""

from __future__ import annotations

import pytest

from minicloud.raft.messages import Heartbeat
from minicloud.wire.messages import encode_message
from tests.sim.fault_kinds.links import forged_messages
from tests.sim.stage import check, elect, settle, world_of, write

UNKNOWN_COMMAND = (
    b'{"type":"append_entries","term":%d,"prev_log_index":%d,"prev_log_term":%d,"commit_index":%d,'
    b'"entries":[{"term":%d,"index":%d,"data":{"type":"increment","key":"k"}}]}'
)

CLOSES = [name for name in forged_messages(elect(world_of(1)).raft) if "possible" not in name]
HARMLESS_TO_A_FOLLOWER = ("a reply to a future round", "a match beyond the log")


def calm_cluster():
    world = world_of()
    elect(world, "n1")
    write(world)
    settle(world)
    return world


def hear(world, source, target, line):
    """Forge a line. Return whether the link was closed, and check that the node has stored nothing."""
    process = world.process(target)
    before = process.raft.current_term, process.raft.log.last_index, process.raft.commit_index
    end = world.network.forge(source, target, line)
    assert end is not None
    world.run(0.005)
    assert (process.raft.current_term, process.raft.log.last_index, process.raft.commit_index) == before
    return not end.is_open


def test_an_unknown_command_closes_the_link_and_is_not_stored():
    world = calm_cluster()
    raft = world.process("n2").raft
    index, term = raft.log.last_index, raft.current_term
    assert hear(world, "n1", "n2", UNKNOWN_COMMAND % (term, index, term, index + 1, term, index + 1))
    world.restart("n2")
    check(world)


@pytest.mark.parametrize("name", CLOSES)
def test_an_impossible_message_closes_the_link_and_stops_no_node(name):
    world = calm_cluster()
    target, source = ("n1", "n2") if name in HARMLESS_TO_A_FOLLOWER else ("n2", "n1")
    assert hear(world, source, target, encode_message(forged_messages(world.process(target).raft)[name]))
    assert all(process.failure is None for process in world.up)
    check(world)


def test_a_forged_term_does_not_separate_the_nodes():
    """Each node limits at random how far a term may jump, so the others accept that term sooner or later."""
    world = calm_cluster()
    reply = forged_messages(world.process("n1").raft, amount=1.0)["a term that is just possible"]
    for _ in range(5):
        world.network.forge("n2", "n1", encode_message(reply))
        world.run(3.0)  # A refusal closes the link.
    assert world.process("n1").raft.current_term > 2**40
    world.until(
        lambda: len({process.raft.current_term for process in world.up}) == 1, 20.0, "all nodes have the same term"
    )
    check(world)


def test_a_node_recovers_from_a_forged_commit_index():
    """The node accepts it, because a follower that lacks a million entries would get the same. But no leader repeats it, so the node soon
    ignores it."""
    world = calm_cluster()
    follower = world.process("n2")
    assert follower.node.status().caught_up
    world.network.forge("n1", "n2", encode_message(forged_messages(follower.raft)["a commit index that is possible"]))
    assert not follower.node.status().caught_up
    world.until(lambda: follower.node.status().caught_up, 5.0, "it is caught up again")
    check(world)


def test_a_leader_closes_the_link_when_another_one_claims_its_term():
    world = calm_cluster()
    term = world.process("n1").raft.current_term
    assert hear(world, "n2", "n1", encode_message(Heartbeat(term, 0)))
    check(world)
