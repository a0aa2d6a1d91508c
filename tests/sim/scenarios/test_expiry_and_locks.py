"""Repeated requests, expiring keys and lost locks.

In all of them, the simulator compares each store with the model after each entry, and the age of each expired key with its TTL.
"""

from __future__ import annotations

import pytest

from minicloud.backups.format import NDJSON_TYPE as NDJSON
from minicloud.client.routing.timeouts import READ_TIMEOUT_S
from minicloud.kv.commands import Add, Delete, Fence, IdempotentRequest, Precondition, Put
from minicloud.kv.outcomes import AddDone, DeleteDone, FenceLost, KeyReused, PreconditionNotMet, PutDone
from minicloud.node import admission
from minicloud.node.housekeeping import expiry
from minicloud.raft.messages import Heartbeat, TimeoutNow, VoteReply
from tests.sim.scenarios.changes import another_leader, restart_of_all
from tests.sim.stage import (
    ELECTION_S,
    SMALL,
    Traffic,
    ask,
    check,
    elect,
    fall_behind,
    isolate,
    others,
    propose,
    read,
    rejoin,
    settle,
    succeeded,
    world_of,
)
from tests.support.download import Download
from tests.support.memory_http import encode_request
from tests.support.world import RealWorld


def cluster(**settings):
    world = world_of(all_operations=True, **settings)
    elect(world, "n1")
    return world


def nothing(world):
    pass


def leader_that_got_a_snapshot(world):
    fall_behind(world, Traffic(world), "n2")
    settle(world)
    assert world.process("n2").raft.snapshot is not None
    elect(world, "n2")


@pytest.mark.parametrize("event", [nothing, another_leader, restart_of_all, leader_that_got_a_snapshot])
def test_a_request_with_an_idempotency_key_is_applied_once(event):
    world = cluster(**SMALL)
    add = IdempotentRequest("one", b"add 1", Add("n", 1))
    create = IdempotentRequest("two", b"create", Put("n", b"0", Precondition(exists=False)))
    first, refused = propose(world, add), propose(world, create)
    assert (first.value, type(refused)) == (1, PreconditionNotMet)
    propose(world, Delete("n"))
    event(world)
    for node_id in others(world):
        assert propose(world, add, via=node_id) == first
        assert propose(world, create, via=node_id) == refused, "although the key does not exist now"
    assert read(world, "n") == 0
    assert propose(world, IdempotentRequest("one", b"add 2", Add("n", 2))) == KeyReused(first.revision)
    check(world)


def test_a_retry_through_the_next_leader_gets_the_outcome_of_the_first_attempt():
    world = cluster()
    traffic = Traffic(world)
    add = IdempotentRequest("one", b"add 1", Add("n", 1))
    world.clients.response_loss = 1.0
    lost = world.clients.write(add, "n1")
    world.until(lambda: lost.is_settled, 3.0, "the client gives up")
    world.clients.response_loss = 0.0
    assert lost.status == "unknown"
    world.kill("n1")
    traffic.only_candidate("n2")
    elect(world)
    assert propose(world, add, via="n3") == AddDone(world.store("n2").get("n").revision, 1, created=True)
    check(world)


@pytest.fixture
def short_memory(monkeypatch):
    """Outcomes are forgotten after two seconds, so that the simulation is quick."""
    monkeypatch.setattr(expiry, "OUTCOME_S", 2.0)
    monkeypatch.setattr(admission, "LONG_PAUSE_S", 1.0)


@pytest.mark.usefixtures("short_memory")
@pytest.mark.parametrize("reads_first", [True, False])
def test_a_request_that_waited_in_a_paused_node_is_not_applied_after_its_retry(reads_first):
    """A request waits in the socket of a paused follower. A retry through the leader has succeeded meanwhile, and so has a later write.
    The follower continues when the outcome is forgotten. It may first read its sockets, or first call its timers."""
    world = world_of()
    elect(world, "n1")
    servers, follower = RealWorld(world, forward_writes=True), world.process("n2")
    follower.stop_acting()
    servers.put("k", b"1", headers={"Idempotency-Key": "one"})
    servers.put("k", b"2")
    world.until(lambda: not world.store("n1").outcomes, 10.0, "the outcome is forgotten")
    waiting = servers.connect("n2")
    if not reads_first:
        follower.act_again()
    waiting.request("PUT", "/kv/k", {"Idempotency-Key": "one"}, b"1")
    follower.act_again()
    response = waiting.response()
    assert servers.value("k") == b"2"
    assert (response.code, response.json["retryable"]) == (503, True)
    world.run(1.1 * admission.AFTER_PAUSE_S)
    servers.put("k", b"3", headers={"Idempotency-Key": "two"}, node="n2")


