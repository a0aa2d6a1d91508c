"""Members that join, leave, change their address, or transfer their leadership."""

import pytest
from attrs import evolve

from minicloud.node.errors import ChangeRejected, QuorumAtRisk, UnknownMember
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.configuration import Suffrage
from minicloud.raft.messages import AppendReply
from tests.sim.clients import read_barrier
from tests.sim.fault_kinds.disks import foreign_disk
from tests.sim.stage import (
    Traffic,
    add,
    ask,
    elect,
    granted,
    join,
    leader_of,
    leads,
    others,
    result,
    settle,
    world_of,
    write,
)


def test_a_new_node_becomes_a_voter_and_can_be_removed():
    world = world_of(1)
    leader = elect(world)
    write(world)
    for node_id in ("n2", "n3"):
        add(world, node_id)
        world.until(lambda node_id=node_id: world.configuration.is_voter(node_id), 5.0)
    settle(world)
    assert all(member.instance_id for member in world.configuration.members)
    result(world, leader.node.remove("n2", False, 10.0))
    assert world.configuration.get("n2") is None
    world.until(lambda: world.process("n2").node.status().state == "Removed", 5.0)
    with pytest.raises(UnknownMember):
        result(world, leader.node.remove("n2", False, 10.0))


def test_a_new_node_that_loses_its_disk_while_it_is_added_receives_all_entries_again():
    """It was added without its instance id, and has acknowledged the whole log. Before the leader can record its id, it returns with an
    empty disk."""
    world = world_of()
    leader = elect(world)
    write(world)
    world.add_machine("n4")
    world.start("n4")
    commits = Traffic(world).hold(AppendReply, where=lambda sent: sent.source != "n4")
    joined = ask(leader, lambda: leader.node.join(JoinRequest("n4", "n4:9011", "n4:9001"), 10.0))
    world.until(lambda: leader.raft.progress["n4"].match_index == leader.raft.log.last_index, 1.0)
    world.kill("n4")
    world.machines["n4"].disk.wiped()
    world.start("n4")
    world.run(0.15)
    commits.end()
    granted(world, joined)
    world.until(lambda: world.configuration.is_voter("n4"), 5.0)
    settle(world)


def test_a_node_that_joins_as_a_learner_stays_a_learner():
    world = world_of(1)
    elect(world)
    learner = add(world, "n2", voter=False)
    world.run(5.0)
    assert world.configuration.get("n2").suffrage is Suffrage.LEARNER
    assert learner.node.status().state == "Learner"
    result(world, read_barrier(learner.node, 1.0))


def test_a_follower_knows_both_the_current_and_the_committed_configuration():
    world = world_of()
    leader = elect(world)
    follower = world.process(others(world, leader.node_id)[0]).node
    before = follower.committed_configuration
    world.add_machine("n4")
    joined = join(world, "n4")
    world.until(lambda: follower.status().configuration_index > follower.status().commit_index, 1.0)
    assert follower.status().configuration.get("n4") is not None
    assert follower.committed_configuration == before
    world.until(lambda: joined.is_there, 1.0)
    world.until(lambda: follower.committed_configuration.get("n4") is not None, 1.0)


def test_a_removal_that_costs_the_healthy_majority_needs_force():
    world = world_of()
    leader = elect(world)
    dead, alive = others(world, leader.node_id)
    world.kill(dead)
    world.until(lambda: not next(m for m in leader.node.members() if m.member.node_id == dead).healthy, 5.0)
    with pytest.raises(QuorumAtRisk):
        result(world, leader.node.remove(alive, False, 10.0))
    result(world, leader.node.remove(dead, False, 10.0))


def test_the_last_voter_is_never_removed():
    world = world_of(1)
    with pytest.raises(ChangeRejected):
        result(world, elect(world).node.remove("n1", True, 10.0))


def test_a_node_with_the_address_of_another_member_is_rejected():
    world = world_of()
    with pytest.raises(ChangeRejected, match="the address of n2"):
        result(world, elect(world).node.join(JoinRequest("n9", "n2:9011", "n9:9001"), 10.0))
    assert world.configuration.get("n9") is None


@pytest.mark.parametrize("name", ["n1", "n2"], ids=["leader", "follower"])
@pytest.mark.parametrize(
    ("has_join_url", "change"),
    [(False, {"raft_addr": "new:9011"}), (True, {"raft_addr": "new:9011"}), (True, {"http_addr": "new:9001"})],
)
def test_an_operator_cannot_give_a_running_member_another_address(name, has_join_url, change):
    world = world_of(has_join_url=has_join_url)
    leader = elect(world, "n1")
    before = world.configuration.get(name)
    own_join = JoinRequest(name, *before.addresses)
    with pytest.raises(
        ChangeRejected, match=f"The id {name} is taken.* 'cloudctl remove {name}', and repeat this join"
    ):
        result(world, leader.node.join(evolve(own_join, **change), 10.0))
    result(world, leader.node.join(own_join, 10.0))
    assert world.configuration.get(name) == before


def test_an_operator_can_give_a_stopped_member_other_addresses():
    world = world_of()
    leader = elect(world, "n1")
    world.kill("n2")
    world.run(0.1)
    result(world, leader.node.join(JoinRequest("n2", "new:9011", "new:9001"), 10.0))
    assert world.configuration.get("n2").addresses == ("new:9011", "new:9001")


