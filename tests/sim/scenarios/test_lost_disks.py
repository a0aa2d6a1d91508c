"""Nodes with a lost disk or damaged data return to their cluster."""

from __future__ import annotations

from itertools import pairwise

import pytest

from minicloud.node.errors import ChangeRejected, Suspended
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.messages import AppendEntries
from minicloud.service.recover import open_survivor, read_survivor, recover
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.identity import IDENTITY_FILE
from tests.sim.clients import Call
from tests.sim.forks import dismiss
from tests.sim.process import CLUSTER_ID, Process
from tests.sim.scenarios.damage import SEVERAL_SEGMENTS, counted_bytes, fill, wait_until_rejoined
from tests.sim.stage import (
    ELECTION_S,
    Traffic,
    add,
    ask,
    check,
    elect,
    granted,
    isolate,
    join,
    leader_of,
    leads,
    others,
    read,
    rejoin,
    settle,
    some_follower,
    world_of,
    write,
)
from tests.sim.world import World
from tests.support.stores import state_of


def covered_segments(process: Process) -> list[str]:
    """Return the segments that have no entry after the snapshot."""
    pairs = pairwise(process.storage._log.segments)
    return [each.path for each, successor in pairs if successor.first_index <= process.raft.snapshot.index + 1]


@pytest.mark.parametrize("harm", ["flipped", "cut short"])
@pytest.mark.parametrize("of_leader", [False, True])
def test_a_node_with_a_damaged_folder_rebuilds_itself_from_its_peers(harm: str, of_leader: bool) -> None:
    """Each file of a stopped node is damaged in turn. The node returns as a new instance with all data, and keeps the damaged file.
    This works for leaders and followers. A short segment that the snapshot covers is only a leftover, which needs no rebuild."""
    world = world_of(has_join_url=True, **SEVERAL_SEGMENTS)
    elect(world)
    damaged = 0
    while True:
        node_id = leader_of(world).node_id if of_leader else some_follower(world)
        old = fill(world, node_id)
        files = counted_bytes(old)
        if damaged >= len(files):
            assert damaged > 5, "identity, vote, snapshot, and several segments"
            return
        path, size = sorted(files.items())[damaged]
        world.kill(node_id)
        disk = world.machines[node_id].disk
        if harm == "flipped":
            disk.files.flip(path, size - 1)
        else:
            is_newest = path == old.storage._log._segments[-1].path  # damage at the end could be a torn write
            disk.files.put(path, disk.files.content(path)[: 10 if is_newest else size - 1])
        bad = disk.files.content(path)
        damaged += 1
        if harm == "cut short" and path in covered_segments(old):
            assert world.start(node_id).instance_id == old.instance_id
            check(world)
            assert state_of(world.process(node_id).node.store) == state_of(leader_of(world).node.store)
            continue
        assert world.start(node_id) is None, path
        wait_until_rejoined(world, old)
        kept = [name for name in disk.files.users() if name.startswith("damaged-") and name.endswith(path)]
        assert bad in [disk.files.content(name) for name in kept]


def test_a_damaged_node_needs_a_majority() -> None:
    world = world_of(has_join_url=True)
    leader = elect(world)
    write(world)
    down, damaged = others(world, leader.node_id)
    world.kill(down)
    old = world.process(damaged)
    world.kill(damaged)
    machine = world.machines[damaged]
    machine.disk.files.flip(HARD_STATE_FILE, 40)
    content = {path: machine.disk.files.content(path) for path in machine.disk.files.users()}
    world.start(damaged)
    world.until(lambda: machine.rebuilding is None, 60.0, "it gives up")
    assert "hard_state is damaged at byte" in machine.refusal
    assert "set join_url" in machine.refusal, "the message has instructions"
    assert {path: machine.disk.files.content(path) for path in machine.disk.files.users()} == content
    world.start(down)
    world.start(damaged)
    wait_until_rejoined(world, old)


def test_at_most_three_damaged_folders_are_kept() -> None:
    world = world_of(has_join_url=True)
    elect(world)
    node_id = some_follower(world)
    for _ in range(5):
        write(world)
        settle(world)
        old = world.process(node_id)
        world.kill(node_id)
        world.machines[node_id].disk.files.flip(HARD_STATE_FILE, 40)
        world.start(node_id)
        wait_until_rejoined(world, old)
    names = {
        path.partition("/")[0] for path in world.machines[node_id].disk.files.users() if path.startswith("damaged")
    }
    assert names == {"damaged-3", "damaged-4", "damaged-5"}


