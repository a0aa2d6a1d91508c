"""Links that stall for longer than an election timeout, as TCP does when it loses packets."""

import pytest

from minicloud.kv.commands import Put
from minicloud.raft.check_quorum import PATIENT_TIMEOUTS
from tests.sim.stage import ask, check, elect, is_settled, isolate, leads, others, rejoin, settle, world_of, write

BYTES_PER_S = 200_000
VALUE_BYTES = 300_000
ENTRY_BYTES = VALUE_BYTES * 4 / 3
"""The size of a value on the wire, in base64."""

TIMEOUT_S = 0.25
"""The shortest election timeout."""


def has_committed(process):
    return leads(process) and process.raft.commit_index >= process.raft.leading.term_start_index


def begin_write(process, size_bytes=1):
    ask(process, lambda: process.node.propose(Put("unchecked", b"x" * size_bytes), 20.0))


def stall_until(world, condition):
    """Let the links to n3 work for a second at a time, until the condition holds."""
    for _ in range(20):
        for source in others(world, "n3"):
            world.network.stall(source, "n3", 1.2)
        for _ in range(22):
            world.run(0.1)
            if condition():
                return
    pytest.fail("n3 does not catch up")


def new_leader_needs_transfer(voters=3, **settings):
    """Return a bare majority and its new leader, which can commit only after a long transfer to n3."""
    world = world_of(voters, **settings)
    elect(world, "n1")
    world.kill("n3")
    write(world, "large", size_bytes=VALUE_BYTES)
    for _ in range(6):
        write(world)
    settle(world)
    for node_id in others(world, "n1", "n3")[: voters // 2]:
        world.kill(node_id)
    world.until(lambda: world.leader is None, 1.0, "n1 steps down")
    world.network.set_conditions(bytes_per_s=BYTES_PER_S)
    world.start("n3")
    world.until(lambda: world.leader, 3.0, "a new leader")
    world.run(0.2)
    return world, world.leader


# The patience of a new leader


@pytest.mark.parametrize("voters", [3, 5])
@pytest.mark.parametrize(
    "settings", [{}, {"snapshot_entries": 6, "snapshot_trailing_entries": 0}], ids=["entries", "snapshot"]
)
def test_a_new_leader_outlasts_the_stalls_of_the_transfer_that_it_needs(voters, settings):
    world, leader = new_leader_needs_transfer(voters, **settings)
    term = leader.raft.current_term
    sent_before = world.network.bytes_sent
    stall_until(world, lambda: has_committed(leader))
    assert leader.raft.current_term == term
    needed_bytes = ENTRY_BYTES * 4 / 3 if settings else ENTRY_BYTES
    assert world.network.bytes_sent - sent_before < 1.2 * needed_bytes
    check(world)


def test_a_new_leader_waits_for_a_limited_time_and_claims_no_quorum_meanwhile():
    world, leader = new_leader_needs_transfer()
    isolate(world, "n1")
    world.run(2 * TIMEOUT_S)
    assert leads(leader) and not leader.node.status().has_quorum
    world.until(lambda: not leads(leader), (PATIENT_TIMEOUTS - 1) * TIMEOUT_S, "n1 steps down")


def test_a_leader_that_has_committed_does_not_wait():
    world = world_of()
    leader = elect(world)
    world.network.set_conditions(bytes_per_s=BYTES_PER_S)
    begin_write(leader, VALUE_BYTES)
    world.run(0.3)
    isolate(world, leader.node_id)
    world.until(lambda: not leads(leader), 1.2 * TIMEOUT_S, "the leader steps down")


def test_a_waiting_leader_with_busy_clients_lets_a_majority_elect_another():
    """That majority includes the follower which the leader still reaches."""
    world, leader = new_leader_needs_transfer(5)
    for node_id in ("n2", "n3"):
        world.network.cut(node_id, leader.node_id)
    world.start("n2")
    for _ in range(15):
        begin_write(leader)
        world.run(0.1)
    assert world.leader not in (None, leader)


def test_a_waiting_leader_finds_a_voter_that_has_missed_its_messages():
    world, leader = new_leader_needs_transfer()
    term = leader.raft.current_term
    isolate(world, "n3")
    world.run(2 * TIMEOUT_S)
    rejoin(world, "n3")
    world.until(lambda: leader.raft.is_active("n3"), 3 * TIMEOUT_S, "n3 responds before it has the value")
    assert leader.raft.current_term == term


# Nothing is sent twice


def follower_has_backlog():
    """Return a cluster in which three values wait on the stalled link from its leader n1 to n3."""
    world = world_of()
    elect(world, "n1")
    world.network.stall("n1", "n3", 1.0)
    for _ in range(3):
        write(world, size_bytes=VALUE_BYTES)
    return world


def values_sent_until_settled(world):
    """Return how many values' worth of bytes the nodes send from now on."""
    sent_before = world.network.bytes_sent
    world.network.set_conditions(bytes_per_s=2 * BYTES_PER_S)
    stall_until(world, lambda: is_settled(world))
    world.run(3.0)  # repeated data would follow now
    return round((world.network.bytes_sent - sent_before) / ENTRY_BYTES)


def test_a_stall_repeats_no_entries():
    assert values_sent_until_settled(follower_has_backlog()) == 3


def test_a_former_leader_finishes_only_the_message_that_it_has_begun():
    world = follower_has_backlog()
    leader = world.process("n1")
    ask(leader, lambda: leader.node.transfer("n2", 2.0))
    assert values_sent_until_settled(world) <= 3 + 1


def test_the_loss_of_the_followers_own_link_repeats_no_entries():
    world = follower_has_backlog()
    follower = world.process("n3")
    follower.run("abort", follower.links._outgoing("n1").abort)
    assert values_sent_until_settled(world) == 3


def test_a_returning_node_gets_its_entries_over_only_one_of_its_two_links():
    world = world_of()
    leader = elect(world, "n1")
    world.kill("n3")
    write(world, size_bytes=VALUE_BYTES)
    world.network.set_conditions(bytes_per_s=BYTES_PER_S)
    follower = world.start("n3")
    acceptor = follower.acceptor
    follower.acceptor = None
    world.until(lambda: leader.is_delivering("n3"), 1.0, "the transfer begins on the link that n3 has dialled")
    assert leader.links._outgoing("n3") is None
    follower.acceptor = acceptor
    assert values_sent_until_settled(world) == 1
