"""Requests that wait for a lock, and the expiry of leases and tokens. The simulated clocks are up to 3 % off."""

import pytest
from twisted.internet.defer import CancelledError

from minicloud.kv.commands import (
    Acquire,
    ConsulSteps,
    CreateToken,
    Delete,
    Fence,
    GrantLease,
    IdempotentRequest,
    Leave,
    Put,
    RenewLease,
    Session,
    Step,
)
from minicloud.kv.outcomes import Acquired, NotAcquired
from minicloud.node.errors import NodeStopping, NotLeader, ProposalUnresolved, StoreFull
from minicloud.node.lock_waiters import ABSENCE_S, GRACE_S
from minicloud.raft.messages import AppendReply
from tests.sim.stage import Traffic, ask, elect, isolate, leader_of, propose_directly, result, world_of


@pytest.fixture
def world():
    world = world_of()
    elect(world, "n1")
    return world


def wait(world, ticket, wait_s=200.0):
    leader = leader_of(world)
    response = ask(leader, lambda: leader.node.acquire(Acquire("k", b"", 500_000, ticket, "queue"), wait_s, 5.0))
    world.run(0.1)
    return response


def store(world):
    return leader_of(world).node.store


@pytest.mark.medium
def test_each_acquisition_costs_three_entries_however_many_wait(world):
    responses = [wait(world, f"t{number}") for number in range(20)]
    for number, response in enumerate(responses):
        world.until(lambda response=response: response.is_there, 0.2, "the next waiter gets the lock")
        assert isinstance(response.result, Acquired)
        assert not any(later.is_there for later in responses[number + 1 :])
        propose_directly(world, Delete("k"))
    assert store(world).applied_index <= 3 * 20 + 6


@pytest.mark.thorough
def test_a_waiter_keeps_its_place_between_requests_without_a_log_entry(world):
    wait(world, "holder")
    assert wait(world, "first", wait_s=0.05).result == NotAcquired(True, store(world).get("k").revision)
    second = wait(world, "second")
    world.run(2 * GRACE_S)
    index = store(world).applied_index
    first = wait(world, "first")
    assert store(world).applied_index == index
    propose_directly(world, Delete("k"))
    world.run(0.2)
    assert (first.is_there, second.is_there) == (True, False)


def test_the_order_outlasts_a_change_of_leader(world):
    _holder, *old = [wait(world, ticket) for ticket in ("holder", "first", "second")]
    elect(world, "n2")
    world.run(0.1)
    assert all(isinstance(response.error, NotLeader) for response in old)
    propose_directly(world, Delete("k"))
    second, first = wait(world, "second"), wait(world, "first")
    assert (first.is_there, second.is_there) == (True, False)


@pytest.mark.thorough
def test_many_dead_waiters_delay_a_lock_by_one_grace(world):
    wait(world, "holder")
    for number in range(5):
        wait(world, f"dead{number}", wait_s=0.6)
    alive = wait(world, "alive")
    propose_directly(world, Delete("k"))
    world.until(lambda: alive.is_there, 0.6 + GRACE_S + 0.8, "the living waiter gets the lock")
    assert isinstance(alive.result, Acquired)
    assert not store(world).queues


@pytest.mark.thorough
def test_a_dead_waiter_is_removed_although_the_lock_stays_held():
    world = world_of(1)
    elect(world)
    wait(world, "holder")
    wait(world, "dead", wait_s=0)
    world.run(0.9 * ABSENCE_S)
    assert len(store(world).queues) == 1
    world.until(lambda: not store(world).queues, 0.2 * ABSENCE_S, "it is removed")


def test_when_the_first_waiter_leaves_the_next_has_its_turn(world):
    wait(world, "holder")
    wait(world, "first", wait_s=0)
    second = wait(world, "second")
    propose_directly(world, Delete("k"))
    result(world, leader_of(world).node.leave(Leave("k", ("first",), releases=True), 5.0))
    world.until(lambda: second.is_there, 0.1, "it gets the lock")


def test_a_request_ends_when_its_ticket_has_left_or_the_node_stops(world):
    _holder, left, stopped = [wait(world, ticket) for ticket in ("holder", "left", "stopped")]
    propose_directly(world, Leave("k", ("left",)))
    world.until(lambda: left.is_there, 0.5, "it ends")
    assert not left.result.is_queued
    leader_of(world).runner.stop()
    assert isinstance(stopped.error, NodeStopping)


def test_a_lease_keeps_its_keys_while_it_is_renewed_and_ends_across_an_election(world):
    lease = propose_directly(world, GrantLease(2000)).lease
    propose_directly(world, Put("k", b"", lease=lease))
    for _ in range(2):
        world.run(1.5)
        propose_directly(world, RenewLease(lease))
    world.run(1.0)
    elect(world, "n2")
    assert 0.5 < leader_of(world).node.expires_in("k", store(world).get("k")) < 1.1
    world.until(lambda: all(not process.node.store for process in world.up), 1.4, "the key goes")


def test_the_delay_of_a_session_and_a_token_run_out(world):
    session = propose_directly(world, GrantLease(500, session=Session(delay_ms=1000))).lease
    propose_directly(world, ConsulSteps((Step("lock", "k", session=session),)))
    propose_directly(world, CreateToken("app", b"d" * 32, ttl_ms=1500))
    world.run(1.3)
    assert (store(world).leases.is_delayed("k"), len(store(world).tokens)) == (True, 1)
    world.run(0.5)
    assert (store(world).leases.is_delayed("k"), len(store(world).tokens)) == (False, 0)


