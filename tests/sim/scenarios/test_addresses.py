"""Members that restart on each other's addresses."""

from itertools import permutations

import pytest

from minicloud.node.members.join_request import JoinRequest
from tests.sim.stage import check, elect, leader_of, result, world_of, write

NAMES = ("n1", "n2", "n3")


def restart_at(world, hosts, down=()):
    for node_id in hosts:
        world.kill(node_id)
    world.hosts.update(hosts)
    for node_id in hosts:
        if node_id not in down:
            world.start(node_id)


def is_recorded(world):
    return all(
        each.raft.committed_configuration[1].get(other.node_id) is not None
        and each.raft.committed_configuration[1].get(other.node_id).addresses
        == (other.machine.raft_addr, other.machine.http_addr)
        for each in world.up
        for other in world.up
    )


@pytest.mark.parametrize("has_join_url", [False, True], ids=["without join_url", "with join_url"])
@pytest.mark.parametrize("hosts", list(permutations(NAMES))[1:], ids="-".join)
def test_any_permutation_heals(hosts, has_join_url):
    world = world_of(has_join_url=has_join_url)
    elect(world)
    write(world)
    restart_at(world, dict(zip(NAMES, hosts, strict=True)))
    world.until(lambda: is_recorded(world), 3.0)
    check(world)


def test_a_majority_finds_itself_while_the_others_are_down():
    """Neither n1 nor n2 finds anybody at the other's old address."""
    world = world_of(5)
    elect(world)
    restart_at(world, {"n1": "n4", "n2": "n5", "n3": "n3", "n4": "n1", "n5": "n2"}, down=("n4", "n5"))
    world.until(lambda: is_recorded(world), 3.0)
    write(world)
    for node_id in ("n4", "n5"):
        world.start(node_id)
    world.until(lambda: is_recorded(world), 5.0)
    check(world)


def test_members_that_swap_back_are_recorded_again():
    world = world_of()
    elect(world)
    for hosts in ({"n1": "n2", "n2": "n1"}, {"n1": "n1", "n2": "n2"}):
        restart_at(world, hosts)
        world.until(lambda: is_recorded(world), 3.0)


def test_the_address_that_an_operator_has_entered_for_a_node_without_join_url_stays():
    world = world_of()
    elect(world, "n1")
    result(world, leader_of(world).node.join(JoinRequest("n3", "n3:9011", "proxy:443"), 5.0))
    world.restart("n3")
    world.run(1.0)
    assert world.configuration.get("n3").http_addr == "proxy:443"
