"""How many requests one Python process makes with ``AsyncClient`` and with the peers' clients for asyncio, and what they cost it."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable
from functools import partial
from importlib.util import find_spec
from statistics import median_low

from attrs import frozen

from minicloud import AsyncClient
from tests.bench.load import KEY, PREFIX, VALUE, LoadResult, Missing
from tests.bench.peers import Consul, Etcd, consul_in, etcd_in
from tests.bench.run import BenchmarkRun, Minicloud, cost_cells, print_head, print_row, rate_columns

MIRRORED_KEYS = 100


@frozen
class Cost:
    """The result of one run."""

    load: LoadResult
    processor_s: float
    """Of this process, with all its threads."""


async def _in_tasks(
    put: Callable[[], Awaitable], get: Callable[[], Awaitable[bytes]], method: str, tasks: int, seconds: int
) -> Cost:
    """Repeat a call in each task. An error ends the benchmark, and so does a wrong value."""

    async def repeat(until: float) -> int:
        done = 0
        while not done or time.monotonic() < until:
            if method == "PUT":
                await put()
            else:
                assert await get() == VALUE
            done += 1
        return done

    await put()
    await asyncio.gather(*(repeat(0) for _ in range(tasks)))  # opens the connections
    began, spent_s = time.monotonic(), time.process_time()
    done = sum(await asyncio.gather(*(repeat(began + seconds) for _ in range(tasks))))
    return Cost(LoadResult(done, 0, time.monotonic() - began), time.process_time() - spent_s)


async def _value_of(get: Callable[[str | bytes], Awaitable], key: str | bytes) -> bytes:
    return (await get(key)).value


def _async_client(store: Minicloud, *load) -> Cost:
    async def measure(port: int) -> Cost:
        async with AsyncClient(f"127.0.0.1:{port}") as kv:
            return await _in_tasks(partial(kv.put, KEY, VALUE), partial(_value_of, kv.get, KEY), *load)

    return asyncio.run(measure(store.leader()))


def _aetcd(store: Etcd, *load) -> Cost:
    import aetcd

    async def measure(port: int) -> Cost:
        async with aetcd.Client("127.0.0.1", port, options={"grpc.enable_http_proxy": 0}) as kv:
            key = KEY.encode()
            return await _in_tasks(partial(kv.put, key, VALUE), partial(_value_of, kv.get, key), *load)

    return asyncio.run(measure(store.leader()))


def _py_consul(store: Consul, *load) -> Cost:
    import consul.aio

    async def measure(port: int) -> Cost:
        client = consul.aio.Consul("127.0.0.1", port, consistency="consistent")

        async def put() -> None:
            assert await client.kv.put(KEY, VALUE)

        async def get() -> bytes:
            return (await client.kv.get(KEY))[1]["Value"]

        try:
            return await _in_tasks(put, get, *load)
        finally:
            await client.close()

    return asyncio.run(measure(store.leader()))


async def _sync_and_get_ms(store: Minicloud, seconds: int, has_other_writes: bool) -> tuple[float, float]:
    """Return the median times of a mirror's ``sync`` and of a ``get``, which take turns.

    With ``has_other_writes``, a key outside the mirror is written before each call.
    """
    server = f"{'https' if store.token else 'http'}://127.0.0.1:{store.leader()}"
    client = AsyncClient(server, token=store.token, ssl_context=store.leading_node.https)

    async def time_ms(call: Callable[[], Awaitable]) -> float:
        if has_other_writes:
            await kv.put(KEY, VALUE)
        began = time.perf_counter()
        await call()
        return (time.perf_counter() - began) * 1000

    async with client as kv, kv.mirror(f"{PREFIX}mirrored/") as mirror:
        await kv.put(KEY, VALUE)
        await kv.apply(f"{PREFIX}mirrored/", dict.fromkeys(range(MIRRORED_KEYS), VALUE))
        await mirror.sync()
        assert len(mirror) == MIRRORED_KEYS
        syncs_ms = []
        gets_ms = []
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            syncs_ms.append(await time_ms(mirror.sync))
            gets_ms.append(await time_ms(partial(kv.get, KEY)))
    return median_low(syncs_ms), median_low(gets_ms)


def _measure_sync(run: BenchmarkRun) -> None:
    def row(what: str, store: Minicloud, *, has_other_writes: bool) -> None:
        rounds = [asyncio.run(_sync_and_get_ms(store, run.seconds, has_other_writes)) for _ in range(run.rounds)]
        print_row(what, *cost_cells(list(zip(*rounds, strict=True)), "{:.2f} ms"))

    print_head("time for a call", *rate_columns(["sync", "get"]))
    with run.minicloud() as store:
        row("sync of a current mirror", store, has_other_writes=False)
        row("sync while other prefixes are written", store, has_other_writes=True)
    with run.as_in_production() as store:
        row("sync of a current mirror, TLS", store, has_other_writes=False)
        row("sync while other prefixes are written, TLS", store, has_other_writes=True)


def measure_clients(run: BenchmarkRun) -> None:
    """PUT, linearizable GET and a mirror's sync through AsyncClient"""
    _measure_requests(run)
    _measure_sync(run)


def _measure_requests(run: BenchmarkRun) -> None:
    if run.peers and not all(map(find_spec, ("aetcd", "consul", "aiohttp"))):
        raise Missing("the peers' clients are not installed: pip install aetcd py-consul aiohttp")
    with contextlib.ExitStack() as stack:
        clients = {"AsyncClient": partial(_async_client, stack.enter_context(run.minicloud()))}
        if run.peers:
            etcd = stack.enter_context(etcd_in(run.new_folder()))
            clients[f"aetcd, {etcd.name}"] = partial(_aetcd, etcd)
            consul = stack.enter_context(consul_in(run.new_folder()))
            clients[f"py-consul, {consul.name}"] = partial(_py_consul, consul)
        print_head("requests a second", "tasks", *rate_columns(list(clients)), "client's processor time for each")
        for method, what in (("PUT", "PUT"), ("GET", "linearizable GET")):
            for tasks in run.clients:
                costs = run.alternate({name: partial(one, method, tasks, run.seconds) for name, one in clients.items()})
                cells = run.rate_cells(what, {name: [cost.load for cost in own] for name, own in costs.items()})
                spent_s = [median_low(cost.processor_s / cost.load.succeeded for cost in own) for own in costs.values()]
                print_row(what, tasks, *cells, ", ".join(f"{each * 1000:.2f} ms" for each in spent_s))
