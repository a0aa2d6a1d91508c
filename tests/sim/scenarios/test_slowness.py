"""What the nodes measure of slow links and stalls, and the warnings that follow."""

import pytest

from minicloud.health import judge
from minicloud.raft.messages import AppendEntries
from tests.sim.causes import observed, status_of
from tests.sim.stage import Traffic, ask, elect, world_of, write


@pytest.fixture
def world():
    """A cluster with the default timeouts, which n1 leads. It syncs only for writes."""
    world = world_of(election_timeout_ms=(500, 1000), heartbeat_ms=100, snapshot_entries=1000, segment_bytes=2**20)
    elect(world, "n1")
    world.run(1.0)
    return world


def warnings(world):
    return [each.code for each in judge(observed(world)).also]


def set_round_trip(world, seconds):
    world.network.set_conditions(delay_s=(seconds / 2, seconds / 2))


def keep_writing(world, seconds):
    for _ in range(seconds * 2):
        world.clients.put("k", "n1")
        world.run(0.5)


def round_trip_s(world, leader, peer):
    members = world.process(leader).node.members()
    return next(each.round_trip_seconds for each in members if each.member.node_id == peer)


def test_slow_links_raise_a_warning_only_while_they_last(world):
    set_round_trip(world, 0.25)
    keep_writing(world, 8)
    assert warnings(world) == []
    keep_writing(world, 4)
    assert warnings(world) == ["slow_writes"]
    assert status_of(world, "n1")["pace"]["commit_ms"] == pytest.approx(250, rel=0.1)
    set_round_trip(world, 0.002)
    keep_writing(world, 7)
    assert warnings(world) == []


def test_one_fast_commit_in_each_second_prevents_the_warning(world):
    for _ in range(20):
        for seconds in (0.25, 0.25, 0.002, 0.002):
            set_round_trip(world, seconds)
            write(world)
            world.run(0.05)
    assert status_of(world, "n1")["pace"]["commit_ms"] < 200


def test_writes_that_never_commit_count_with_their_age(world):
    Traffic(world).hold(AppendEntries)
    keep_writing(world, 13)
    assert warnings(world) == ["slow_writes"]


def test_slow_disks_of_both_followers_explain_slow_commits(world):
    for node_id in ("n2", "n3"):
        world.process(node_id).disk.sync_s = 0.22
    keep_writing(world, 14)
    assert status_of(world, "n1")["pace"]["commit_ms"] >= 200
    assert warnings(world) == ["slow_disk"]


def test_the_third_stall_of_a_follower_raises_a_warning(world):
    for _ in range(3):
        assert warnings(world) == []
        world.process("n3").stop_acting()
        world.run(2.0)
        world.process("n3").act_again()
        world.run(2.0)
    assert warnings(world) == ["stalling"]


def test_a_round_trip_may_be_longer_than_the_heartbeat_interval(world):
    set_round_trip(world, 0.156)
    world.run(1.0)
    for _ in range(10):
        world.run(0.1)
        assert round_trip_s(world, "n1", "n3") == pytest.approx(0.156, rel=0.1)


@pytest.mark.parametrize("leader", ["n1", "n2"], ids=["same leader", "new leader"])
def test_the_round_trip_is_never_too_high_after_a_follower_was_halted(leader):
    world = world_of()  # its small segments soon need more space
    elect(world, "n1")
    files = world.process("n3").disk.files
    files.capacity = 0
    world.until(lambda: write(world) and status_of(world, "n3")["problem_code"] == "disk_full", 5.0)
    if leader != "n1":
        old = world.process("n1")
        ask(old, lambda: old.runner.hand_over(leader))
    world.run(3.0)
    files.capacity = None
    times_s = set()
    for _ in range(200):
        world.run(0.01)
        times_s.add(round_trip_s(world, leader, "n3") or 0.0)
    assert len(times_s) > 2, "the follower replies again"
    assert max(times_s) < 0.02
