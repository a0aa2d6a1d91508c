"""A lock or a lease ends with its block, and its loss is seen, whatever else the program does."""

import asyncio
import enum
import time
from contextlib import suppress
from datetime import timedelta

import anyio
import httpx
import pytest
from twisted.internet.selectreactor import SelectReactor

from minicloud.client import AsyncClient, Client, LeaseLost, LockLost, TwistedClient
from minicloud.client.renewals import Renewed
from minicloud.client.runtime import Runtime
from minicloud.common.durations import parse_seconds
from tests.support.clients import Synchronous
from tests.support.scripted_servers import document, problem
from tests.unit.client.accepting_node import DONE, SERVER, TIMEOUT_S, TTL_S, AcceptingNode

SHORT_TTL_S = 0.03
STOPPED_CLOCK = Runtime(now=lambda: 0.0)
"""With this, no renewal is ever due, however short the ttl is. The loop's timers still fire."""

FENCE_LOST = {"status": 412, "code": "fence_lost", "detail": "it is gone"}
NO_LEASE = {"status": 404, "code": "lease_not_found", "detail": "it is gone", "lease": 17}
QUEUED = {"status": 409, "code": "lock_taken", "queued": True}


@pytest.fixture
def node():
    return AcceptingNode()


@pytest.fixture(params=[Client, AsyncClient, TwistedClient])
def kv(request, node, network):
    if request.param is Client:
        yield node.client()
    elif request.param is AsyncClient:
        with asyncio.Runner() as runner:
            yield Synchronous(runner.run, node.async_client())
    else:
        network.serve(SERVER, always=node.respond_to_twisted)
        yield Synchronous(network.result, network.client(SERVER))


def logged(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "minicloud"]


# A loss


@pytest.mark.parametrize("as_text", [False, True])
def test_a_lock_is_lost_as_soon_as_a_write_with_its_fence_is_refused(kv, node, caplog, as_text):
    with pytest.raises(LockLost), kv.lock("a b/lock", TTL_S) as lock:
        fence = lock.fence if as_text else lock
        node.refusal = FENCE_LOST
        for _ in range(2):
            with pytest.raises(LockLost):
                kv.add("k", fence=fence)
            assert lock.is_lost
    assert logged(caplog) == ["The lock 'a b/lock' is lost: it is gone"]


@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_lease_is_lost_as_soon_as_a_write_with_it_is_refused(kv, node, caplog, in_transaction):
    with pytest.raises(LeaseLost), kv.lease(TTL_S) as lease:
        node.refusal = NO_LEASE | {"status": 409 if in_transaction else 404}
        with pytest.raises(LeaseLost):
            if in_transaction:
                kv.txn(then=[{"put": {"key": "k", "value": "v", "lease": lease}}])
            else:
                kv.put("k", "v", lease=lease.id)
        assert lease.is_lost
    assert logged(caplog) == ["The lease 17 is lost: it is gone"]


def test_a_refusal_because_of_another_lock_or_lease_is_no_loss(kv, node, caplog):
    with kv.lock("lock", TTL_S) as lock, kv.lease(TTL_S) as lease:
        node.refusal = FENCE_LOST
        with pytest.raises(LockLost):
            kv.put("k", "v", fence="lock:11", lease=lease)
        node.refusal = NO_LEASE | {"lease": 16}
        with pytest.raises(LeaseLost):
            kv.put("k", "v", fence=lock, lease=16)
        node.refusal = None
        assert not (lock.is_lost or lease.is_lost)
    assert logged(caplog) == []


def test_a_refusal_counts_if_another_client_gets_it_from_the_same_cluster(node):
    with pytest.raises(LeaseLost), node.client().lease(TTL_S) as lease:
        node.refusal = NO_LEASE
        with pytest.raises(LeaseLost):
            node.client("other-cluster:9001").put("k", "v", lease=lease.id)
        assert not lease.wait_lost(0)
        with pytest.raises(LeaseLost):
            node.client().put("k", "v", lease=lease)
        lease._renewing.join(TIMEOUT_S)
        assert lease.wait_lost(0) and not lease._renewing.is_alive()


def test_a_loss_that_only_the_release_meets_is_logged(kv, node, caplog):
    with pytest.raises(ZeroDivisionError), kv.lock("lock", TTL_S):
        node.refusal = FENCE_LOST
        raise ZeroDivisionError
    assert logged(caplog) == ["The lock 'lock' is lost: it is gone"]


def test_a_refusal_fires_lost(network):
    network.serve(SERVER, document(DONE), problem(**FENCE_LOST))
    kv = network.client(SERVER)
    lock = network.result(kv.lock("lock", TTL_S).__aenter__())
    with pytest.raises(LockLost):
        network.result(kv.put("k", "v", fence=lock))
    assert lock.lost.called


