"""A core is excused only if its logs allow no election."""

import pytest

from tests.sim.majority.cores import committed_configuration, is_excused
from tests.sim.stage import ELECTION_S, elect, isolate, world_of, write

pytestmark = pytest.mark.thorough


def test_cut_links_and_ended_processes_are_no_excuse():
    world = world_of()
    elect(world, "n1")
    isolate(world, "n3")
    write(world)
    assert not is_excused(world, ["n2", "n3"])
    world.kill("n2")
    assert not is_excused(world, ["n2", "n3"])


def test_a_majority_is_excused_if_an_unfinished_change_needs_more_votes():
    """n2 has the newest log, in which n4 votes. So n2 needs three votes, and refuses n3 its own."""
    world = world_of()
    elect(world, "n1")
    world.kill("n3")
    world.add_machine("n4")
    world.start("n4")
    world.join("n4")
    while not world.process("n2").raft.configuration.is_voter("n4"):
        assert world.clock.rightNow < 2 * ELECTION_S, "n4 is not promoted"
        world.step()
    world.kill("n1")
    world.kill("n4")
    world.start("n3")
    world.run(ELECTION_S)
    assert committed_configuration(world).voters == ("n1", "n2", "n3")
    assert world.leader is None and is_excused(world, ["n2", "n3"])
    world.start("n4")
    assert not is_excused(world, ["n2", "n3", "n4"])
    elect(world)