def test_a_full_store_takes_locks_but_no_more_data():
    world = world_of(1, store_limits=(("n1", 20_000),))
    elect(world)
    propose_directly(world, Put("filler", b"v" * 19_600))
    session = propose_directly(world, GrantLease(9000, session=Session())).lease
    assert not propose_directly(world, ConsulSteps((Step("lock", "consul", session=session),))).failures
    assert isinstance(wait(world, "native").result, Acquired)
    for data in (Put("new", b"", lease=session), ConsulSteps((Step("set", "new"),))):
        response = ask(leader_of(world), lambda data=data: leader_of(world).node.propose(data, 5.0))
        world.until(lambda response=response: response.is_there, 1.0)
        assert isinstance(response.error, StoreFull)


def test_the_queue_of_a_lock_is_no_way_into_a_full_store():
    world = world_of(1, store_limits=(("n1", 20_000),))
    elect(world)
    wait(world, "holder")
    leader = leader_of(world)
    bulky = ask(leader, lambda: leader.node.acquire(Acquire("k", b"v" * 100_000, 9000, "bulky", "queue"), 200.0, 5.0))
    small = wait(world, "small")
    propose_directly(world, Delete("k"))
    world.until(lambda: bulky.is_there, 1.0)
    assert isinstance(bulky.error, StoreFull)
    world.until(lambda: small.is_there, 2 * GRACE_S, "the next waiter gets the lock")
    assert isinstance(small.result, Acquired)


# The hand-over


def begin(world, command):
    leader = leader_of(world)
    return ask(leader, lambda: leader.node.propose(command, 5.0))


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    "release",
    [
        lambda fence: Delete("k"),
        lambda fence: Delete("k", fence=fence),
        lambda fence: IdempotentRequest("id", b"f" * 16, Delete("k", fence=fence)),
        lambda fence: Leave("k", ("holder",), releases=True),
    ],
)
def test_a_release_and_the_next_turn_commit_together(world, release):
    holder, first, second = [wait(world, ticket) for ticket in ("holder", "first", "second")]
    released = begin(world, release(Fence("k", holder.result.create_revision)))
    world.until(lambda: released.is_there, 0.1)
    assert first.result == Acquired(released.result.revision + 1, released.result.revision + 1)
    world.run(2 * GRACE_S)
    assert not second.is_there


@pytest.mark.parametrize(
    "command", [Delete("k", fence=Fence("k", 1)), Leave("k", ("other",), releases=True), Leave("k", ("holder",))]
)
def test_what_releases_nothing_costs_the_waiter_no_entry(world, command):
    _holder, first = wait(world, "holder"), wait(world, "first")
    index = store(world).applied_index
    propose_directly(world, command)
    world.run(0.1)
    assert (first.is_there, store(world).applied_index) == (False, index + 1)


@pytest.mark.thorough
def test_a_waiter_keeps_its_place_if_the_release_fails_after_all(world):
    holder, first, second = [wait(world, ticket) for ticket in ("holder", "first", "second")]
    fence = Fence("k", holder.result.create_revision)
    propose_directly(world, IdempotentRequest("id", b"f" * 16, Put("other", b"")))
    propose_directly(world, IdempotentRequest("id", b"g" * 16, Delete("k", fence=fence)))
    world.run(2 * GRACE_S)
    assert (first.is_there, store(world).get("k").create_revision) == (False, fence.create_revision)
    propose_directly(world, Delete("k", fence=fence))
    assert isinstance(first.result, Acquired) and not second.is_there


def test_a_release_gives_nothing_to_a_waiter_without_a_request_or_to_the_one_behind_it(world):
    wait(world, "holder")
    wait(world, "away", wait_s=0)
    second = wait(world, "second")
    propose_directly(world, Delete("k"))
    world.run(0.2)
    assert store(world).is_free("k") and not second.is_there


def test_a_release_gives_nothing_to_a_waiter_that_is_leaving(world):
    _holder, first, second = [wait(world, ticket) for ticket in ("holder", "first", "second")]
    begin(world, Leave("k", ("first",), releases=True))
    begin(world, Delete("k"))
    world.run(0.1)
    assert isinstance(first.result, NotAcquired) and isinstance(second.result, Acquired)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("comes_back", ["never", "at once", "later"])
def test_a_waiter_that_goes_during_the_release_delays_the_lock_like_any_dead_waiter(world, comes_back):
    wait(world, "holder")
    leader = leader_of(world)
    request = leader.node.acquire(Acquire("k", b"", 500_000, "first", "queue"), 200.0, 5.0)
    request.addErrback(lambda failure: failure.trap(CancelledError))
    second, traffic = wait(world, "second"), Traffic(world)
    replies = traffic.hold(AppendReply)
    begin(world, Delete("k"))
    world.run(0.02)
    request.cancel()
    again = wait(world, "first") if comes_back == "at once" else None
    replies.end()
    for sent in replies.held:
        traffic.deliver(sent)
    world.run(0.5 * GRACE_S)
    again = wait(world, "first") if comes_back == "later" else again
    assert not second.is_there
    world.run(GRACE_S)
    holder = again or second
    assert store(world).get("k").create_revision == holder.result.create_revision
    assert second.is_there == (comes_back == "never")


def test_a_waiter_keeps_its_place_if_the_release_reaches_a_leader_that_is_cut_off(world):
    _holder, first, _second = [wait(world, ticket) for ticket in ("holder", "first", "second")]
    isolate(world, "n1")
    begin(world, Delete("k"))
    world.until(lambda: first.is_there, GRACE_S / 2, "the waiter can look for the new leader")
    assert isinstance(first.error, ProposalUnresolved)
    world.until(lambda: world.leader is not None and world.leader.node_id != "n1", 2.0)
    propose_directly(world, Delete("k"))
    second, first = wait(world, "second"), wait(world, "first")
    assert (first.is_there, second.is_there) == (True, False)
