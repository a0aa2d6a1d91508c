"""A scenario in which only the nodes' own verification can notice a difference."""

from __future__ import annotations

from minicloud.kv.commands import Put
from tests.sim.stage import elect, propose_directly, world_of


def write_and_wait_for_a_verification() -> None:
    world = world_of(verify_interval_ms=300)
    # The other invariants look into the stores after each step, so they would always be first.
    world.invariants.after = world.invariants.verifications.after
    elect(world, "n1")
    for number in range(5):
        propose_directly(world, Put(f"k{number}", b"value"))
    world.run(1.0)
    assert "hashes compared" in world.reached
