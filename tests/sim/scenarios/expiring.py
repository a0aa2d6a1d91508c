"""Steps of the scenarios with TTLs, and the scenario that catches a planted bug."""

from __future__ import annotations

from minicloud.kv.commands import Put
from tests.sim.stage import (
    elect,
    leader_of,
    others,
    propose,
    result,
    world_of,
)


def cluster_with_key(ttl_s, **settings):
    world = world_of(all_operations=True, **settings)
    elect(world, "n1")
    propose(world, Put("lock", b"1", ttl_ms=int(ttl_s * 1000)))
    return world


def exists(world):
    return leader_of(world).node.store.get("lock") is not None


def transfer(world):
    leader = leader_of(world)
    result(world, leader.node.transfer(others(world, leader.node_id)[0], 5.0))


def expire_despite_elections():
    """The invariant judges this run. It counts time only while entries are committed."""
    world = cluster_with_key(4)
    for step in range(40):
        world.run(0.2)
        propose(world, Put("other", b"1"))
        if step == 16:
            transfer(world)
    assert not exists(world)
