"""An only voter stops if its folder is from before the cluster grew, and goes on if it is not."""

import pytest

from minicloud.clustering.only_voter import PAUSE_S, PROOF_S
from minicloud.kv.commands import Put
from minicloud.node.errors import Suspended
from minicloud.node.members.join_request import JoinRequest
from tests.sim.stage import SMALL, add, ask, elect, isolate, join, read, rejoin, result, settle, world_of, write

DECIDED_S = PROOF_S + 2 * PAUSE_S


def problem(world, node_id="n1"):
    return world.process(node_id).node.status().problem_code


def allow_two_branches(world):
    """Turn off the checks of Raft's invariants, which two branches break."""
    world.check = world.violated = lambda *_, **__: None


def grown_and_put_back(*, has_learner=False, leader="n1"):
    """Return a cluster that has grown from n1 alone. n1 is down, and has its old folder."""
    world = world_of(1)
    elect(world)
    write(world)
    if has_learner:
        add(world, "n4", voter=False)
    settle(world)
    files = world.process("n1").disk.files.clone()
    add(world, "n2")
    add(world, "n3")
    world.until(lambda: len(world.configuration.voters) == 3, 10.0)
    elect(world, leader)
    write(world)
    settle(world)
    world.kill("n1")
    elect(world)
    world.machines["n1"].disk.restored(files)
    allow_two_branches(world)
    return world


def start_cut_off(world):
    isolate(world, "n1")
    copy = world.start("n1")
    world.run(3.0)
    return copy


def add_absent_learner(world, leader):
    """Change the configuration of one branch."""
    world.add_machine("n9")
    request = JoinRequest("n9", "n9:9011", "n9:9001", False, world.start("n9").instance_id)
    ask(leader, lambda: leader.node.join(request, 5.0))
    world.until(lambda: leader.raft.configuration.get("n9"), 5.0)
    world.kill("n9")


def assert_others_serve(world):
    assert not problem(world, "n2") and not problem(world, "n3")
    write(world, via=world.process("n3").raft.leader_id)


def assert_never_pauses(world):
    for _ in range(round(DECIDED_S)):
        assert not problem(world)
        write(world, via="n1")
        world.run(1.0)


@pytest.mark.parametrize(("has_learner", "join_url"), [(False, ("n2", "n3")), (True, ())])
def test_a_copy_that_can_ask_somebody_never_serves(has_learner, join_url):
    world = grown_and_put_back(has_learner=has_learner)
    world.machines["n1"].joins_through = join_url
    copy = world.start("n1")
    while problem(world) != "two_clusters":
        assert world.clock.rightNow < 60.0
        assert problem(world) == "maybe_copy" or not copy.runner.control.is_running
        world.step()
    world.run(3.0)
    assert not copy.linked("n4")
    assert_others_serve(world)


@pytest.mark.parametrize("leader", ["n1", "n2"])
def test_a_copy_keeps_its_own_writes_and_stays_suspended(leader):
    """If n2 has led, it knows what n1 has acknowledged. Any other copy would then be replaced."""
    world = grown_and_put_back(leader=leader)
    world.machines["n1"].joins_through = ("n2", "n3")
    instance_id = start_cut_off(world).instance_id
    write(world, "only here", via="n1")
    rejoin(world, "n1")
    world.run(DECIDED_S)
    assert_others_serve(world)
    world.kill("n2")
    world.kill("n3")
    world.restart("n1")
    world.run(2 * PAUSE_S)
    copy = world.process("n1")
    assert copy.instance_id == instance_id
    assert copy.node.store.get("only here")
    with pytest.raises(Suspended, match="writes that exist nowhere else"):
        result(world, copy.node.propose(Put("k", b"v"), 1.0))


@pytest.mark.parametrize("leader", ["n1", "n2"])
def test_a_dismissal_holds_even_if_the_others_still_run(leader):
    world = grown_and_put_back(leader=leader)
    world.machines["n1"].joins_through = ("n2", "n3")
    copy = world.start("n1")
    world.run(DECIDED_S)
    copy.run("dismiss", copy.lifecycle.dismiss, *copy.node.status().suspended_for)
    written = write(world, via="n1")
    world.restart("n1")
    world.run(1.0)
    assert read(world, via="n1") == written.number
    assert_never_pauses(world)


@pytest.mark.parametrize("others_have_leader", [True, False])
def test_a_copy_with_a_higher_configuration_index_does_not_remove_the_others(others_have_leader):
    world = grown_and_put_back()
    copy = start_cut_off(world)
    for _ in range(15):
        write(world, via="n1")
    add_absent_learner(world, copy)
    assert copy.raft.configuration_index > world.process("n2").raft.configuration_index
    rejoin(world, "n1")
    if not others_have_leader:
        world.restart("n2")
        world.restart("n3")
    world.run(DECIDED_S)
    assert {world.process(each).node.status().state for each in ("n2", "n3")} == {"Leader", "Follower"}
    assert problem(world) == "two_clusters"


def test_removed_nodes_that_still_believe_in_their_quorum_pause_nobody():
    world = world_of(has_join_url=True, election_timeout_ms=(2000, 4000))
    elect(world, "n1")
    for node_id in ("n2", "n3"):
        world.process(node_id).stop_acting()
        world.remove(node_id)
        world.run(1.0)
        world.process(node_id).act_again()
        world.until(lambda: not world.has_open_changes, 10.0)
    assert_never_pauses(world)


@pytest.mark.parametrize("restarts", [False, True], ids=["the drill changes its members", "the only voter restarts"])
def test_a_drill_on_the_folders_of_removed_nodes_pauses_nobody(restarts):
    world = world_of(**SMALL)
    elect(world, "n1")
    saved = {node_id: world.process(node_id).disk.files.clone() for node_id in ("n2", "n3")}
    for node_id in saved:
        world.remove(node_id)
        world.until(lambda: not world.has_open_changes, 10.0)
        world.kill(node_id)
    log = world.process("n1").raft.log
    own_index = log.configuration_index
    for _ in range(30):
        write(world)
    assert log.base_index >= own_index, "the log no longer shows the removals"
    if restarts:
        world.kill("n1")
    else:
        world.process("n1").stop_acting()
    allow_two_branches(world)
    for node_id, files in saved.items():
        world.machines[node_id].disk.restored(files)
        world.start(node_id)
    world.run(5.0)
    (drill,) = [each for each in map(world.process, saved) if each.node.status().state == "Leader"]
    if restarts:
        world.machines["n1"].joins_through = ("n2", "n3")
        world.start("n1")
    else:
        while drill.raft.log.last_index < own_index:
            write(world, via=drill.node_id)
        add_absent_learner(world, drill)
        world.process("n1").act_again()
    world.run(1.0)
    assert_never_pauses(world)


def test_a_join_that_was_lost_in_a_power_cut_only_pauses_the_node():
    """The learner has a configuration that its leader had sent, but not synced."""
    world = world_of(1, election_timeout_ms=(3000, 4000))
    elect(world)
    add(world, "n2", voter=False)
    settle(world)
    files = world.process("n1").disk.files.clone()
    world.add_machine("n3")
    world.start("n3")
    join(world, "n3")
    while world.process("n2").raft.configuration.get("n3") is None:
        world.step()
    isolate(world, "n1")
    world.cut_power("n1")
    world.run(0.1)
    rejoin(world, "n1")
    world.machines["n1"].disk.restored(files)
    allow_two_branches(world)
    world.start("n1")
    world.until(lambda: problem(world) == "maybe_copy", 3.0)
    world.until(lambda: not problem(world), DECIDED_S)
    assert_never_pauses(world)
