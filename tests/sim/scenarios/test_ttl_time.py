"""The time that a key has used up outlasts elections, restarts and snapshots. The simulator checks that no key expires early."""

from __future__ import annotations

import pytest

from minicloud.kv.commands import Put
from tests.sim.scenarios.changes import restart_of_all
from tests.sim.scenarios.expiring import cluster_with_key, exists, expire_despite_elections, transfer
from tests.sim.stage import (
    SMALL,
    Traffic,
    check,
    elect,
    fall_behind,
    isolate,
    leader_of,
    others,
    propose,
    rejoin,
    settle,
)

HOUR_S = 3600


def used_s(world, key="lock"):
    """Return how much of its hour a key has used up, as each node reports it."""
    return [HOUR_S - each.node.expires_in(key, each.node.store.get(key)) for each in world.up]


def kill_leader(world):
    node_id = leader_of(world).node_id
    world.kill(node_id)
    elect(world)
    world.start(node_id)


@pytest.mark.parametrize("change", [transfer, kill_leader, pytest.param(restart_of_all, id="restart_all")])
def test_a_key_expires_although_the_leader_changes_more_often(change):
    world = cluster_with_key(3)
    world.run(2.0)
    change(world)
    assert exists(world)
    world.run(2.0)
    assert not exists(world)
    check(world)


def test_a_key_expires_although_no_leader_lasts_until_a_regular_checkpoint():
    world = cluster_with_key(1)
    for _ in range(12):
        world.run(0.15)
        transfer(world)
    assert not exists(world)


def test_the_simulator_sees_a_key_expire_in_time_despite_elections():
    expire_despite_elections()


def test_time_without_a_leader_does_not_count():
    world = cluster_with_key(2)
    world.run(1.0)
    for node_id in others(world):
        isolate(world, node_id)
    world.run(5.0)
    for node_id in others(world):
        rejoin(world, node_id)
    elect(world)
    world.run(0.7)
    assert exists(world)
    world.run(0.8)
    assert not exists(world)
    check(world)


def freeze_and_elect_n2(world):
    """The leader dies while n2 is frozen. n2 wakes before it hears from the others."""
    world.process("n2").stop_acting()
    world.cut_power("n1")
    world.run(6.0)
    isolate(world, "n2")
    world.process("n2").act_again()
    world.run(0.1)
    rejoin(world, "n2")
    return elect(world, "n2")


@pytest.mark.parametrize("last_seen", ["a heartbeat", "the write", "a checkpoint"])
def test_a_key_expires_in_time_under_a_leader_that_was_frozen_as_a_follower(last_seen):
    world = cluster_with_key(2)
    store = world.store("n2")
    if last_seen == "a heartbeat":
        world.run(0.2)
    elif last_seen == "the write":
        world.clients.write(Put("lock", b"renewed", ttl_ms=2000), "n1")
        world.until(lambda: store.get("lock").value == b"renewed", 1.0, "n2 has the write")
    else:
        world.until(lambda: store.clock.covered, 1.0, "n2 has a checkpoint")
    freeze_and_elect_n2(world)
    world.run(1.0)
    assert exists(world)
    world.run(1.3)
    assert not exists(world)


def test_a_leader_that_was_frozen_as_a_follower_keeps_the_time_since_the_last_checkpoint():
    world = cluster_with_key(120)
    world.run(22.0)
    store = world.store("n2")
    assert not store.clock.covered
    node = freeze_and_elect_n2(world).node
    world.run(1.0)
    assert 120 - node.expires_in("lock", store.get("lock")) == pytest.approx(23.0, abs=0.5)


def test_a_rolling_restart_loses_no_time_and_all_nodes_agree():
    world = cluster_with_key(HOUR_S)
    world.run(4.0)
    for node_id in ("n2", "n3", "n1"):
        if node_id == "n1":
            transfer(world)
        world.restart(node_id)
        world.run(0.6)
        used = used_s(world)
        assert min(used) > 4.0
        assert max(used) - min(used) < 0.2
    check(world)


def pause(world):
    world.process("n2").stop_acting()
    world.run(2.0)
    propose(world, Put("new", b"1", ttl_ms=HOUR_S * 1000))
    world.run(2.0)
    world.process("n2").act_again()


def miss_a_snapshot(world):
    propose(world, Put("new", b"1", ttl_ms=HOUR_S * 1000))
    world.run(2.0)
    fall_behind(world, Traffic(world), "n2")


@pytest.mark.parametrize("absence", [pause, miss_a_snapshot])
def test_a_node_that_catches_up_agrees_with_the_leader_and_expires_keys_in_time(absence):
    world = cluster_with_key(7, **SMALL)
    absence(world)
    settle(world)
    world.run(0.5)
    used = used_s(world, "new")
    assert min(used) > 2.0
    assert max(used) - min(used) < 0.2
    elect(world, "n2")
    node = world.process("n2").node
    world.run(node.expires_in("lock", node.store.get("lock")) + 0.3)
    assert not exists(world)
    check(world)


@pytest.mark.parametrize("snapshot_entries", [1, None])
def test_a_long_ttl_needs_few_entries_and_loses_little_when_all_nodes_restart(snapshot_entries):
    world = cluster_with_key(HOUR_S, voters=1, snapshot_entries=snapshot_entries)
    before = world.store("n1").applied_index
    world.run(75.0)
    assert world.store("n1").applied_index - before == 2
    restart_of_all(world)
    world.run(0.1)
    assert 59.0 < used_s(world)[0] < 78.0


def test_an_idle_cluster_without_ttls_writes_nothing():
    world = cluster_with_key(0.1)
    world.run(0.5)
    before = world.store("n1").applied_index
    world.restart("n2")
    world.run(2.0)
    assert world.store("n1").applied_index == before
