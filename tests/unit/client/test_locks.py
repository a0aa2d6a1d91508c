"""Locks with the real routes of a simulated cluster, on its clock."""

from collections.abc import Coroutine
from contextlib import suppress
from typing import Any

import pytest
from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.protocol import Factory, Protocol
from twisted.web.client import Agent

from minicloud.client import LeaseLost, LockLost, LockTaken, OutcomeUnknown, TwistedClient, Unavailable
from minicloud.client.locks import LockState
from minicloud.node.errors import UpgradeNeeded
from tests.sim.stage import rejoin
from tests.support.scripted_servers import Network, document
from tests.support.world import TURN_S, RealWorld, new_cluster

TTL_S = 3.0
TURNS = 60_000


class LockWorld(RealWorld):
    def client(self) -> TwistedClient:
        """Return a client that begins at a follower."""
        agent = Agent.usingEndpointFactory(self.clock, self.network)
        return TwistedClient([self.member("follower").http_addr], reactor=self.clock, agent=agent, random=lambda: 1.0)

    def lock(self, timeout_s: float | None = None) -> LockState:
        """Return the lock for another client."""
        client = self.client()
        return LockState(client._session, "lock", TTL_S, b"me", timeout_s)

    def pass_time(self, seconds: float) -> None:
        """Run the nodes and the clients."""
        for _ in range(round(seconds / TURN_S)):
            self.pump()

    def start(self, work: Coroutine[Any, Any, Any]) -> Deferred[Any]:
        begun = Deferred.fromCoroutine(work)
        self.pump()
        return begun

    def result(self, work: Coroutine[Any, Any, Any] | Deferred[Any]) -> Any:
        outcome: list[Any] = []
        (work if isinstance(work, Deferred) else self.start(work)).addBoth(outcome.append)
        for _ in range(TURNS):
            if outcome:
                break
            self.pump()
        assert outcome
        if hasattr(outcome[0], "raiseException"):
            outcome[0].raiseException()
        return outcome[0]


@pytest.fixture
def world() -> LockWorld:
    return LockWorld(new_cluster())


def test_the_next_client_gets_a_lock_when_it_is_released(world: LockWorld) -> None:
    first, second = world.lock(), world.lock()
    world.result(first.acquire())
    waiting = world.start(second.acquire())
    world.pass_time(TTL_S / 2)
    assert not waiting.called
    world.result(first.release())
    world.result(waiting)
    assert second.fence.startswith("lock:")


@pytest.mark.thorough
def test_a_lock_that_is_renewed_does_not_expire(world: LockWorld) -> None:
    first, second = world.lock(), world.lock(timeout_s=4 * TTL_S)
    world.result(first.acquire())
    keeping = world.start(first.keep())
    with pytest.raises(LockTaken):
        world.result(second.acquire())
    assert not keeping.called
    keeping.addErrback(lambda _: None)
    keeping.cancel()
    world.result(first.release())


def test_a_holder_that_sleeps_too_long_loses_the_lock(world: LockWorld) -> None:
    first, second = world.lock(), world.lock()
    world.result(first.acquire())
    old_fence = first.fence
    world.result(second.acquire())
    with pytest.raises(LockLost, match="not held with that create_revision"):
        world.result(world.client().put("k", b"v", fence=old_fence))
    with pytest.raises(LockLost):
        world.result(first.renew())
    with pytest.raises(LockLost):
        _ = first.fence
    world.result(world.client().put("k", b"v", fence=second))


def test_a_holder_gives_up_when_the_lock_may_have_expired_without_a_quorum(world: LockWorld) -> None:
    lock = world.lock()
    world.result(lock.acquire())
    started_at = world.clock.seconds()
    keeping = world.start(lock.keep())
    world.lose_leader()
    with pytest.raises(LockLost, match="could not be renewed in time"):
        world.result(keeping)
    assert world.clock.seconds() - started_at < TTL_S + 0.1


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("delay_s", [None, 2.0], ids=["by default", "with a lock-delay"])
def test_a_lock_delay_postpones_the_takeover_but_not_the_loss(world: LockWorld, delay_s: float | None) -> None:
    first, second = world.lock(), world.lock()
    if delay_s is not None:
        first.lock_delay_s = delay_s
    world.result(first.acquire())
    started_at = world.clock.seconds()
    waiting = world.start(second.acquire())
    world.pass_time(TTL_S)
    assert first.is_lost
    world.result(waiting)
    assert world.clock.seconds() - started_at == pytest.approx(TTL_S + (delay_s or 0), abs=0.5)


