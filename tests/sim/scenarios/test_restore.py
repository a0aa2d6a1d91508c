"""Crashes during a restore. All nodes end with the old store, or all with the new one."""

from __future__ import annotations

import pytest

from minicloud.kv.commands import Abandon, Put, Restore, Stage
from minicloud.kv.outcomes import RestoreDone, RestoreLost, StageDone
from minicloud.kv.ranges import KeyRange
from minicloud.kv.watch.buffer import Position, WatchedKeys
from minicloud.node.errors import ChangesCompacted
from minicloud.node.housekeeping import stalled_restores
from tests.sim.stage import (
    ELECTION_S,
    SMALL,
    Traffic,
    ask,
    check,
    elect,
    fall_behind,
    leader_of,
    others,
    propose_directly,
    settle,
    some_follower,
    world_of,
)

OLD = {f"old {number}": b"old" for number in range(4)}
NEW = {f"new {number}": b"new" for number in range(12)}
PARTS = [
    Stage("r", begin, tuple((key, value, 0) for key, value in sorted(NEW.items())[begin : begin + 2]))
    for begin in range(0, len(NEW), 2)
]


def start():
    world = world_of(**SMALL)
    elect(world, "n1")
    for key, value in OLD.items():
        propose_directly(world, Put(key, value))
    settle(world)
    return world


def contents(process):
    return {key: record.value for key, record in process.node.store.items(KeyRange())}


def is_old_or_new(world):
    """Return whether each store has only old keys or exactly the new ones. A restarted node lacks old keys until it has applied its log."""
    return all(found == NEW or found.items() <= OLD.items() for found in map(contents, world.up))


def run_checked(world, seconds):
    """Let time pass, and check all stores after each step."""
    until_s = world.clock.rightNow + seconds
    world.until(lambda: not is_old_or_new(world) or world.clock.rightNow >= until_s, seconds + 1, "time passes")
    assert is_old_or_new(world)


@pytest.mark.parametrize("crash", ["leader", "follower", "power of all"])
@pytest.mark.parametrize("turns", range(4))
def test_a_crash_in_the_middle_of_a_restore_leaves_the_old_store_or_the_new_one(crash, turns):
    """The crash comes while the last part is staged, or while the Restore is replicated or applied."""
    world = start()
    for part in PARTS[:-1]:
        assert isinstance(propose_directly(world, part), StageDone)
    leader = leader_of(world)
    asked = ask(leader, lambda: leader.node.propose(PARTS[-1], 5.0))
    if turns:
        world.until(lambda: asked.is_there, ELECTION_S, "all is staged")
        asked = ask(leader, lambda: leader.node.propose(Restore("r", len(NEW)), 5.0))
        run_checked(world, 0.001 * (turns - 1))
    for node_id in {"leader": ["n1"], "follower": ["n2"], "power of all": ["n1", "n2", "n3"]}[crash]:
        world.cut_power(node_id)
    run_checked(world, 0.5)
    for node_id in sorted(world.machines):
        world.start(node_id)
    run_checked(world, 3.0)
    elect(world)
    settle(world)
    found = [contents(process) for process in world.up]
    assert len(found) == 3
    assert found in ([OLD] * 3, [NEW] * 3)
    if isinstance(asked.result, RestoreDone):
        assert found == [NEW] * 3, "an acknowledged restore must not be lost"
    check(world)


def test_a_restore_continues_under_a_new_leader_and_after_a_snapshot():
    world = start()
    for part in PARTS[:3]:
        propose_directly(world, part)
    follower = some_follower(world)
    fall_behind(world, Traffic(world), follower)
    settle(world)
    assert world.store(follower).staged.records.count == 6
    elect(world, others(world, "n1")[0])
    for part in PARTS[3:]:
        propose_directly(world, part)
    assert isinstance(propose_directly(world, Restore("r", len(NEW))), RestoreDone)
    settle(world)
    assert [contents(process) for process in world.up] == [NEW] * 3
    check(world)


def test_watchers_on_all_nodes_must_start_over_after_a_restore():
    world = start()
    for part in PARTS:
        propose_directly(world, part)
    keys = WatchedKeys("", is_prefix=True)
    watches = [process.node.watch(keys, lambda: None) for process in world.up]
    revision = propose_directly(world, Restore("r", len(NEW))).revision
    propose_directly(world, Put("k", b""))
    settle(world)
    for process, watch in zip(world.up, watches, strict=True):
        with pytest.raises(ChangesCompacted):
            watch.take()
        resumed = process.node.watch(keys, lambda: None, Position(revision))
        assert [change.key for change in resumed.take()] == ["k"]
    check(world)


def test_the_keys_of_an_abandoned_restore_are_dropped(monkeypatch):
    monkeypatch.setattr(stalled_restores, "SILENCE_S", 1.0)
    world = start()
    for part in PARTS[:3]:
        propose_directly(world, part)
        world.run(0.8)
    assert all(process.node.store.staged is not None for process in world.up)
    world.run(0.6)
    assert all(process.node.store.staged is None for process in world.up)
    assert propose_directly(world, PARTS[3]) == RestoreLost()
    assert propose_directly(world, Abandon("r")).staged == 0
    check(world)
