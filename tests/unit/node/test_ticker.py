"""An idle node rests between its ticks, and neither elections nor requests pay for that."""

import pytest
from twisted.internet.task import Clock

from minicloud.kv.commands import Put
from minicloud.node.driver import LIGHT_APPEND_BYTES
from minicloud.node.housekeeping import expiry
from minicloud.node.settings import TICK_S
from minicloud.node.ticker import AWAKE_TICKS, REST_MS, Ticker
from minicloud.raft.messages import Heartbeat
from minicloud.raft.role import Role
from tests.sim.stage import Traffic, elect, isolate, leader_of, others, propose_directly, some_follower, world_of

REST_S = REST_MS / 1000


def idle_world(seed=1):
    """Return a cluster with the default timers, at a moment that depends on the seed."""
    world = world_of(seed=seed, election_timeout_ms=(500, 1000), heartbeat_ms=100)
    elect(world)
    world.run(0.5 + seed * 0.007)
    return world


def ticker_of(process):
    return process.node._driver.ticker


def until_rest_begins(world, process):
    world.until(lambda: ticker_of(process).due_s - process.clock.seconds() > REST_S - TICK_S, 1.0)


def test_idle_nodes_wake_up_once_for_each_rest_and_lose_no_tick_or_heartbeat(monkeypatch):
    world = idle_world()
    traffic = Traffic(world)
    woken = []
    advance = Ticker.advance
    monkeypatch.setattr(Ticker, "advance", lambda ticker: woken.append(ticker) or advance(ticker))
    before = [process.raft.tick_count for process in world.up]
    world.run(2.0)
    for process, ticks in zip(world.up, before, strict=True):
        assert woken.count(ticker_of(process)) == pytest.approx(2.0 / REST_S, abs=2)
        assert process.raft.tick_count - ticks == pytest.approx(2.0 / TICK_S, abs=8)
    assert len(traffic.messages(Heartbeat, target=some_follower(world))) == pytest.approx(20, abs=1)


def test_at_20_writes_a_second_the_timers_wake_the_nodes_about_four_times_for_each(monkeypatch):
    world = idle_world()
    leader = leader_of(world)
    woken = []
    advance = Ticker.advance
    monkeypatch.setattr(Ticker, "advance", lambda ticker: woken.append(ticker) or advance(ticker))
    for _ in range(20):
        leader.run("asked", leader.node.submit, Put("k", b"v"), 1.0, lambda _outcome: None)
        world.run(0.052)
    assert len(woken) <= 5 * 20
    assert woken.count(ticker_of(world.process(some_follower(world)))) <= 22


@pytest.mark.parametrize(("size_bytes", "rests"), [(100, True), (2 * LIGHT_APPEND_BYTES, False)])
def test_only_a_large_write_ends_the_rest_of_a_follower(size_bytes, rests):
    world = idle_world()
    leader = leader_of(world)
    follower = world.process(some_follower(world))
    until_rest_begins(world, follower)
    due_s, last_index = ticker_of(follower).due_s, follower.raft.log.last_index
    leader.run("asked", leader.node.submit, Put("k", bytes(size_bytes)), 1.0, lambda _outcome: None)
    world.until(lambda: follower.raft.log.last_index > last_index, 2 * TICK_S)
    assert (ticker_of(follower).due_s == due_s) == rests


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_write_during_a_rest_lets_no_election_begin_early(seed):
    world = idle_world(seed)
    leader = leader_of(world)
    follower = world.process(some_follower(world))
    until_rest_begins(world, follower)
    world.run(2 * TICK_S)
    last_index = follower.raft.log.last_index
    leader.run("asked", leader.node.submit, Put("k", b"v"), 1.0, lambda _outcome: None)
    world.until(lambda: follower.raft.log.last_index > last_index, 2 * TICK_S)
    assert_election_begins_on_time(world, follower)


def assert_election_begins_on_time(world, follower):
    """Cut off a follower that has just heard from its leader."""
    isolate(world, follower.node_id)
    heard_s, timeout_s = follower.clock.seconds(), follower.raft.election_timeout * TICK_S
    world.until(lambda: follower.raft.role is Role.PRE_CANDIDATE, 2.0)
    assert timeout_s - TICK_S <= follower.clock.seconds() - heard_s <= timeout_s + 1e-6


