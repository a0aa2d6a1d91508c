"""One client that many threads or tasks use at once, and cancel. A real node."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import httpx
import pytest

from minicloud import AsyncClient, Client
from minicloud.client import ClientClosed, Compacted, Unavailable
from minicloud.client.call_queue import HTTPX_CALLS_AT_ONCE
from minicloud.client.runtime import Runtime
from tests.support.cluster import HELD_TTL_S, TIMEOUT_S, wait_for

WATCHES = 140
"""More than a pool of httpx has by default."""


@pytest.fixture
def server(node):
    return f"127.0.0.1:{node.http_port}"


def wait_for_watchers(node, count):
    wait_for(lambda: node.metrics()["kv_watchers"] == count, f"{count} clients watch")


def written(request):
    return httpx.Response(200, json={"revision": 5, "create_revision": 5, "created": True, "deleted": True})


# Calls that wait for their turn


def test_a_burst_finishes_although_it_takes_longer_than_the_timeout():
    now, running, most = 0.0, 0, 0

    async def respond(request):
        nonlocal now, running, most
        running += 1
        most = max(most, running)
        await asyncio.sleep(0)
        now, running = now + 1, running - 1
        return written(request)

    async def burst():
        runtime = Runtime(now=lambda: now * TIMEOUT_S / 50)  # The burst takes six timeouts.
        async with AsyncClient(transport=httpx.MockTransport(respond), timeout_s=TIMEOUT_S, runtime=runtime) as kv:
            return await asyncio.gather(*(kv.put(f"k{number}", b"v") for number in range(300)))

    assert len(asyncio.run(burst())) == now == 300
    assert most == HTTPX_CALLS_AT_ONCE


def test_a_cancelled_lock_is_left_only_after_the_request_to_join_has_arrived():
    arrived = []

    async def respond(request):
        if not sent.is_set():
            sent.set()
            for _ in range(200):
                await asyncio.sleep(0)
        arrived.append(request.method)
        return written(request)

    async def hold(kv):
        async with kv.lock("lock", ttl=3600):
            pytest.fail("it was cancelled")

    async def work():
        async with AsyncClient(transport=httpx.MockTransport(respond)) as kv:
            holding = asyncio.create_task(hold(kv))
            await sent.wait()
            holding.cancel()
            await asyncio.wait([holding])
            assert holding.cancelled()

    sent = asyncio.Event()
    asyncio.run(work())
    assert arrived == ["POST", "POST", "DELETE"]


def test_a_call_behind_calls_that_hang_times_out_but_a_lock_is_renewed():
    renewed = asyncio.Event()

    async def respond(request):
        if request.url.path == "/kv/hangs":
            await asyncio.Event().wait()
        if request.method == "PUT" and "fence" in request.url.params and hanging:
            renewed.set()
        return written(request)

    async def work():
        async with AsyncClient(transport=httpx.MockTransport(respond)) as kv, kv.lock("lock", ttl=HELD_TTL_S):
            hanging.extend(asyncio.create_task(kv.put("hangs", b"")) for _ in range(HTTPX_CALLS_AT_ONCE))
            await asyncio.sleep(0)
            with pytest.raises(Unavailable):
                await kv.with_timeout(0.01).put("k", b"v")
            await asyncio.wait_for(renewed.wait(), TIMEOUT_S)

    hanging = []
    asyncio.run(work())


def test_five_thousand_calls_at_once_finish(server):
    async def burst():
        async with AsyncClient(server) as kv:
            await asyncio.gather(*(kv.put(f"burst/{number}", b"v") for number in range(5000)))
            return (await kv.delete_prefix("burst/")).deleted

    assert asyncio.run(burst()) == 5000


def test_calls_that_are_cancelled_at_any_step_leave_no_connection_and_no_lock(node, server):
    async def hold(kv, name):
        async with kv.lock(name, ttl=3600):
            pass

    def is_open(connection):
        if not hasattr(connection, "_transport") or connection._transport.is_closing():
            return False
        # If connecting is cancelled, uvloop closes the socket, but ``is_closing`` stays false.
        return connection._transport.get_extra_info("socket").fileno() != -1

    async def cancel_at_each_step():
        async with AsyncClient(server, timeout_s=TIMEOUT_S) as kv:
            for steps in range(40):
                calls = (kv.put("k", b"v"), kv.get("missing", wait_s=60), hold(kv, f"cancelled/{steps}"))
                tasks = [asyncio.create_task(call) for call in calls]
                for _ in range(steps):
                    await asyncio.sleep(0)
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)
            assert await kv.count("cancelled/") == 0
            await asyncio.sleep(0.01)
            idle = [each for pool in kv._session.transport._idle.values() for each in pool]
            made = [each for each in gc.get_objects() if type(each) is type(idle[0])]
            assert set(filter(is_open, made)) == set(idle)

    asyncio.run(cancel_at_each_step())
    wait_for_watchers(node, 0)


# Watches


def test_open_watches_hold_up_no_call_and_end_with_their_client(node, server):
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        watches = [kv.watch("many/") for _ in range(WATCHES)]
        with kv.lock("lock") as lock:
            kv.put("many/a", b"1", fence=lock)
        assert {next(watch).key for watch in watches} == {"many/a"}
    assert [list(watch) for watch in watches] == [[]] * WATCHES
    wait_for_watchers(node, 0)
    with pytest.raises(ClientClosed):
        kv.get("many/a")


@pytest.mark.parametrize("closed", ["watch", "client"])
def test_another_thread_ends_a_watch(node, server, closed):
    has_event = threading.Event()

    def follow():
        return [has_event.set() or event.key for event in events]

    with ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor())
        kv = stack.enter_context(Client(server, timeout_s=TIMEOUT_S))
        events = kv.watch("quiet/")
        kv["quiet/a"] = b"1"
        seen = threads.submit(follow)
        assert has_event.wait(TIMEOUT_S)
        (events if closed == "watch" else kv).close()
        assert seen.result(TIMEOUT_S) == ["quiet/a"]
        wait_for_watchers(node, 0)


def test_a_watch_that_is_dropped_closes_its_connection(node, server):
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        kv["dropped"] = b"1"
        for _ in kv.watch(key="dropped", initial=True):
            break
        wait_for_watchers(node, 0)


def test_a_watch_that_cannot_begin_raises_when_it_is_read(server):
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        events = kv.watch(after=10**12)
        with pytest.raises(Compacted):
            next(events)


def test_an_asynchronous_watch_begins_with_its_block_and_another_task_ends_it(node, server):
    async def work():
        async with AsyncClient(server, timeout_s=TIMEOUT_S) as kv, kv.watch("begun/") as events:
            await kv.put("begun/a", b"1")
            assert (await anext(events)).key == "begun/a"
            waiting = asyncio.ensure_future(anext(events, "the end"))
            await asyncio.sleep(0)
            events.close()
            assert await asyncio.wait_for(waiting, TIMEOUT_S) == "the end"

    asyncio.run(work())
    wait_for_watchers(node, 0)
