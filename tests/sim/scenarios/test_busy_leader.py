"""A busy leader answers its clients together. It delays the news of a commit, but not for a follower on which clients wait."""

from __future__ import annotations

import pytest
from twisted.internet.defer import gatherResults

from minicloud.kv.commands import Put
from minicloud.kv.watch.buffer import WatchedKeys
from minicloud.raft import replication
from minicloud.raft.messages import Heartbeat
from tests.sim.stage import Traffic, ask, elect, world_of, write


@pytest.fixture
def world(monkeypatch):
    """A cluster whose leader, n1, is always busy, and announces no commit at its ticks."""
    world = world_of()
    elect(world, "n1")
    monkeypatch.setattr(replication, "BUSY_COMMITS", -1)
    monkeypatch.setattr(replication, "tick", lambda raft, lead, missed: None)
    return world


def process_of(world, node_id):
    return next(process for process in world.up if process.node_id == node_id)


def test_a_watcher_on_a_follower_waits_for_no_tick(world):
    traffic, woken = Traffic(world), []
    process_of(world, "n2").node.watch(WatchedKeys("k", is_prefix=False), lambda: woken.append(True))
    write(world, "k")
    world.until(lambda: woken, 0.2, "the watcher learns of the write")
    assert not traffic.messages(Heartbeat, target="n3")


def test_a_read_with_a_minimum_revision_waits_for_no_tick(world):
    revision = write(world, "k").outcome.revision
    follower = process_of(world, "n2")
    world.until(lambda: follower.raft.log.stable_index == revision, 0.2, "the follower has the entry")
    assert follower.node.store.revision < revision
    response = ask(follower, lambda: follower.node.wait_applied(revision, 1.0))
    world.until(lambda: response.is_there, 0.2, "the read ends")
    assert response.error is None


def test_the_clients_of_one_round_are_called_back_together(world):
    leader, rounds, outcomes = process_of(world, "n1"), [], []

    def together(respond):
        before = len(outcomes)
        respond()
        rounds.append(len(outcomes) - before)

    leader.runner.respond_together(together)
    ask(
        leader,
        lambda: gatherResults([leader.node.propose(Put(key, b""), 1.0).addBoth(outcomes.append) for key in "abc"]),
    )
    world.until(lambda: len(outcomes) == 3, 0.2, "the writes end")
    assert rounds == [3]