@pytest.mark.thorough
def test_a_lock_is_kept_through_a_change_of_leader(world: LockWorld) -> None:
    lock = world.lock()
    world.result(lock.acquire())
    fence = lock.fence
    keeping = world.start(lock.keep())
    world.result(world.client().transfer(world.id_of("other")))
    world.pass_time(2 * TTL_S)
    assert not keeping.called
    assert lock.fence == fence
    world.result(lock.release())
    keeping.addErrback(lambda _: None)
    keeping.cancel()


def freeze(world: LockWorld, role: str) -> None:
    """Stop a node's process. Its connections stay open, and new ones are accepted."""
    address = world.member(role).http_addr
    world.network.servers[address] = Factory.forProtocol(Protocol)
    for linked, pump in world.network.links:
        if linked == address:
            pump.server = pump.serverIO.protocol = Protocol()
    next(process for process in world.cluster.up if process.node_id == world.id_of(role)).stop_acting()


def lock_on_all_servers(world: LockWorld, *roles: str, ttl_s: float = TTL_S) -> LockState:
    agent = Agent.usingEndpointFactory(world.clock, world.network)
    servers = [world.member(role).http_addr for role in roles]
    return TwistedClient(servers, reactor=world.clock, agent=agent, random=lambda: 1.0).lock("lock", ttl_s)


def new_world() -> LockWorld:
    """Return a world whose clients run on the clock of ``other``, which no test freezes."""
    world = LockWorld(new_cluster())
    world.clock = next(process.clock for process in world.cluster.up if process.node_id == world.id_of("other"))
    return world


@pytest.mark.thorough
def test_a_waiter_on_a_frozen_node_takes_over_soon_after_the_ttl() -> None:
    world = new_world()
    world.result(world.lock().acquire())
    waiting = world.start(lock_on_all_servers(world, "follower", "other").acquire())
    world.pass_time(0.2)
    freeze(world, "follower")
    world.pass_time(TTL_S + 1)
    assert waiting.called
    world.result(waiting)


@pytest.mark.thorough
def test_a_holder_keeps_its_lock_when_the_leader_freezes() -> None:
    world = new_world()
    lock = lock_on_all_servers(world, "leader", "follower", "other")
    world.result(lock.acquire())
    keeping = world.start(lock.keep())
    world.pass_time(TTL_S / 3 - 0.05)
    freeze(world, "leader")
    world.pass_time(TTL_S)
    assert not keeping.called
    keeping.addErrback(lambda _: None).cancel()


@pytest.mark.thorough
def test_a_lock_is_taken_and_kept_if_a_commit_takes_longer_than_the_first_attempt_may() -> None:
    world = new_world()
    lock = lock_on_all_servers(world, "leader", "follower", "other", ttl_s=2)
    network = world.cluster.network
    network.conditions = evolve(network.conditions, delay_s=(0.1, 0.1))
    world.result(lock.acquire())
    keeping = world.start(lock.keep())
    world.pass_time(4)
    assert not keeping.called
    keeping.addErrback(lambda _: None).cancel()


def test_a_lock_with_a_short_ttl_is_taken_although_the_first_server_is_frozen() -> None:
    world = new_world()
    lock = lock_on_all_servers(world, "follower", "other", ttl_s=1.5)
    freeze(world, "follower")
    acquiring = world.start(lock.acquire())
    world.pass_time(1)
    assert acquiring.called
    world.result(acquiring)


@pytest.mark.thorough
def test_a_waiter_without_a_timeout_waits_through_an_outage(world: LockWorld) -> None:
    world.result(world.lock().acquire())
    waiter = world.client().with_timeout(0.5).lock("lock", TTL_S)
    waiting = world.start(waiter.acquire())
    world.lose_leader()
    world.pass_time(TTL_S)
    assert not waiting.called
    for node_id in world.nodes:
        rejoin(world.cluster, node_id)
    world.result(waiting)
    assert waiter.fence.startswith("lock:")


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("turns", range(0, 12, 2))
def test_a_cancelled_acquisition_leaves_no_lock(world: LockWorld, turns: int) -> None:
    lock = world.lock()
    acquiring = Deferred.fromCoroutine(lock.acquire())
    world.pass_time(turns * TURN_S)
    acquiring.cancel()
    with suppress(CancelledError):
        world.result(acquiring)
        world.result(lock.release())
    world.pass_time(0.2)
    assert world.value("lock") is None


def test_a_waiter_says_that_an_ordinary_key_is_in_its_way(world: LockWorld, caplog: pytest.LogCaptureFixture) -> None:
    world.put("lock", b"an ordinary value")
    for timeout_s in (0, 0.2):
        with pytest.raises(LockTaken, match="never expires"):
            world.result(world.lock(timeout_s).acquire())
    assert caplog.messages == ["The key 'lock' never expires, so it is not a lock. Waiting until it is deleted."]