def test_a_voter_that_lost_its_disk_does_not_help_to_elect_an_outdated_leader() -> None:
    world = world_of(has_join_url=True)
    leader = elect(world)
    behind, lost = others(world, leader.node_id)
    world.kill(behind)
    last = write(world)
    old = world.process(lost)
    world.kill(leader.node_id)
    world.kill(lost)
    world.machines[lost].disk.wiped()
    world.start(behind)
    world.start(lost)
    world.run(3.0)
    assert world.leader is None
    world.start(leader.node_id)
    wait_until_rejoined(world, old)
    assert read(world) == last.number


def lose_founder() -> tuple[World, Process]:
    """Return a cluster, and the previous member n1, which has founded it. n1 is down and has lost its disk."""
    world = world_of(has_join_url=True)
    elect(world)
    write(world)
    settle(world)
    old = world.process("n1")
    world.kill("n1")
    world.machines["n1"].disk.wiped()
    return world, old


def found_alone(world: World) -> None:
    """Kill all nodes, and start only n1. Its config has ``bootstrap: true``, so it founds another cluster."""
    for name in sorted(world.machines):
        world.kill(name)
    world.start("n1")
    world.until(lambda: world.process("n1").node.status().is_leader, ELECTION_S, "it leads its own cluster")
    assert world.process("n1").is_foreign


def start_others(world: World) -> None:
    """Start the stopped members of the first cluster."""
    world.start("n2")
    world.start("n3")


def test_a_founder_that_lost_its_disk_joins_its_cluster() -> None:
    world, old = lose_founder()
    world.start("n1")
    assert wait_until_rejoined(world, old).storage.identity.cluster_id == CLUSTER_ID
    assert not world.counts["founded another"]


def test_a_founder_that_lost_its_disk_waits_while_it_is_cut_off() -> None:
    world, old = lose_founder()
    for other in ("n2", "n3"):
        world.network.cut(other, "n1")
    world.start("n1")
    world.run(20.0)
    status = world.process("n1").node.status()
    assert status.cluster_id == ""
    assert "creates no cluster yet" in status.problem
    world.network.heal_all()
    wait_until_rejoined(world, old)


def test_a_founder_leaves_its_second_cluster_when_the_others_return() -> None:
    world, old = lose_founder()
    found_alone(world)
    start_others(world)
    assert wait_until_rejoined(world, old).storage.identity.cluster_id == CLUSTER_ID


def test_a_founder_that_crashed_while_joining_leaves_its_second_cluster() -> None:
    """The cluster has accepted the node, which does not know it yet. It starts again without the others, and founds a cluster."""
    world, old = lose_founder()
    joining = world.start("n1")
    assert joining is not None

    def is_let_in() -> bool:
        member = leader_of(world).raft.committed_configuration[1].get("n1")
        return member is not None and member.instance_id == joining.instance_id

    world.until(is_let_in, ELECTION_S, "the others have accepted it")
    assert joining.storage.identity.cluster_id == ""
    found_alone(world)
    start_others(world)
    assert wait_until_rejoined(world, old).storage.identity.cluster_id == CLUSTER_ID


def test_a_founder_that_lost_its_disk_does_not_lead_alone_while_it_catches_up() -> None:
    """The cluster had only one node at first. That node loses its disk and joins again. It gets the beginning of the log, in which it is
    the only voter, and is then cut off. It must neither lead nor confirm reads, not even after a restart."""
    world = world_of(voters=1, snapshot_entries=1000, small_messages=True)
    elect(world)
    for _ in range(5):
        write(world)
    add(world, "n2")
    add(world, "n3")
    world.until(lambda: len(world.configuration.voters) == 3, ELECTION_S, "all are voters")
    elect(world, "n2")
    write(world)
    old = world.process("n1")
    world.kill("n1")
    world.machines["n1"].disk.wiped()
    traffic = Traffic(world)
    traffic.hold(AppendEntries, target="n1", where=lambda sent: any(entry.index > 4 for entry in sent.message.entries))
    new = world.start("n1")
    granted(world, join(world, "n1"))
    world.until(lambda: new.raft.log.last_index == 4, ELECTION_S, "it has the first entries")
    assert new.raft.configuration.voters == ("n1",)
    isolate(world, "n1")
    world.run(ELECTION_S)
    new = world.restart("n1")
    world.run(ELECTION_S)
    assert not leads(new)
    traffic.release()
    rejoin(world, "n1")
    wait_until_rejoined(world, old)