def test_a_refusal_in_another_task_cancels_the_block(node):
    async def hold():
        kv = node.async_client()
        async with asyncio.timeout(TIMEOUT_S), kv.lock("lock", TTL_S) as lock:
            node.refusal = FENCE_LOST
            await asyncio.gather(kv.put("k", "v", fence=lock), return_exceptions=True)
            await asyncio.Event().wait()

    with pytest.raises(LockLost):
        asyncio.run(hold())


@pytest.mark.parametrize("argument", ["fence", "lease"])
def test_a_block_whose_own_write_is_refused_can_clean_up(node, argument):
    async def hold():
        kv = node.async_client()
        async with kv.lock("lock", TTL_S) if argument == "fence" else kv.lease(TTL_S) as held:
            node.refusal = FENCE_LOST if argument == "fence" else NO_LEASE
            try:
                await kv.put("k", "v", **{argument: held})
            finally:
                assert held.is_lost
                node.refusal = None
                await kv.delete("first", fence=False)
                await kv.delete("second", fence=False)

    with pytest.raises(LockLost if argument == "fence" else LeaseLost):
        asyncio.run(hold())
    assert node.requests[-1].url.path == "/kv/second"


@pytest.mark.parametrize("stays_in_block", [True, False])
def test_a_task_that_ignores_its_refused_write_is_cancelled_only_inside_the_block(node, stays_in_block):
    async def hold():
        kv = node.async_client(runtime=STOPPED_CLOCK)
        with pytest.raises(LockLost):
            async with asyncio.timeout(TIMEOUT_S), kv.lock("lock", SHORT_TTL_S) as lock:
                node.refusal = FENCE_LOST
                for _ in range(2):
                    with suppress(LockLost):
                        await kv.put("k", "v", fence="lock:12")
                if stays_in_block:
                    await asyncio.Event().wait()
        assert lock.is_lost
        await asyncio.sleep(SHORT_TTL_S)

    asyncio.run(hold())


@pytest.mark.parametrize("step_s", [-3600, 3600])
def test_a_step_of_the_wall_clock_does_not_change_when_a_lock_is_lost(network, step_s):
    """A real reactor's time is the wall clock."""
    passed_s = 0
    reactor = SelectReactor()
    network.serve(SERVER, document(DONE))
    kv = TwistedClient(SERVER, reactor=reactor, agent=network.agent(), runtime=Runtime(now=lambda: passed_s))
    lock = kv.lock("lock", TTL_S)
    try:
        network.result(lock.acquire())
        reactor.seconds = lambda: time.time() + step_s
        assert not lock.is_lost
        passed_s = TTL_S
        assert lock.is_lost
    finally:
        reactor.waker.connectionLost(None)


# An unexpected error in the renewals


@pytest.fixture(params=[SERVER, f"{SERVER},b:9001"], ids=["one address", "two addresses"])
def servers(request):
    return request.param


@pytest.fixture
def bug(monkeypatch):
    """An error that the first renewal raises. That renewal is due at once."""
    error = ZeroDivisionError("a bug")

    async def fail(*arguments):
        raise error

    monkeypatch.setattr(Renewed, "_renew_once", fail)
    monkeypatch.setattr(Renewed, "renewal_in_s", lambda held: 0.0)
    return error


def test_an_error_in_the_renewing_thread_is_a_loss(node, servers, bug, caplog):
    with pytest.raises(LeaseLost) as lost, node.client(servers).lease(TTL_S) as lease:
        assert lease.wait_lost(TIMEOUT_S) and lease.is_lost
    assert lost.value.__cause__ is bug
    assert logged(caplog) == ["The lease 17 is lost: its renewals have ended with ZeroDivisionError('a bug')"]


def test_an_error_in_the_renewing_task_cancels_the_block(node, servers, bug):
    async def hold():
        async with asyncio.timeout(TIMEOUT_S), lock:
            await asyncio.Event().wait()

    lock = AsyncClient(servers, transport=httpx.MockTransport(node.respond)).lock("lock", TTL_S)
    with pytest.raises(LockLost) as lost:
        asyncio.run(hold())
    assert lock.is_lost and lost.value.__cause__ is bug


def test_an_error_in_the_renewals_fires_lost(network, servers, bug):
    async def hold():
        async with network.client(servers).lock("lock", TTL_S) as lock:
            await lock.lost

    network.serve(SERVER, document(DONE))
    with pytest.raises(LockLost) as lost:
        network.result(hold())
    assert lost.value.__cause__ is bug


# Cancellation


async def cancel_other_tasks(have_begun=True):
    if have_begun:
        await asyncio.sleep(0)
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.wait(others)


def test_a_block_that_cancels_all_other_tasks_still_releases_its_lock(node, caplog):
    async def hold():
        async with node.async_client().lock("lock", TTL_S):
            await cancel_other_tasks()

    asyncio.run(hold())
    assert (node.requests[-1].method, logged(caplog)) == ("DELETE", [])