@pytest.mark.medium(but_first=3)
@pytest.mark.parametrize("seed", range(1, 8))
def test_an_election_begins_when_its_timeout_says(seed):
    world = idle_world(seed)
    follower = world.process(some_follower(world))
    world.until(lambda: follower.raft.election_elapsed > 0, 1.0)
    world.until(lambda: follower.raft.election_elapsed == 0, 1.0)
    assert_election_begins_on_time(world, follower)


def test_a_cut_off_leader_steps_down_in_time():
    world = idle_world()
    leader = leader_of(world)
    isolate(world, leader.node_id)
    world.run(0.3)
    world.until(
        lambda: leader.raft.lead is None or ticker_of(leader).due_s > leader.clock.seconds() + 1.1 * TICK_S, 0.3
    )
    assert leader.raft.lead is None


def test_a_closed_link_ends_the_rest_and_the_ticks_keep_their_phase():
    world = idle_world()
    leader = leader_of(world)
    follower = world.process(others(world, leader.node_id)[0])
    until_rest_begins(world, follower)
    due_s = ticker_of(follower).due_s
    world.run(1.3 * TICK_S)
    follower.run("closed", follower.runner.link_events.link_lost, leader.node_id)
    assert ticker_of(follower).due_s == pytest.approx(due_s - 3 * TICK_S, abs=1e-6)


def test_the_end_of_a_rest_gives_consensus_the_ticks_that_have_passed():
    world = idle_world()
    follower = world.process(some_follower(world))
    until_rest_begins(world, follower)
    isolate(world, follower.node_id)
    ticks = follower.raft.tick_count
    world.run(2.5 * TICK_S)
    follower.run("ended", follower.node._driver.end_rest)
    assert follower.raft.tick_count == ticks + 2


@pytest.mark.parametrize(
    "ask",
    [
        lambda node: node.submit(Put("k", b"v"), 1.0, lambda _outcome: None),
        lambda node: node.begin_read(1.0, lambda _error: None),
    ],
)
def test_a_request_ends_the_rest(ask):
    world = idle_world()
    leader = leader_of(world)
    until_rest_begins(world, leader)
    leader.run("asked", ask, leader.node)
    assert ticker_of(leader).due_s <= leader.clock.seconds() + TICK_S + 1e-6


def test_a_node_does_not_rest_before_it_has_set_the_timers_of_all_ttls(monkeypatch):
    world = idle_world()
    leader = leader_of(world)
    monkeypatch.setattr(expiry, "MAX_KEYS_PER_TICK", 1)
    for number in range(30):
        leader.run("asked", leader.node.submit, Put(f"k{number}", b"v", ttl_ms=60_000), 1.0, lambda _outcome: None)
    propose_directly(world, Put("last", b"v"))
    monkeypatch.setattr(expiry.TtlTime, "checkpoint", lambda *_: None)  # Its entry would end the rest.
    world.run(32 * TICK_S)
    assert not leader.node.store.ttl_changes


def test_work_during_a_rest_loses_no_tick():
    clock = Clock()
    ticker = Ticker(clock)
    taken = []
    ticker.start(lambda: taken.append(ticker.advance()[0]))
    clock.pump([1.01 * TICK_S] * AWAKE_TICKS)
    ticker.rest(10)
    clock.advance(2.5 * TICK_S)
    ticker.notice_work()
    clock.advance(0.6 * TICK_S)
    assert taken == [*[1] * AWAKE_TICKS, 3]


def test_each_tick_is_taken_once_and_none_before_its_time():
    clock = Clock()
    ticker = Ticker(clock)
    taken = []

    def on_tick():
        taken.append(ticker.advance()[0])
        ticker.rest(10)

    ticker.start(on_tick)
    for step in range(1, 1000):
        clock.advance(0.0013)
        if step % 23 == 0:
            taken.append(ticker.take_skipped())
            assert sum(taken) == pytest.approx(clock.seconds() / TICK_S - 0.5, abs=0.5001)
        if step % 150 == 0:
            ticker.notice_work()
    assert max(taken) > 1
