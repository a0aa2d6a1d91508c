"""Polls, the token, and unusual values, on three real nodes that need a token. All tests share one cluster."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from urllib.parse import quote

import pytest
import pytest_twisted
from twisted.internet import reactor

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.cluster_page import LIVE
from tests.dashboard.support.injections import MARKER, VALUES
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.real_cluster import dashboard_url
from tests.support.cluster import Cluster, cluster_in

pytestmark = pytest.mark.takes_turns

TOKEN = "a-secret-of-this-test"
UNAUTHORIZED = "status of 401"
POLLS = "performance.getEntriesByType('resource').map((one) => one.name).filter((name) => name.includes('format=json&samples_after='))"
BINARY = bytes(range(256))
LONG = "x" * 300_000
DEEP = next(value for value in VALUES if value.startswith('{"a":{"a":') and len(value) > 10_000)
SHOWN_CHARACTERS = 64 * 1024
"""Longest part of a value that the page shows."""


@pytest.fixture(scope="module")
def cluster(running_browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The tests use their own keys, and change no members."""
    with cluster_in(tmp_path_factory.mktemp("cluster"), auth_token=TOKEN, auth_reads=False) as three:
        yield three


def send(cluster: Cluster, method: str, path: str, body: bytes) -> int:
    """Send a request with the token to the leader, and return the status."""
    node = cluster.members[cluster.leader()]
    return node.ask(method, path, body, Authorization=f"Bearer {TOKEN}", Content_Type="application/json").status


def put(cluster: Cluster, values: dict[str, bytes]) -> None:
    for key, value in values.items():
        assert send(cluster, "PUT", f"/kv/{quote(key, safe='')}", value) == 200


async def open_keys(browser: Browser, cluster: Cluster, name: str) -> KeysPage:
    keys = await KeysPage.open_at(browser, dashboard_url(cluster, name).removesuffix("#cluster"))
    await keys.tree_loaded()
    return keys


async def show_as(keys: KeysPage, form: str) -> str:
    """Select a format, which must be enabled, and return the shown value."""
    assert not await keys.page.evaluate(f"document.getElementById('as-{form}').disabled")
    await keys.page.click(f"as-{form}")
    return await keys.exact_text("value-text")


@asynccontextmanager
async def behind_proxy(cluster: Cluster, name: str, streams: str) -> AsyncIterator[str]:
    """Yield the URL of a node's dashboard behind a proxy."""
    proxy = Proxy(f"127.0.0.1:{cluster.members[name].http_port}", streams)
    port = reactor.listenTCP(0, proxy, interface="127.0.0.1")
    try:
        yield f"http://127.0.0.1:{port.getHost().port}/dashboard"
    finally:
        await port.stopListening()


@pytest.mark.parametrize("streams", ["hold", "refuse"])
@pytest_twisted.ensureDeferred
async def test_polls_show_the_same_as_a_stream(browser: Browser, cluster: Cluster, streams: str) -> None:
    leader = cluster.leader()
    served, new_leader = cluster.others(leader)
    async with behind_proxy(cluster, served, streams) as url:
        page = await browser.open(url)
        if streams == "refuse":
            page.expect_errors("status of 503")
        await page.until(LIVE)
        await page.until(f"{POLLS}.length >= 2")
        assert await page.text("served-node") == served
        assert await page.text("fact-leader") == leader
        await page.until_text("polling-reason", "polls the node every second")
        assert send(cluster, "POST", "/raft/transfer", json.dumps({"node_id": new_leader}).encode()) == 204
        await page.until(f"document.getElementById('fact-leader').textContent === {new_leader!r}")
        await page.until_text("changes", f"{new_leader} leads in term")


@pytest_twisted.ensureDeferred
async def test_the_token_works_through_a_follower(browser: Browser, cluster: Cluster) -> None:
    served, other = cluster.others(cluster.leader())
    keys = await open_keys(browser, cluster, served)
    page = keys.page
    page.expect_errors(UNAUTHORIZED)
    await keys.create("with/token", "v", "This needs your token")
    assert await page.focused() == "token"
    for token, expected in (("wrong", "The node rejected this token"), (TOKEN, "Created at revision")):
        assert cluster.members[other].ask("GET", "/kv/with%2Ftoken").status == 404
        await page.fill("token", token)
        await page.press("Enter")
        await keys.message(expected)
    assert cluster.members[other].ask("GET", "/kv/with%2Ftoken").body == b"v"
    assert await page.evaluate("localStorage.length + document.cookie.length") == 0
    await keys.edit("w")
    await keys.delete()
    assert cluster.members[other].ask("GET", "/kv/with%2Ftoken").status == 404


@pytest_twisted.ensureDeferred
async def test_binary_long_and_deeply_nested_values_are_shown(browser: Browser, cluster: Cluster) -> None:
    put(cluster, {"odd/binary": BINARY, "odd/long": LONG.encode(), "odd/deep": DEEP.encode()})
    keys = await open_keys(browser, cluster, cluster.others(cluster.leader())[0])
    await keys.select("odd/binary")
    shown = await keys.exact_text("value-text")
    lines = [re.fullmatch(r"([0-9a-f]{4})  ((?:[0-9a-f]{2} ?){16})  (.{16})", line) for line in shown.split("\n")]
    assert b"".join(bytes.fromhex(line[2]) for line in lines) == BINARY
    assert [int(line[1], 16) for line in lines] == list(range(0, len(BINARY), 16))
    assert lines[4][3] == "@ABCDEFGHIJKLMNO"
    assert await keys.page.evaluate("document.getElementById('as-text').disabled")

    await keys.select("odd/long")
    assert await show_as(keys, "text") == LONG[:SHOWN_CHARACTERS]
    assert "(300,000 bytes)" in await keys.page.text("value-hint")
    assert (await show_as(keys, "hex")).startswith("0000  78 78 ")

    await keys.select("odd/deep")
    assert (await show_as(keys, "json")).startswith('{\n  "a": {\n    "a": {\n')
    assert "Formatted for reading" in await keys.page.text("value-hint")
    assert await show_as(keys, "text") == DEEP


@pytest_twisted.ensureDeferred
async def test_hostile_values_are_shown_as_text(browser: Browser, cluster: Cluster) -> None:
    sample = {f"hostile/{number:03}": value for number, value in enumerate(VALUES) if number % 6 == 0}
    put(cluster, {key: value.encode() for key, value in sample.items()})
    keys = await open_keys(browser, cluster, cluster.others(cluster.leader())[0])
    elements = "[...new Set([...document.querySelectorAll('*')].map((one) => one.localName))].sort()"
    await keys.select("hostile/000")
    before = set(await keys.page.evaluate(elements))
    for key, value in sample.items():
        await keys.select(key)
        if not await keys.page.evaluate("document.getElementById('as-text').disabled"):
            shown = await show_as(keys, "text")
            assert shown.replace("\r", "") == value[:SHOWN_CHARACTERS].replace("\r", "")
        await show_as(keys, "hex")
        assert await keys.page.evaluate(f"window.{MARKER} === undefined && Object.prototype.{MARKER} === undefined")
        assert set(await keys.page.evaluate(elements)) <= {*before, "span"}, key
    assert await keys.page.evaluate("document.scripts.length") == 2