@pytest.mark.usefixtures("short_memory")
def test_a_request_that_waited_while_a_node_loaded_its_data_is_not_applied_after_its_retry():
    """The port of a starting node is bound first. A request waits there until the outcome of its retry is forgotten."""
    world = world_of()
    elect(world, "n1")
    world.kill("n2")
    world.machines["n2"].load_s = 6.0
    follower = world.start("n2")
    servers = RealWorld(world, forward_writes=True)
    servers.put("k", b"1", headers={"Idempotency-Key": "one"})
    servers.put("k", b"2")
    world.until(lambda: not follower.is_held, 10.0, "the data is loaded")
    assert not world.store("n1").outcomes
    waiting = servers.connect("n2")
    waiting.request("PUT", "/kv/k", {"Idempotency-Key": "one"}, b"1")
    response = waiting.response()
    assert servers.value("k") == b"2"
    assert (response.code, response.json["retryable"]) == (503, True)


@pytest.mark.parametrize(("load_s", "first_status"), [(1.0, 200), (2.0, 503)])
def test_an_import_is_refused_only_after_a_slow_start_and_only_briefly(load_s, first_status):
    world = world_of()
    elect(world, "n1")
    world.kill("n2")
    world.machines["n2"].load_s = load_s
    follower = world.start("n2")
    servers = RealWorld(world, forward_writes=True)
    world.until(lambda: not follower.is_held and follower.node.follows_another_node, 10.0, "it knows the leader")

    def import_status():
        connection = servers.connect("n2")
        connection.request("POST", "/kv", {"Content-Type": NDJSON}, b'{"key":"k","value":"1"}\n')
        return connection.response().code

    assert import_status() == first_status
    world.run(1.1 * admission.AFTER_PAUSE_S)
    assert import_status() == 200


@pytest.mark.parametrize(("has_begun", "pause_s"), [(False, READ_TIMEOUT_S), (True, 1.1 * admission.LONG_PAUSE_S)])
@pytest.mark.parametrize("target", ["/raft/restore?replace", "/kv"])
def test_a_restore_or_import_that_waited_in_a_paused_node_does_not_overwrite_later_writes(target, has_begun, pause_s):
    """All of it, or its end, waits in the socket of the node. Clients repeat both through another node if one is silent: a short import
    after READ_TIMEOUT_S."""
    world = world_of()
    elect(world, "n1")
    servers, follower = RealWorld(world, forward_writes=True), world.process("n2")
    servers.put("k", b"1")
    body = (
        Download(servers, "", path="/raft/backup").body()
        if target == "/raft/restore?replace"
        else b'{"key":"k","value":"1"}\n'
    )
    request = encode_request("POST", target, {"Content-Type": NDJSON}, body)
    waiting = servers.connect("n2")
    waiting.methods.append("POST")
    early = request[:-10] if has_begun else b""
    waiting.send(early)
    for _ in range(10):
        servers.pump()
    follower.stop_acting()
    servers.put("k", b"2")
    world.run(pause_s)
    waiting.send(request[len(early) :])
    follower.act_again()
    response = waiting.response()
    servers.pass_time(1.0)
    assert servers.value("k") == b"2"
    assert (response.code, response.json["retryable"]) == (503, True)


@pytest.mark.usefixtures("short_memory")
@pytest.mark.parametrize(
    "request_parts",
    [
        ("PUT", "/kv/k", {"Idempotency-Key": "one"}, b"1"),
        ("POST", "/kv", {"Content-Type": NDJSON}, b'{"key":"k","value":"1"}'),
    ],
    ids=["put", "import"],
)
def test_a_request_that_waited_for_a_leader_in_a_paused_node_is_not_forwarded_after_its_retry(request_parts):
    """A follower has lost its leader, and keeps a request until it knows one. Then it is paused. A retry through the leader has succeeded
    meanwhile, and so has a later write. The first message that the follower reads after the pause names the leader."""
    world = world_of()
    elect(world, "n1")
    servers, follower = RealWorld(world, forward_writes=True), world.process("n2")
    isolate(world, "n2")
    world.until(lambda: follower.node.leader is None, ELECTION_S, "it has lost its leader")
    waiting = servers.connect("n2")
    waiting.request(*request_parts)
    world.run(0.01)
    assert follower.node._driver.proposals.pending == 1
    follower.stop_acting()
    rejoin(world, "n2")
    servers.put("k", b"1", headers={"Idempotency-Key": "one"})
    servers.put("k", b"2")
    world.until(lambda: not world.store("n1").outcomes, 10.0, "the outcome is forgotten")
    leader = world.process("n1").raft
    heartbeat = Heartbeat(leader.current_term, 0)
    follower._backlog.insert(0, ("sent", follower.runner.link_events.message_received, ("n1", heartbeat)))
    follower.act_again()
    response = waiting.response()
    assert servers.value("k") == b"2"
    assert (response.code, response.json["retryable"]) == (503, True)