@pytest.mark.parametrize("have_begun", [True, False])
def test_a_block_whose_renewals_were_cancelled_ends_when_its_lock_expires(node, have_begun):
    async def hold():
        async with asyncio.timeout(TIMEOUT_S), node.async_client(runtime=STOPPED_CLOCK).lock("lock", SHORT_TTL_S):
            await cancel_other_tasks(have_begun)
            await asyncio.Event().wait()

    with pytest.raises(LockLost, match="CancelledError"):
        asyncio.run(hold())


def test_the_end_of_the_loop_does_not_cut_off_a_clean_up_that_outlasts_the_lock(node):
    was_lost = []
    tasks = []

    async def hold(entered):
        async with node.async_client(runtime=STOPPED_CLOCK).lock("lock", SHORT_TTL_S) as lock:
            try:
                entered.set()
                await asyncio.Event().wait()
            finally:
                async with asyncio.timeout(TIMEOUT_S):
                    while not lock.is_lost:
                        await asyncio.sleep(SHORT_TTL_S)
                was_lost.append(lock.is_lost)

    async def main():
        entered = asyncio.Event()
        tasks.append(asyncio.create_task(hold(entered)))
        await entered.wait()

    asyncio.run(main())
    assert was_lost == [True]


def test_a_wait_that_anyio_cancels_is_not_woken_in_each_turn_of_the_loop(node):
    turns = 100

    async def wait():
        async def respond(request):
            scope.cancel()
            for _ in range(turns):
                await asyncio.sleep(0)
            return node.respond(request)

        with anyio.CancelScope() as scope:
            try:
                await AsyncClient(SERVER, transport=httpx.MockTransport(respond)).lock("lock", TTL_S).__aenter__()
            finally:
                cancellations = asyncio.current_task().cancelling()
        return cancellations

    assert 0 < asyncio.run(wait()) < turns
    assert node.requests[-1].method == "DELETE"


async def cancel_like_anyio(task):
    """Cancel a task in each turn of the loop, until it has ended."""
    while not task.done():
        task.cancel()
        await asyncio.sleep(0)
    assert task.cancelled()


@pytest.mark.parametrize("held", ["lock", "lease", "place in the queue"])
def test_a_task_that_is_cancelled_again_and_again_gives_back_what_it_holds(node, caplog, held):
    async def hold():
        async with node.async_client() as kv, kv.lease(TTL_S) if held == "lease" else kv.lock("lock", TTL_S):
            has_entered.set()
            await asyncio.Event().wait()

    async def cancel():
        task = asyncio.create_task(hold())
        while not has_entered.is_set() and len(node.requests) < 2:
            await asyncio.sleep(0)
        await cancel_like_anyio(task)
        return node.requests[-1].method

    has_entered = asyncio.Event()
    node.refusal = QUEUED if held == "place in the queue" else None
    assert asyncio.run(cancel()) == "DELETE"
    assert logged(caplog) == []


# at_least


@pytest.mark.parametrize("at_least", ["10m", 600, timedelta(minutes=10)])
def test_at_least_keeps_the_lock_after_its_block_and_after_a_crash(kv, node, at_least):
    with kv.lock("nightly", ttl=60, at_least=at_least):
        pass
    taken, released = node.requests
    assert (taken.method, released.method) == ("POST", "PUT")
    assert parse_seconds(taken.url.params["ttl"]) == 600
    assert 600 - TIMEOUT_S < parse_seconds(released.url.params["ttl"]) <= 600


@pytest.mark.parametrize(("options", "mode"), [({}, "try"), ({"timeout_s": TIMEOUT_S}, "queue")])
@pytest.mark.parametrize("at_least", ["10m", "0s"])
def test_at_least_waits_only_if_a_timeout_is_given(kv, node, at_least, options, mode):
    with kv.lock("nightly", at_least=at_least, **options):
        assert node.requests[0].url.params["mode"] == mode


@pytest.mark.parametrize("at_least", [-1, "soon", float("nan")])
def test_at_least_must_be_a_duration(kv, at_least):
    with pytest.raises(ValueError, match="at_least must be"):
        kv.lock("nightly", at_least=at_least)


# Subclasses of str

Names = enum.Enum("Names", {"REPORT": "a&b/report"}, type=str)


class Escaping(str):
    """Like Jinja's Markup, this escapes what is added to it."""

    __slots__ = ()

    def __add__(self, other):
        return Escaping(str.__add__(self, other.replace("&", "&amp;")))

    def __radd__(self, other):
        return Escaping(other) + self


@pytest.mark.parametrize("name", [Names.REPORT, Escaping("report")], ids=["enum", "markup"])
def test_a_subclass_of_str_is_sent_like_its_text(kv, node, name):
    def sent_with(name):
        node.requests.clear()
        with kv.lock(name, TTL_S) as lock, kv.lease(TTL_S, name=name):
            kv.put(name, name, keep="all", fence=lock, note=name)
            kv.delete(name, fence=lock)
        urls = [request.url.copy_remove_param("timeout").copy_remove_param("ticket") for request in node.requests]
        return [(url.path, dict(url.params)) for url in urls]

    assert sent_with(name) == sent_with(str.__str__(name))
