"""What the leader logs for the history."""

from minicloud.kv.commands import Put, SetRule
from minicloud.kv.history.reads import versions_of
from tests.sim.stage import elect, leader_of, propose, world_of

AGE_S = 6


def values(world):
    return [version.value for version in versions_of(leader_of(world).node.store, "k")]


def test_an_election_ages_no_version_by_the_time_before_it():
    world = world_of(all_operations=True)
    elect(world, "n1")
    propose(world, SetRule("", versions=10, age_ms=AGE_S * 1000))
    world.run(AGE_S)
    propose(world, Put("k", b"old"))
    propose(world, Put("k", b"new"))
    world.run(1.5)  # The age of the old version begins with the next entry that logs the time.
    elect(world, "n2")
    world.run(1.5)
    assert values(world) == [b"new", b"old"]
    world.run(AGE_S)
    assert values(world) == [b"new"], "the new leader counts its own time"
