"""An idle node does its chores less often, and a busy one at each tick."""

import pytest

from minicloud.node.housekeeping.expiry import Expiry
from minicloud.node.housekeeping.verification import Verifier
from minicloud.node.reads import Reads
from minicloud.node.settings import TICK_S
from minicloud.node.ticker import REST_MS
from minicloud.node.upkeep import CHORES_S
from minicloud.storage.storage import Storage
from tests.sim.stage import elect, leader_of, world_of, write


@pytest.fixture
def world():
    world = world_of(1, election_timeout_ms=(500, 1000), heartbeat_ms=100)
    elect(world)
    world.run(2 * CHORES_S)
    return world


@pytest.fixture
def chores(world, monkeypatch):
    """The applied index at each run of the chores."""
    indexes = []
    monkeypatch.setattr(Verifier, "tick", lambda verifier, store: indexes.append(store.applied_index))
    return indexes


def test_an_idle_node_skips_most_chores_but_no_tick_of_raft(world, chores):
    raft = leader_of(world).raft
    before = raft.tick_count
    world.run(1.0)
    assert len(chores) == pytest.approx(10, abs=1)
    assert raft.tick_count - before == pytest.approx(100, abs=2)


@pytest.mark.parametrize("part", [Expiry, Reads])
def test_an_idle_node_serves_ttls_and_reads_after_each_rest(world, monkeypatch, part):
    world.run(1.0)
    calls = []
    monkeypatch.setattr(part, "tick", lambda *arguments: calls.append(arguments))
    world.run(20 * REST_MS / 1000)
    assert len(calls) == pytest.approx(20, abs=1)


def test_the_chores_follow_each_write_at_the_next_tick(world, chores):
    for _ in range(3):
        write(world)
        world.run(1.5 * TICK_S)
        assert chores[-1] == leader_of(world).node.store.applied_index


@pytest.mark.parametrize(("owner", "name"), [(Storage, "has_garbage"), (Verifier, "is_running")])
def test_work_in_progress_is_served_at_each_tick(world, chores, monkeypatch, owner, name):
    monkeypatch.setattr(owner, name, True)
    world.until(lambda: chores, 2 * CHORES_S)
    chores.clear()
    world.run(20 * TICK_S)
    assert len(chores) == pytest.approx(20, abs=1)


def test_the_chores_follow_a_change_of_role_when_the_node_next_wakes_up(world, chores):
    world.until(lambda: chores, 2 * CHORES_S)
    leader_of(world).raft.step_down()
    world.run(REST_MS / 1000 + TICK_S / 2)
    assert len(chores) > 1
