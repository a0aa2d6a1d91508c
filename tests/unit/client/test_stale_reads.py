"""Stale reads from a node that has not heard from a leader since it started."""

import asyncio

import httpx
import pytest

from minicloud import AsyncClient
from tests.support.scripted_servers import document, found, raw

SERVER = "a:9001"
ITEM = {"key": "k", "value": "v", "revision": 4, "create_revision": 4, "version": 1}


@pytest.mark.parametrize(
    ("read", "response"),
    [
        (lambda client: client.get("k", stale=True), found(b"v", 4)),
        (lambda client: client.head("k", stale=True), found(b"", 4)),
        (lambda client: client.item("k", stale=True), document(ITEM)),
        (lambda client: client.count(stale=True), document({"count": 1})),
        (lambda client: client.page(stale=True), document({"items": [], "revision": 4, "next_cursor": None})),
    ],
    ids=["get", "head", "item", "count", "page"],
)
def test_a_client_warns_once(network, caplog, read, response):
    network.serve(SERVER, always=response)
    client = network.client(SERVER)
    network.result(read(client))
    network.result(read(client.with_timeout(5)))
    (warning,) = caplog.messages
    assert warning.startswith(f"Stale reads from http://{SERVER} may lack keys")


def test_a_read_that_passes_the_queue_of_an_async_client_warns_too(caplog):
    transport = httpx.MockTransport(lambda request: httpx.Response(200, json={"count": 1}))

    async def read():
        async with AsyncClient(SERVER, transport=transport) as client:
            return await client.count(stale=True)

    assert asyncio.run(read()) == 1
    (warning,) = caplog.messages
    assert warning.startswith(f"Stale reads from http://{SERVER} may lack keys")


def test_other_reads_get_no_warning(network, caplog):
    network.serve(SERVER, raw(200, b"v", etag='"4"', minicloud_last_contact_ms="0"), found(b"v", 4))
    client = network.client(SERVER)
    network.result(client.get("k", stale=True))
    network.result(client.get("a&stale"))
    assert caplog.messages == []
