"""The leader answers a lone client before it tells its followers of the commit."""

from __future__ import annotations

import pytest

from minicloud.kv.commands import Put
from minicloud.kv.watch.buffer import WatchedKeys
from minicloud.node.driver import MAX_ANSWERED_FIRST
from minicloud.raft import replication
from minicloud.raft.messages import Heartbeat
from tests.sim.stage import elect, leader_of, settle, world_of


@pytest.fixture
def world(monkeypatch):
    """A cluster whose leader, n1, announces no commit at its ticks."""
    world = world_of()
    elect(world, "n1")
    world.run(0.1)
    monkeypatch.setattr(replication, "tick", lambda raft, lead, missed: None)
    return world


def order_of_events(world, monkeypatch, writes=1, on_answer=lambda: None):
    """Submit writes, and return the leader's answers and its announcements of their commit, in order."""
    leader = leader_of(world)
    last_index = leader.raft.log.last_index + writes
    network = leader.node._driver.network
    send = network.send
    events = []

    def note_and_send(to, message):
        if isinstance(message, Heartbeat) and message.commit_index == last_index:
            events.append("announcement")
        return send(to, message)

    def answer(outcome):
        events.append("answer")
        on_answer()

    monkeypatch.setattr(network, "send", note_and_send)
    leader.run("test", lambda: [leader.node.submit(Put("k", b""), 1.0, answer) for _ in range(writes)])
    world.run(0.05)
    return events


def test_a_lone_client_is_answered_before_the_commit_is_announced(world, monkeypatch):
    assert order_of_events(world, monkeypatch) == ["answer", "announcement", "announcement"]


def test_watchers_on_followers_still_need_no_tick(world, monkeypatch):
    watches = [process.node.watch(WatchedKeys("k", is_prefix=False), lambda: None) for process in world.up]
    order_of_events(world, monkeypatch)
    assert [len(watch.take()) for watch in watches] == [1, 1, 1]


def test_followers_do_not_wait_for_the_answers_to_many_clients(world, monkeypatch):
    assert order_of_events(world, monkeypatch, writes=MAX_ANSWERED_FIRST + 1)[0] == "announcement"


def test_heartbeats_go_first_while_a_read_waits_for_them(world, monkeypatch):
    leader = leader_of(world)
    monkeypatch.setattr(replication, "_record_read_round", lambda raft, sender, round_number: None)
    leader.run("test", lambda: leader.node.begin_read(1.0, lambda error: None))
    assert order_of_events(world, monkeypatch)[0] == "announcement"


def test_a_client_may_write_again_from_its_answer(world, monkeypatch):
    node = leader_of(world).node
    order_of_events(world, monkeypatch, on_answer=lambda: node.submit(Put("next", b""), 1.0, lambda outcome: None))
    settle(world)
    assert all(process.node.store.get("next") is not None for process in world.up)