def test_a_member_is_reached_at_its_new_address():
    world = world_of()
    leader = elect(world)
    name = others(world, leader.node_id)[0]
    world.kill(name)
    world.run(0.1)
    world.hosts[name] = "elsewhere"
    instance_id = world.configuration.get(name).instance_id
    result(world, leader.node.join(JoinRequest(name, "elsewhere:9011", "elsewhere:9001", True, instance_id), 10.0))
    assert world.configuration.get(name).raft_addr == "elsewhere:9011"
    world.start(name)
    write(world)
    settle(world)
    world.until(lambda: leader.linked(name).reached_at == "elsewhere:9011", 1.0)


def test_a_restarted_removed_node_causes_no_election_and_can_join_again():
    world = world_of()
    leader = elect(world)
    term, name = leader.raft.current_term, others(world, leader.node_id)[0]
    result(world, leader.node.remove(name, False, 10.0))
    removed = world.restart(name)
    world.until(lambda: removed.node.status().state == "Removed", 5.0)
    world.run(3.0)
    assert (leader_of(world), leader.raft.current_term) == (leader, term)
    granted(world, join(world, name))
    world.until(lambda: world.configuration.is_voter(name), 5.0)


@pytest.mark.thorough
def test_a_node_of_another_cluster_that_is_added_keeps_its_data_and_causes_no_election():
    world = world_of()
    leader = elect(world)
    term, machine = leader.raft.current_term, world.add_machine("n4")
    machine.disk = foreign_disk(machine)
    stranger = world.start("n4")
    granted(world, join(world, "n4"))
    world.run(3.0)
    write(world)
    assert (leader_of(world), leader.raft.current_term) == (leader, term)
    assert world.configuration.get("n4").suffrage is Suffrage.LEARNER
    assert stranger.is_foreign
    assert stranger.raft.log.last_index == 2


def test_a_transfer_without_a_target_chooses_a_follower():
    world = world_of()
    old = elect(world)
    result(world, old.node.transfer(None, 5.0))
    assert leader_of(world) is not old


@pytest.mark.thorough
def test_a_manually_added_learner_that_lost_its_disk_joins_as_a_new_instance():
    """``cloudctl join`` does not know the instance id. The leader must not take the empty folder for the one that caught up."""
    world = world_of()
    leader = elect(world)
    machine = world.add_machine("n4")
    request = JoinRequest("n4", machine.raft_addr, machine.http_addr, False, "")
    first = world.start("n4")
    result(world, leader.node.join(request, 10.0))
    write(world)
    world.until(lambda: world.configuration.get("n4").instance_id == first.instance_id, 5.0)
    world.kill("n4")
    machine.disk.wiped()
    second = world.start("n4")
    world.run(3.0)
    assert second.node.store.applied_index == 0, "it is not taken for the old instance"
    result(world, leader.node.join(request, 10.0))
    settle(world)
    world.until(lambda: world.configuration.get("n4").instance_id == second.instance_id, 5.0)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("has_lost_disk", [False, True], ids=["at a new address", "with an empty disk"])
def test_a_manually_added_learner_that_asks_to_join_again_stays_a_learner(has_lost_disk):
    """The node itself does not know that it was added with ``cloudctl join --learner``, and asks for a vote."""
    world = world_of()
    leader = elect(world)
    machine = world.add_machine("n4")
    world.start("n4")
    result(world, leader.node.join(JoinRequest("n4", machine.raft_addr, "10.0.0.4:9001", voter=False), 10.0))
    world.until(lambda: world.configuration.get("n4").instance_id, 5.0)
    if has_lost_disk:
        world.kill("n4")
        machine.disk.wiped()
        world.start("n4")
    granted(world, join(world, "n4"))
    assert world.configuration.get("n4").http_addr == machine.http_addr
    world.run(3.0)
    assert world.configuration.get("n4").suffrage is Suffrage.LEARNER
    settle(world)


def test_a_late_join_request_of_an_old_instance_does_not_remove_the_new_one():
    """A paused node may forward the request long after the old data folder is gone. The present instance would never ask to join again."""
    world = world_of()
    leader = elect(world)
    name = others(world, leader.node_id)[0]
    machine = world.machines[name]
    late = JoinRequest(name, machine.raft_addr, machine.http_addr, True, world.process(name).instance_id)
    world.kill(name)
    machine.disk.wiped()
    new = world.start(name)
    granted(world, join(world, name))
    world.until(lambda: world.configuration.is_voter(name), 5.0)
    with pytest.raises(ChangeRejected, match="already runs with another data directory"):
        result(world, leader.node.join(late, 10.0))
    # A new leader has not heard from any member yet
    (third,) = others(world, leader.node_id, name)
    ask(leader, lambda: leader.node.transfer(third, 2.0))
    world.until(lambda: leads(world.process(third)), 1.0)
    with pytest.raises(ChangeRejected, match="already runs with another data directory"):
        result(world, world.process(third).node.join(late, 10.0))
    assert world.configuration.get(name).instance_id == new.instance_id
    settle(world)