def test_the_second_cluster_does_not_accept_members_of_the_first() -> None:
    """The founder can leave its second cluster only while it is the only member. A member of the first may ask to join, because its
    address has changed, or because it was removed without knowing it."""
    world, old = lose_founder()
    found_alone(world)
    founder = world.process("n1")
    request = JoinRequest("n2", "n2:9011", "n2:9001", instance_id="i", cluster_id=CLUSTER_ID)
    response = ask(founder, lambda: founder.node.join(request, 10.0))
    world.until(lambda: response.is_there, ELECTION_S, "it responds")
    assert isinstance(response.error, ChangeRejected)
    assert f"belongs to cluster {CLUSTER_ID}" in response.error.detail
    start_others(world)
    wait_until_rejoined(world, old)


def test_a_founder_with_new_keys_is_suspended_when_the_others_return() -> None:
    """It keeps its keys and shows instructions. When the operator has followed them, it is a member again."""
    world, old = lose_founder()
    found_alone(world)
    forked = world.process("n1")

    def put() -> object:
        call = world.clients.put("fork", "n1")
        world.clients.calls.remove(call)  # this write is not in the history of our cluster
        response = ask(forked, lambda: forked.node.propose(call.command, 1.0))
        world.until(lambda: response.is_there or response.error, 2.0)
        return response.error or response.result

    assert put().created
    start_others(world)
    world.until(lambda: forked.node.status().problem, ELECTION_S, "a member has connected to it")
    assert isinstance(put(), Suspended)
    elect_without(world, forked)
    write(world)
    world.run(3.0)
    assert isinstance(put(), Suspended)
    assert "move data" in forked.node.status().problem
    assert forked.node.store.get("fork") is not None
    world.kill("n1")
    world.machines["n1"].disk.wiped()
    world.start("n1")
    wait_until_rejoined(world, old)


def elect_without(world: World, forked: Process) -> None:
    """Wait until the old cluster has a leader."""
    world.until(lambda: world.leader not in (None, forked), ELECTION_S, "the old cluster has a leader")


def test_a_founder_with_a_damaged_identity_returns_to_its_cluster() -> None:
    world = world_of(has_join_url=True)
    elect(world)
    write(world)
    old = world.process("n1")
    world.kill("n1")
    world.machines["n1"].disk.files.flip(IDENTITY_FILE, 20)
    world.start("n1")
    assert wait_until_rejoined(world, old).storage.identity.cluster_id == CLUSTER_ID


# cloudctl recover


def reach_recovered_cluster() -> tuple[World, Call]:
    """Recover n2 while the others are down. They come back with their old data, acknowledge a write, and then reach n2.

    Returns that write, too.
    """
    world = world_of(has_join_url=True)
    elect(world)
    write(world)
    settle(world)
    for name in others(world):
        world.kill(name)
    machine = world.machines["n2"]
    storage = open_survivor(machine.disk.files, machine.settings(), NO_KEYS)
    recover(machine.settings(), storage, read_survivor(storage))
    storage.close()
    isolate(world, "n2")
    for name in others(world):
        world.start(name)
    old = [world.process(name) for name in ("n1", "n3")]
    world.until(lambda: any(leads(each) for each in old), ELECTION_S, "the old cluster has a leader")
    last = write(world, via=next(each.node_id for each in old if leads(each)))
    world.run(5.0)
    rejoin(world, "n2")
    world.run(5.0)
    return world, last


def test_old_members_stop_serving_when_they_reach_the_recovered_cluster() -> None:
    """They are a majority of the old cluster."""
    world, _last = reach_recovered_cluster()
    assert all("was replaced" in world.process(name).node.status().problem for name in ("n1", "n3"))
    assert not world.process("n2").node.status().problem


def test_the_operator_can_keep_the_old_members_instead_of_the_recovered_cluster() -> None:
    """Only they have the newest writes. The reason that they report says how to keep them."""
    world, last = reach_recovered_cluster()
    problem = world.process("n1").node.status().problem
    assert "stop the nodes of" in problem
    world.kill("n2")
    world.machines["n2"].disk.wiped()
    dismiss(world.process("n1"), problem.partition("cloudctl dismiss ")[2])
    world.until(lambda: not world.process("n3").node.status().problem, ELECTION_S, "the other member has heard it")
    check(world)
    assert read(world) == last.number