def waiters(world: LockWorld) -> int:
    return len(world.node().store.queues)


def test_waiters_keep_their_order_through_a_change_of_leader(world: LockWorld) -> None:
    holder, *others = locks = [world.lock() for _ in range(4)]
    world.result(holder.acquire())
    waiting = []
    for lock in others:
        waiting.append(world.start(lock.acquire()))
        world.wait_for(lambda: waiters(world) == len(waiting), "it queues")
    world.result(world.client().transfer(world.id_of("other")))
    for number, acquiring in enumerate(waiting):
        world.result(locks[number].release())
        assert not any(later.called for later in waiting[number + 1 :])
        world.result(acquiring)


@pytest.mark.parametrize("timeout_s", [0, 0.1, None])
def test_a_waiter_that_gives_up_leaves_the_queue(world: LockWorld, timeout_s: float | None) -> None:
    world.result(world.lock(timeout_s=0).acquire())
    assert world.result(world.client().item("lock")).document["lock"]
    waiting = world.start(world.lock(timeout_s).acquire())
    if timeout_s is None:
        world.pass_time(0.1)
        assert waiters(world) == 1
        waiting.cancel()
    with pytest.raises(CancelledError if timeout_s is None else LockTaken):
        world.result(waiting)
    assert (waiters(world), world.value("lock")) == (0, b"me")


def refuse(command: object, timeout_s: float, on_outcome: Any, attribution: object = None) -> None:
    on_outcome(UpgradeNeeded())


def test_a_lease_says_at_once_that_it_waits_for_the_upgrade(world: LockWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(world.node(), "submit", refuse)
    with pytest.raises(Unavailable, match="waits for that upgrade") as caught:
        world.result(world.client().create_lease())
    assert not caught.value.timed_out


def test_a_lease_keeps_its_keys_until_its_block_ends(world: LockWorld) -> None:
    client = world.client()

    async def register() -> None:
        async with client.lease(0.5, name="web") as lease:
            await client.put("a", "1", lease=lease)
            await client.txn(then=[{"put": {"key": "b", "value": "2", "lease": lease}}])
            await client._session.transport.pause(1.0)
            assert (await client.lease_info(lease)).keys == ("a", "b")
            assert [(each.id, each.name, each.ttl_s) async for each in client.leases()] == [(lease.id, "web", 0.5)]

    world.result(register())
    assert len(world.node().store) == 0


@pytest.mark.parametrize("cause", ["revoked", "no quorum"])
def test_a_lease_tells_within_its_ttl_that_it_is_lost(world: LockWorld, cause: str) -> None:
    client, lost_at = world.client(), []
    lease = client.lease(TTL_S)

    async def register() -> None:
        async with lease:
            await lease.lost
            lost_at.append(world.clock.seconds())
            with pytest.raises(LeaseLost):
                await client.put("a", "1", lease=lease)

    started_at = world.clock.seconds()
    holding = world.start(register())
    world.wait_for(lambda: not lease.is_lost, "it is created")
    if cause == "revoked":
        world.result(client.revoke_lease(lease.id))
    else:
        world.lose_leader()
    with pytest.raises(LeaseLost):
        world.result(holding)
    assert lost_at[0] - started_at <= TTL_S + 0.01


@pytest.mark.parametrize("timeout_s", [0, 0.1, 3])
def test_a_short_wait_for_a_free_lock_passes_machines_that_are_off(timeout_s: float) -> None:
    network = Network()
    network.silent |= {"a:1", "b:1", "c:1"}
    network.serve("d:1", always=document({"create_revision": 7, "revision": 7}))
    lock = network.client("a:1", "b:1", "c:1", "d:1").lock("k", ttl=60, timeout_s=timeout_s)
    network.result(lock.acquire())
    assert lock.fence == "k:7"


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("is_queued", [False, True])
def test_a_waiter_gives_up_soon_after_its_timeout_during_an_outage(world: LockWorld, is_queued: bool) -> None:
    world.result(world.lock().acquire())
    started_at = world.clock.seconds()
    if not is_queued:
        world.lose_leader()
    waiting = world.start(world.lock(timeout_s=0.5).acquire())
    if is_queued:
        world.wait_for(lambda: waiters(world) == 1, "it queues")
        world.lose_leader()
    with pytest.raises((Unavailable, OutcomeUnknown)):
        world.result(waiting)
    assert world.clock.seconds() - started_at < 5
