"""Large values over slow links. They take long, but cause no election, delay no reads, and are sent only once."""

import pytest

from minicloud.kv.commands import Put
from tests.sim.stage import ask, check, elect, leads, read, settle, world_of, write

MBIT = 1_000_000 / 8
"""Bytes per second."""


@pytest.mark.parametrize(
    ("values", "value_bytes", "bytes_per_s"),
    [(1, 1_000_000, 2 * MBIT), (2, 8_000_000, 20 * MBIT)],
)
def test_large_values_commit_over_a_slow_link_without_an_election(values, value_bytes, bytes_per_s):
    """Each follower gets each value once, over a link that needs five seconds for it. Meanwhile, the leader keeps leading and serves
    reads."""
    world = world_of()
    leader = elect(world)
    write(world)
    term = leader.raft.current_term
    world.network.set_conditions(bytes_per_s=bytes_per_s)
    sent_before = world.network.bytes_sent
    responses = []
    for number in range(values):
        responses.append(
            ask(leader, lambda number=number: leader.node.propose(Put(f"k{number}", b"x" * value_bytes), 20.0))
        )
        world.run(0.05)
    while not all(response.is_there for response in responses):
        began = world.clock.rightNow
        read(world)
        assert world.clock.rightNow - began < 0.6, "a read needs one heartbeat and its response"
        world.run(0.1)
    assert [response.error for response in responses] == [None] * values
    settle(world)
    assert leads(leader) and leader.raft.current_term == term
    assert world.network.bytes_sent - sent_before < 1.1 * 2 * values * value_bytes * 4 / 3, (
        "the size in base64, so nothing was repeated"
    )
    check(world)


def test_consecutive_large_values_are_sent_only_once():
    """The first byte of the second value arrives after more than an election timeout."""
    world = world_of()
    leader = elect(world)
    write(world)
    world.network.set_conditions(bytes_per_s=2 * MBIT)
    sent_before = world.network.bytes_sent
    responses = []
    for number in range(3):
        responses.append(
            ask(leader, lambda number=number: leader.node.propose(Put(f"k{number}", b"x" * 400_000), 10.0))
        )
        world.run(0.05)
    world.until(lambda: all(response.is_there for response in responses), 10.0, "all writes have outcomes")
    settle(world)
    world.run(5.0)  # repeated data would follow now
    assert [response.error for response in responses] == [None] * 3
    assert world.network.bytes_sent - sent_before < 1.1 * 2 * 3 * 400_000 * 4 / 3, (
        "the size in base64, so nothing was repeated"
    )
