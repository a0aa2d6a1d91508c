"""Watchers get every change of their keys once and in order, or must start over."""

from __future__ import annotations

from random import Random

import pytest

from minicloud.kv.commands import DeletePrefix, Put, PutMany
from minicloud.kv.watch.buffer import WatchedKeys
from tests.sim.scenarios.changes import another_leader
from tests.sim.stage import (
    ELECTION_S,
    SMALL,
    Traffic,
    check,
    elect,
    fall_behind,
    isolate,
    others,
    propose,
    rejoin,
    settle,
    some_follower,
    world_of,
)
from tests.sim.watchers import SimulatedWatcher, check_streams


def lost_leader(world):
    world.kill("n1")
    elect(world)
    world.start("n1")


def restart_of_all(world):
    for node_id in others(world):
        world.cut_power(node_id)
    for node_id in others(world):
        world.start(node_id)
    elect(world)


def partition(world):
    isolate(world, "n1")
    world.until(lambda: world.leader and world.leader.node_id != "n1", ELECTION_S, "another leader")
    propose(world, Put("k/isolated", b"1"))
    rejoin(world, "n1")
    settle(world)


def snapshot_for_a_follower(world):
    fall_behind(world, Traffic(world), some_follower(world))


@pytest.mark.parametrize(
    ("event", "begins_anew"),
    [
        (another_leader, False),
        (lost_leader, False),
        (restart_of_all, False),
        (partition, False),
        (snapshot_for_a_follower, True),
    ],
)
def test_a_watcher_sees_every_change_once_and_in_order(event, begins_anew):
    world = world_of(all_operations=True, **(SMALL if begins_anew else {}))
    elect(world, "n1")
    watchers = [
        SimulatedWatcher(world, WatchedKeys("k", is_prefix=True), number, Random(number)) for number in range(6)
    ]
    for _ in range(2):
        propose(world, PutMany((("k/a", b"1", 300), ("k/b", b"1", 0))))
        event(world)
        propose(world, DeletePrefix("k/b"))
    world.run(1.0)
    check(world)
    model = world.invariants.expected_store.model
    revision = model.applied_index
    for watcher in watchers:
        watcher.hurry()
    world.until(lambda: all(watcher.has_seen(revision) for watcher in watchers), 5.0, "watchers are up to date")
    for watcher in watchers:
        check_streams(watcher.streams, model)
    assert any(len(watcher.streams) > 1 for watcher in watchers) == begins_anew
    kinds = {change.kind for watcher in watchers for stream in watcher.streams for change in stream.changes}
    assert kinds == {"put", "delete", "expire"}
