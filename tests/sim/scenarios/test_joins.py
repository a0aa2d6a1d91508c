"""Nodes that ask to join by themselves: new ones, removed ones, and learners."""

import pytest
from twisted.internet.defer import Deferred

from minicloud.raft.configuration import Suffrage
from minicloud.raft.messages import AppendEntries
from tests.sim.stage import Traffic, add, check, elect, granted, join, leader_of, result, settle, world_of, write

FOUNDERS = ("n1", "n2", "n3")


def cluster(**settings):
    world = world_of(has_join_url=True, **settings)
    elect(world, "n1")
    return world


def start_new(world):
    world.add_machine("n4").joins_through = FOUNDERS
    return world.start("n4")


def is_listed_anywhere(world, node_id):
    return any(world.process(name).raft.configuration.get(node_id) for name in FOUNDERS)


@pytest.mark.parametrize("is_damaged", [False, True], ids=["sound", "damaged"])
@pytest.mark.parametrize("is_voter", [False, True], ids=["learner", "voter"])
def test_a_node_that_was_removed_while_down_stays_out_at_a_new_address(is_voter, is_damaged):
    world = cluster()
    add(world, "n4", is_voter)
    world.until(lambda: world.configuration.is_voter("n4") == is_voter, 2.0)
    settle(world)
    world.kill("n4")
    result(world, leader_of(world).node.remove("n4", False, 5.0))
    machine = world.machines["n4"]
    machine.joins_through, world.hosts["n4"] = FOUNDERS, "elsewhere"
    if is_damaged:
        machine.disk.files.flip("hard_state", 40)
    # The members' answer that it was removed must not be what keeps it out.
    world.network.connect = lambda *_: Deferred()
    world.start("n4")
    world.run(2.0)
    assert not is_listed_anywhere(world, "n4")
    del world.network.connect
    granted(world, join(world, "n4"))
    world.until(lambda: world.configuration.is_voter("n4"), 10.0, "an operator can add it again")


def test_a_learner_with_a_new_disk_is_in_every_configuration_and_never_gets_a_vote():
    world = cluster(snapshot_entries=None)
    add(world, "n4", voter=False)
    leader = leader_of(world)
    first_index = leader.raft.configuration_index
    world.kill("n4")
    world.machines["n4"].disk.wiped()
    world.machines["n4"].joins_through = FOUNDERS
    new = world.start("n4")
    world.until(lambda: leader.raft.configuration_index > first_index, 3.0)
    world.kill("n1")
    world.until(
        lambda: world.configuration.get("n4") and world.configuration.get("n4").instance_id == new.instance_id, 10.0
    )
    world.run(1.0)
    for configuration in leader_of(world).raft.log.configurations_from(first_index):
        assert (configuration.get("n4").suffrage, configuration.get("n4").auto_promote) == (Suffrage.LEARNER, False)


@pytest.mark.parametrize("has_own_entry", [False, True], ids=["before its entry", "with its entry"])
def test_a_node_that_restarts_while_its_addition_is_lost_still_joins(has_own_entry):
    """Only the leader and the new node get the entry that adds it. The next leader replaces that entry."""
    world = cluster(small_messages=True)
    for _ in range(4):
        write(world)
    traffic = Traffic(world)
    for follower in ("n2", "n3"):
        traffic.hold(AppendEntries, source="n1", target=follower)
    if not has_own_entry:
        traffic.hold(
            AppendEntries, target="n4", where=lambda sent: any(entry.index > 5 for entry in sent.message.entries)
        )
    new = start_new(world)
    world.until(lambda: new.raft.configuration.get("n4") if has_own_entry else new.raft.commit_index >= 4, 1.0)
    for node_id in ("n1", "n4"):
        world.kill(node_id)
    traffic.release()
    world.until(lambda: world.leader is not None and world.leader.raft.commit_index > 8, 3.0)
    assert world.configuration.get("n4") is None
    world.start("n4")
    world.until(lambda: world.configuration.is_voter("n4"), 10.0)
    check(world)


def test_a_node_that_restarts_at_a_new_address_before_it_has_a_log_still_joins():
    world = cluster()
    entries = Traffic(world).hold(AppendEntries, target="n4")
    new = start_new(world)
    world.until(lambda: world.configuration.get("n4") and new.machine.cluster_id, 1.0)
    world.run(0.1)
    world.hosts["n4"] = "elsewhere"
    world.restart("n4")
    entries.end()
    world.until(lambda: world.configuration.is_voter("n4"), 5.0)
    assert world.configuration.get("n4").raft_addr == "elsewhere:9011"
