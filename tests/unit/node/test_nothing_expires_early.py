"""Keys and remembered outcomes last for their whole time, and locks still expire under load."""

import pytest

from minicloud.kv.commands import Acquire, Add, Expire, GrantLease, IdempotentRequest, Precondition, Put, PutMany
from minicloud.node.errors import NotLeader
from minicloud.node.housekeeping import expiry
from minicloud.node.writes import proposals
from minicloud.raft.messages import AppendEntries
from tests.sim.stage import Traffic, ask, elect, propose_directly, settle, some_follower, world_of

OUTCOME_S = 0.5


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(expiry, "OUTCOME_S", OUTCOME_S)
    monkeypatch.setattr(expiry, "SAMPLE_S", 0.05)
    world = world_of(voters=1)
    elect(world)
    return world


def add_once(world, request_id):
    return propose_directly(world, IdempotentRequest(request_id, b"", Add("counter", 1))).value


def test_a_renewed_key_gets_its_whole_ttl_again(world):
    for _ in range(3):
        propose_directly(world, Put("k", b"", ttl_ms=200))
        world.run(0.15)
        assert world.store("n1").get("k") is not None


def test_a_key_that_is_renewed_while_its_timer_is_outdated_does_not_expire(world, monkeypatch):
    monkeypatch.setattr(expiry, "MAX_KEYS_PER_TICK", 1)
    propose_directly(world, Put("k", b"", ttl_ms=100))
    world.run(0.05)
    propose_directly(world, PutMany(tuple((f"backlog/{number}", b"", 60_000) for number in range(50))))
    propose_directly(world, Put("k", b"", ttl_ms=300))
    world.run(0.25)
    assert world.store("n1").get("k") is not None


def test_an_outcome_is_not_forgotten_together_with_an_older_one(world):
    add_once(world, "older")
    world.run(0.5 * OUTCOME_S)
    value = add_once(world, "newer")
    world.run(0.9 * OUTCOME_S)
    assert world.store("n1").outcomes.get("older") is None
    assert add_once(world, "newer") == value


@pytest.mark.parametrize("limit", ["MAX_PENDING", "MAX_UNCOMMITTED_BYTES"])
def test_an_overloaded_leader_still_removes_expired_keys(world, monkeypatch, limit):
    propose_directly(world, Put("k", b"", ttl_ms=100))
    monkeypatch.setattr(proposals, "SMALL_BYTES", -1)
    monkeypatch.setattr(proposals, limit, -1)
    world.run(0.2)
    assert world.store("n1").get("k") is None


def test_an_expiry_goes_ahead_of_waiting_writes(world):
    leader = world.leader
    waiting = ask(leader, lambda: leader.node.propose(Put("k", b""), 1.0))
    expired = propose_directly(world, Expire())
    assert expired.revision < waiting.result.revision


def test_an_expiry_that_was_decided_in_one_term_is_not_proposed_in_the_next():
    world = world_of()
    leader = elect(world)
    response = ask(leader, lambda: leader.node.propose(Expire(), 10.0))
    leader.raft.step_down()
    leader.node._driver.fail_overdue()
    assert isinstance(response.error, NotLeader)


def test_a_key_that_is_made_permanent_does_not_expire(world):
    propose_directly(world, Put("k", b"", ttl_ms=100))
    world.run(0.05)
    propose_directly(world, Put("k", b""))
    world.run(0.2)
    assert world.store("n1").get("k") is not None


def test_only_the_leader_proposes_an_expiry(monkeypatch):
    world = world_of()
    elect(world)
    follower = world.process(some_follower(world))
    propose_directly(world, Put("k", b"", ttl_ms=100))
    settle(world)
    Traffic(world).hold(AppendEntries)
    proposed = []
    monkeypatch.setattr(follower.node, "submit", lambda command, *_: proposed.append(command))
    world.run(0.2)
    assert proposed == []


def test_locks_and_leases_expire_ahead_of_many_overdue_keys(world, monkeypatch):
    store = world.store("n1")
    propose_directly(world, PutMany(tuple((f"bulk/{number}", b"", 100) for number in range(100))))
    propose_directly(world, Acquire("lock", b"", 150, "ticket"))
    propose_directly(world, Put("plain lock", b"", Precondition(exists=False), ttl_ms=150))
    propose_directly(world, GrantLease(150))
    world.run(0.05)
    monkeypatch.setattr(expiry, "MAX_KEYS_PER_TICK", 1)
    store.ttl_changes += ["lock", "plain lock"]  # A backlog queues their timers a second time.
    world.run(0.25)
    assert store.get("bulk/99") is not None
    assert (store.get("lock"), store.get("plain lock"), list(store.leases)) == (None, None, [])
