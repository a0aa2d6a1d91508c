"""Changes of the leader that several scenarios go through."""

from tests.sim.stage import elect, others


def another_leader(world):
    elect(world, "n2")


def restart_of_all(world):
    for node_id in others(world):
        world.kill(node_id)
    for node_id in others(world):
        world.start(node_id)
    elect(world)
