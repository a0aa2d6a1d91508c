"""What the nodes log and report of a change of leader, and the cause that the verdict names."""

import re

import pytest

from minicloud.health import judge, last_change
from minicloud.node.diagnostics.leader_changes import MAX_CHANGES
from minicloud.raft.messages import PreVoteReply
from tests.sim.causes import CAUSE_OF_FAULT, causes_named_during, changes_in, observed, status_of
from tests.sim.kept import FOLDER, load
from tests.sim.plan import draw_plan
from tests.sim.stage import Traffic, ask, elect, isolate, leader_of, others, rejoin, settle, world_of, write


@pytest.fixture
def world():
    """A cluster that n1 has led for a while."""
    world = world_of()
    elect(world, "n1")
    world.run(2.0)
    return world


def last(world):
    settle(world)
    change = last_change(observed(world))
    return change.old_leader, change.cause, change.node_id


def warnings(world):
    return {each.code: each.text for each in judge(observed(world)).also}


def freeze(world, *node_ids):
    for node_id in node_ids:
        world.process(node_id).stop_acting()
    world.run(2.0)
    for node_id in node_ids:
        world.process(node_id).act_again()
    settle(world)


def count(pattern, lines):
    return sum(bool(re.fullmatch(pattern, line)) for line in lines)


@pytest.mark.parametrize("cause", sorted(set(CAUSE_OF_FAULT.values())))
def test_each_cause_is_named_in_its_stored_plan(cause):
    named = causes_named_during(load(FOLDER / f"cause_{cause}.json").plan)
    assert set(named) - {"unknown"} == {cause}, named


@pytest.mark.parametrize("seed", [0, 1])
@pytest.mark.parametrize("fault", CAUSE_OF_FAULT)
def test_faults_of_one_kind_never_get_another_cause(fault, seed):
    named = causes_named_during(draw_plan(seed, kinds=[fault]))
    assert set(named) <= {CAUSE_OF_FAULT[fault], "unknown"}, named


@pytest.mark.quick
def test_a_frozen_leader_says_so_and_the_others_log_its_silence(world, log_lines):
    freeze(world, "n1")
    assert last(world) == ("n1", "paused", "n1")
    assert count(r"this node stalled for \d{4} ms: it was paused\. .*", log_lines) == 1
    assert count(r"this node no longer leads: .*; this node had stalled for \d{4} ms \(paused\)", log_lines) == 1
    assert count(r"node n[23] leads in term \d+: this node heard nothing from n1 for \d{3} ms", log_lines) == 2


def test_frozen_followers_are_no_fault_of_the_network(world, log_lines):
    freeze(world, "n2", "n3")
    assert last(world) in [("n1", "paused", "n2"), ("n1", "paused", "n3")]
    assert count(r"this node no longer leads: no majority .* lost contact with n2, n3", log_lines) == 1


def test_a_pause_is_still_the_cause_if_another_pause_delays_the_election(world):
    traffic = Traffic(world)
    traffic.only_candidate("n2")
    pre_votes = traffic.hold(PreVoteReply, source="n3")
    world.process("n1").stop_acting()
    world.run(2.0)
    world.process("n2").stop_acting()
    traffic.deliver(pre_votes.held[-1])  # waits in n2's socket
    traffic.release()
    world.process("n1").act_again()
    world.run(0.4)  # n1 leads on with n3, for more than an election timeout
    world.process("n2").act_again()
    world.run(2.0)
    assert last(world) == ("n1", "paused", "n1")


def test_a_follower_that_was_cut_off_long_before_is_not_the_cause(world):
    isolate(world, "n2")
    world.run(2.0)
    world.process("n3").stop_acting()
    world.run(1.0)
    rejoin(world, "n2")
    world.process("n3").act_again()
    assert last(world) == ("n1", "paused", "n3")


def test_the_network_is_blamed_on_no_node_if_the_last_follower_is_cut_off(world):
    world.kill("n2")
    world.run(2.0)
    isolate(world, "n3")
    world.run(1.0)
    rejoin(world, "n3")
    assert last(world) == ("n1", "network", None)
    assert changes_in(world)[-1].cause.node_ids == ("n1", "n3")


def test_a_leader_that_is_elected_again_counts_as_a_change(world, log_lines):
    Traffic(world).only_candidate("n1")
    world.kill("n2")
    world.kill("n3")
    world.run(1.0)
    world.start("n2")
    assert last(world) == ("n1", "process_ended", "n2")
    assert last_change(observed(world)).text.startswith("The leader n1 was elected again 0s ago: n1 lost its majority")
    assert count(r"node n1 leads in term \d+: no majority .*", log_lines) == 1


def test_closed_links_prove_a_crash_only_after_the_restart(world, log_lines):
    world.kill("n1")
    assert last(world) == ("n1", "unknown", None)
    assert count(r"node n[23] leads in term \d+: the link with n1 closed", log_lines) == 2
    world.start("n1")
    assert last(world) == ("n1", "process_ended", "n1")
    assert warnings(world) == {}


def test_a_hanging_leader_that_is_restarted_has_not_crashed(world):
    world.process("n1").stop_acting()
    world.run(2.0)
    world.kill("n1")
    world.start("n1")
    assert last(world) == ("n1", "unknown", None)
    assert last_change(observed(world)).text.endswith("n1 has restarted since, so its log may know more.")


def test_a_removed_leader_has_handed_over(world):
    leader = leader_of(world)
    ask(leader, lambda: leader.node.remove("n1", False, 5.0))
    world.run(2.0)
    world.kill("n1")
    assert last(world) == ("n1", "planned", "n1")


def test_a_follower_that_alone_loses_contact_warns_once_and_reports_no_change(world, log_lines):
    before = len(status_of(world, "n3")["leader_changes"])
    traffic = Traffic(world)
    traffic.hold(source="n1", target="n3")
    world.run(4.0)
    assert len(status_of(world, "n3")["leader_changes"]) == before
    assert count(r".* 3 times in a row\. No answer from: n1\. Refused by: n2\. .*", log_lines) == 1
    assert count(r".* in a row.*", log_lines) == 1
    traffic.release()
    settle(world)
    assert len(status_of(world, "n3")["leader_changes"]) == before


def test_transfers_raise_no_warning_and_their_list_is_bounded(world):
    for _ in range(MAX_CHANGES + 2):
        elect(world, others(world, leader_of(world).node_id)[0])
    assert [change.cause.code for change in changes_in(world)] == ["planned"] * MAX_CHANGES
    assert warnings(world) == {}


def test_the_third_unplanned_change_raises_a_warning(world):
    for _ in range(3):
        assert warnings(world) == {}
        elect(world, "n1")
        freeze(world, "n1")
    assert warnings(world) == {"unstable": "There were 3 within 10 minutes. In 3 of them, n1 was paused."}


def test_a_slow_follower_is_named_until_its_syncs_are_fast_again(world):
    for sync_s, expected in [(0.11, ["slow_disk"]), (0.0, [])]:
        world.process("n3").disk.sync_s = sync_s
        for _ in range(5):
            write(world)
            world.run(1.0)
        assert list(warnings(world)) == expected
