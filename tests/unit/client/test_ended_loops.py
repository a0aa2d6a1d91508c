"""The end of an event loop never makes a listing or a watch look complete."""

import ast
import asyncio
import inspect
import json
from contextlib import aclosing, closing
from pathlib import Path

import httpx
import pytest

import minicloud.client
from minicloud.client import AsyncClient, Client, ClientClosed

TIMEOUT_S = 30
COUNT = 4


class Events(httpx.SyncByteStream, httpx.AsyncByteStream):
    """The events after a revision, each in a piece of its own."""

    def __init__(self, after):
        self._after = after

    def __iter__(self):
        yield b"id: %d\n\n" % self._after
        for revision in range(self._after + 1, COUNT + 1):
            data = json.dumps({"key": f"k{revision}", "value": "v", "revision": revision})
            yield f"event: put\nid: {revision}\ndata: {data}\n\n".encode()

    async def __aiter__(self):
        for piece in self:
            yield piece


@pytest.fixture
def requests():
    return []


@pytest.fixture
def transport(requests):
    def respond(request):
        requests.append(request)
        if request.url.path == "/watch":
            after = int(request.headers.get("Last-Event-ID", 0))
            return httpx.Response(200, stream=Events(after), headers={"Content-Type": "text/event-stream"})
        if request.headers.get("Accept") == "application/x-ndjson":
            return httpx.Response(200, stream=Events(0))
        number = int(request.url.params.get("cursor", 1))
        item = {
            "key": f"k{number}",
            "value": "v",
            "revision": number,
            "create_revision": 1,
            "version": 1,
            "size_bytes": 1,
        }
        cursor = str(number + 1) if number < COUNT else None
        return httpx.Response(200, json={"items": [item], "revision": COUNT, "next_cursor": cursor})

    return httpx.MockTransport(respond)


@pytest.mark.parametrize("method", ["list", "watch"])
def test_a_blocking_iteration_goes_on_after_the_loop_in_which_it_began(transport, requests, method):
    async def begin():
        items = getattr(kv, method)()
        return items, next(items)

    with Client(transport=transport) as kv:
        items, first = asyncio.run(begin())
        assert [first.key, *(next(items).key for _ in range(COUNT - 1))] == ["k1", "k2", "k3", "k4"]
    assert len(requests) == (1 if method == "watch" else COUNT)


def test_an_asynchronous_watch_goes_on_in_one_loop_after_another(transport):
    events = AsyncClient(transport=transport).watch()
    assert [asyncio.run(events.poll(TIMEOUT_S)).key for _ in range(COUNT)] == ["k1", "k2", "k3", "k4"]


def test_an_asynchronous_watch_raises_in_a_second_loop_while_its_own_exists(transport):
    events = AsyncClient(transport=transport).watch()
    with asyncio.Runner() as runner:
        runner.run(events.begin())
        with pytest.raises(ClientClosed, match="another event loop"):
            asyncio.run(events.poll(TIMEOUT_S))


def test_an_asynchronous_listing_raises_after_the_end_of_its_loop(transport):
    items = AsyncClient(transport=transport).list()
    assert asyncio.run(anext(items)).key == "k1"
    with pytest.raises(ClientClosed, match="event loop"):
        asyncio.run(anext(items))


def test_an_asynchronous_export_raises_after_its_loop_was_only_closed(transport):
    """Unlike ``asyncio.run``, this leaves the generators open, and the connection unusable."""
    pieces = AsyncClient(transport=transport).export()
    with closing(asyncio.new_event_loop()) as loop:
        assert loop.run_until_complete(anext(pieces))
    with pytest.raises(ClientClosed, match="event loop"):
        asyncio.run(anext(pieces))


def test_an_asynchronous_listing_works_like_any_async_generator(transport):
    async def read_one():
        async with aclosing(AsyncClient(transport=transport).list()) as items:
            assert inspect.isasyncgen(items) and not items.ag_running
            assert (await items.asend(None)).key == "k1"
        assert await anext(items, None) is None

    asyncio.run(read_one())


def test_an_asynchronous_listing_that_has_ended_stays_at_its_end(transport):
    async def list_twice():
        items = AsyncClient(transport=transport).list()
        return [len([item async for item in items]) for _ in range(2)]

    assert asyncio.run(list_twice()) == [COUNT, 0]


def test_every_async_generator_method_is_safe_from_the_end_of_a_loop():
    folder = Path(minicloud.client.__file__).parent
    sources = [path.read_text(encoding="utf-8") for path in folder.rglob("*.py")]
    generators = {
        method.name: list(map(ast.unparse, method.decorator_list))
        for source in sources
        if "AsyncGenerator[" in source
        for owner in ast.parse(source).body
        if isinstance(owner, ast.ClassDef)
        for method in owner.body
        if isinstance(method, ast.AsyncFunctionDef) and any(isinstance(node, ast.Yield) for node in ast.walk(method))
    }
    assert "pages" in generators
    assert [name for name, decorators in generators.items() if "loop_safe" not in decorators] == []