@pytest.mark.usefixtures("short_memory")
def test_a_retry_that_waited_in_a_paused_leader_is_not_applied_again():
    """The only node was paused after it had applied the first attempt, until it would forget the outcome."""
    world = cluster(voters=1)
    leader = world.process("n1")
    add = IdempotentRequest("one", b"add 1", Add("n", 1))
    propose(world, add)
    world.run(1.5)
    leader.stop_acting()
    world.run(0.1)
    retry = world.clients.write(add, "n1")
    world.run(3.0)
    leader.act_again()
    world.run(1.0)
    assert retry.is_settled
    assert world.store("n1").get("n").value == b"1"
    check(world)


def lives(world, seconds):
    """Return whether the key "k" still exists on all nodes after that time."""
    world.run(seconds)
    return all(process.node.store.get("k") is not None for process in world.up)


@pytest.mark.parametrize("event", [another_leader, restart_of_all])
def test_a_key_has_the_rest_of_its_ttl_after_a_change_of_leader_and_a_restart(event):
    world = cluster()
    propose(world, Put("k", b"1", ttl_ms=2000))
    assert lives(world, 1.5)
    event(world)
    assert lives(world, 0.2)
    world.until(lambda: not any(process.node.store.get("k") for process in world.up), 1.0, "it expires")
    check(world)


def test_a_leader_that_is_elected_again_expires_the_keys_that_were_due():
    """A ttl runs out during a leadership transfer, so the Expire waits. The target loses its election, and the old leader wins the next."""
    world = cluster(election_timeout_ms=(250, 500), heartbeat_ms=50)
    traffic, leader = Traffic(world), world.process("n1")
    propose(world, Put("k", b"v", ttl_ms=100))
    timeout_now = traffic.hold(TimeoutNow)
    ask(leader, lambda: leader.node.transfer("n2", 5.0))
    world.until(lambda: leader.node._driver.proposals.pending, ELECTION_S, "an Expire waits")
    traffic.hold(VoteReply, target="n2")
    traffic.only_candidate("n1")
    term = leader.raft.current_term
    traffic.deliver(timeout_now.held[0])
    world.until(lambda: leader.raft.current_term > term and leader.raft.lead, ELECTION_S, "n1 leads again")
    world.until(lambda: leader.node.store.get("k") is None, 2 * expiry.RETRY_S, "the key expires")
    check(world)


def test_a_key_that_is_renewed_does_not_expire_and_keeps_its_create_revision():
    world = cluster()
    created = propose(world, Put("k", b"1", ttl_ms=400)).revision
    for _ in range(10):
        world.run(0.2)
        assert propose(world, Put("k", b"1", ttl_ms=400)).created is False
    assert world.store("n1").get("k").create_revision == created
    propose(world, Put("k", b"1"))
    assert lives(world, 1.0), "a put without a TTL makes it permanent"
    check(world)


def acquire(world, via=None, ttl_ms=500):
    """Take the lock "lock". Return its fence, or None if another client holds it."""
    outcome = propose(world, Put("lock", b"1", Precondition(exists=False), ttl_ms), via)
    return Fence("lock", outcome.revision) if isinstance(outcome, PutDone) else None


def test_a_client_that_has_lost_its_lock_cannot_write():
    world = cluster()
    first = acquire(world)
    assert acquire(world) is None
    assert isinstance(propose(world, Put("k", b"1", fence=first)), PutDone)
    second = None
    while second is None:
        world.run(0.05)
        second = acquire(world)
    assert isinstance(propose(world, Put("k", b"2", fence=second)), PutDone)
    lost = FenceLost("lock", second.create_revision)
    assert propose(world, Put("k", b"1", fence=first)) == lost
    assert propose(world, Put("lock", b"1", ttl_ms=500, fence=first)) == lost, "nor can it renew the next holder's lock"
    assert propose(world, Delete("lock", fence=first)) == lost, "nor release it"
    assert isinstance(propose(world, Delete("lock", fence=second)), DeleteDone)
    check(world)


def test_a_delayed_write_is_rejected_once_the_lock_has_a_new_holder():
    """A leader that is cut off has the first holder's write in its log. The client sends it again to the next leader."""
    world = cluster()
    first = acquire(world, ttl_ms=300)
    settle(world)
    isolate(world, "n1")
    late = world.clients.write(IdempotentRequest("late", b"", Put("k", b"1", fence=first)), "n1")
    world.until(lambda: world.leader and world.leader.node_id != "n1", ELECTION_S, "another leader")
    second = None
    while second is None:
        world.run(0.05)
        second = acquire(world)
    rejoin(world, "n1")
    assert isinstance(propose(world, Put("k", b"2", fence=second)), PutDone)
    retried = succeeded(world, world.clients.write(IdempotentRequest("late", b"", Put("k", b"1", fence=first)), "n1"))
    assert retried.outcome == FenceLost("lock", second.create_revision)
    assert late.status != "done"
    assert read(world) == 2
    check(world)
