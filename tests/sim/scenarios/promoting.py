"""A scenario that random runs do not have: the operator promotes a permanent learner."""

from __future__ import annotations

from minicloud.raft.messages import InstallSnapshot
from tests.sim.stage import ELECTION_S, SMALL, Traffic, add, check, elect, granted, join, settle, world_of, write


def promote_a_learner_that_has_fallen_behind() -> None:
    """The learner is in sync, and then misses so many writes that it needs a snapshot. The only voter would have to wait for it."""
    world = world_of(voters=1, **SMALL)
    traffic = Traffic(world)
    leader = elect(world)
    add(world, "n2", voter=False)
    settle(world)
    world.kill("n2")
    last_index = leader.raft.log.last_index
    while leader.raft.log.base_index <= last_index:
        write(world)
        world.run(0.1)
    granted(world, join(world, "n2"))
    snapshot = traffic.hold(InstallSnapshot)
    world.start("n2")
    world.until(lambda: snapshot.held, ELECTION_S, "the leader sends a snapshot")
    world.run(world.settings.election_timeout_s)
    assert not leader.raft.configuration.is_voter("n2")
    write(world)
    snapshot.end()
    world.until(lambda: world.configuration.is_voter("n2"), 20.0, "the learner is promoted")
    check(world)
