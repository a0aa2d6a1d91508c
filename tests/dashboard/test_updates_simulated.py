"""Updates with a simulated clock: delayed, ended and lost streams, and nodes that stop responding."""

from __future__ import annotations

import json
from typing import Any

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.cluster_page import STALE, hide
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.simulated_page import SimulatedPage
from tests.dashboard.support.stopwatch import LIMIT_MS, TIMEOUT_MS

pytestmark = pytest.mark.takes_turns

LIVE = "document.getElementById('live').dataset.state === 'live'"
POLLING_REASON = "document.getElementById('polling-reason').textContent"

RESPONSE_MS = 300
"""On a slow connection."""
MINUTE_MS = 60_000
SILENCE_MS = 5000
"""The page gives up a stream after this time without events."""
REOPEN_MS = 1000
"""The page opens at most one stream in this time."""
POLL_TIMEOUT_MS = 2500
"""The page gives up a poll after this time."""
RETRY_STREAM_MS = 30_000
"""While it polls, the page tries a stream this often."""

HIDDEN = 'Object.defineProperty(document, "hidden", {value: true, configurable: true});'


async def recorded(simulated: SimulatedPage, name: str) -> Any:
    """Return a value that the node recorded."""
    return await simulated.page.evaluate(f"node.{name}")


# Streams that a proxy delays


@pytest_twisted.ensureDeferred
async def test_with_a_delayed_stream_the_page_becomes_live_by_polling(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.load(browser, nodes.url(), streams="held", response_ms=RESPONSE_MS)
    assert await simulated.advance_until(STALE, TIMEOUT_MS) is None
    assert await simulated.page.evaluate(LIVE)
    assert "delays" in await simulated.page.evaluate(POLLING_REASON)


@pytest_twisted.ensureDeferred
async def test_with_a_delayed_stream_a_tab_polls_once_it_is_shown_again(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.load(browser, nodes.url(), streams="held", response_ms=RESPONSE_MS)
    await simulated.advance(TIMEOUT_MS)
    await hide(simulated.page, True)
    await simulated.advance(MINUTE_MS)
    before, polls = await recorded(simulated, "responses"), await recorded(simulated, "polls")
    await hide(simulated.page, False)
    assert await simulated.advance_until(f"node.responses > {before}", RESPONSE_MS) is not None, (
        "it polls at once, without waiting for a stream"
    )
    assert await simulated.advance_until(STALE, TIMEOUT_MS) is None
    assert await simulated.page.evaluate(LIVE)
    seconds = (TIMEOUT_MS + RESPONSE_MS) / 1000
    assert await recorded(simulated, "polls") - polls <= seconds + 1, "one poll each second"


@pytest_twisted.ensureDeferred
async def test_a_tab_that_is_hidden_before_its_first_update_does_not_poll(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.load(browser, nodes.url(), streams="held")
    await simulated.advance(100)
    await hide(simulated.page, True)
    await simulated.advance(MINUTE_MS)
    assert (await recorded(simulated, "streamsOpened"), await recorded(simulated, "polls")) == (1, 0)


@pytest_twisted.ensureDeferred
async def test_a_tab_polls_if_its_stream_is_delayed_after_it_was_hidden(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True, response_ms=RESPONSE_MS)
    await hide(simulated.page, True)
    await simulated.page.evaluate("node.streams = 'held'")
    await simulated.advance(MINUTE_MS)
    await hide(simulated.page, False)
    assert await simulated.advance_until(STALE, TIMEOUT_MS) is None
    assert await recorded(simulated, "responses") > 1


@pytest_twisted.ensureDeferred
async def test_the_reason_for_polling_is_shown_once_it_is_known(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.load(browser, nodes.url(), streams="held")
    assert await simulated.advance_until(LIVE, LIMIT_MS) is not None
    assert await recorded(simulated, "responses") == 1
    assert await simulated.page.evaluate(POLLING_REASON) == "", "the stream may still open"
    assert await simulated.advance_until(f"{POLLING_REASON} !== ''", TIMEOUT_MS) is not None


@pytest_twisted.ensureDeferred
async def test_a_tab_that_got_a_stream_does_not_poll_when_it_is_shown_again(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=False)
    await simulated.page.evaluate("node.streams = true")
    await simulated.send_events_every()
    await simulated.advance(RETRY_STREAM_MS + REOPEN_MS)
    polls = await recorded(simulated, "polls")
    await hide(simulated.page, True)
    await hide(simulated.page, False)
    await simulated.advance(TIMEOUT_MS)
    assert await recorded(simulated, "polls") == polls


@pytest_twisted.ensureDeferred
async def test_a_polling_page_tries_streams_and_stays_live_if_they_fail(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=False)
    await simulated.page.evaluate("node.streams = 'cut'; node.streamsOpened = 0")
    assert await simulated.advance_until(STALE, MINUTE_MS + REOPEN_MS) is None
    assert await recorded(simulated, "streamsOpened") == MINUTE_MS / RETRY_STREAM_MS


# Streams that end


@pytest.mark.parametrize("life_ms", [300, 900, 2500, 20_000])
@pytest_twisted.ensureDeferred
async def test_the_page_stays_live_if_a_proxy_ends_its_streams(
    browser: Browser, nodes: FakeNodes, life_ms: int
) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True)
    await simulated.send_events_every()
    await simulated.page.evaluate(f"setInterval(() => node.endStreams(), {life_ms}), undefined")
    assert await simulated.advance_until(STALE, MINUTE_MS) is None
    opened = await recorded(simulated, "streamsOpened")
    assert MINUTE_MS / max(life_ms, REOPEN_MS) / 2 < opened <= MINUTE_MS / REOPEN_MS + 1, "without flooding the node"


@pytest.mark.parametrize("age_ms", [0, 100, 900, 1100, 7900])
@pytest_twisted.ensureDeferred
async def test_the_page_is_stale_in_time_if_the_node_stops(browser: Browser, nodes: FakeNodes, age_ms: int) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True)
    await simulated.send_events_every()
    await simulated.advance(age_ms)
    await simulated.page.evaluate("node.stopped = true; node.endStreams()")
    ms = await simulated.advance_until(STALE, TIMEOUT_MS)
    assert ms is not None
    assert ms <= max(0, REOPEN_MS - age_ms) < LIMIT_MS, "as soon as the next stream fails, too"
    await simulated.advance(TIMEOUT_MS)
    assert await recorded(simulated, "polls") == 0, "the page tries only streams"
    await simulated.page.evaluate("node.stopped = false")
    assert await simulated.advance_until(LIVE, TIMEOUT_MS) is not None


# Lost connections


@pytest_twisted.ensureDeferred
async def test_a_lost_stream_is_replaced(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True)
    await simulated.send_events_every()
    await simulated.freeze()
    assert await simulated.advance_until(STALE, LIMIT_MS) is not None
    await simulated.page.evaluate("node.loseStreams(); node.frozen = false")
    ms = await simulated.advance_until(LIVE, MINUTE_MS)
    assert ms is not None, "the page never recovers"
    assert ms <= SILENCE_MS + REOPEN_MS + 1000


@pytest_twisted.ensureDeferred
async def test_polls_continue_after_one_without_a_response(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=False)
    await simulated.freeze()
    assert await simulated.advance_until(STALE, LIMIT_MS) is not None
    await simulated.page.evaluate("node.frozen = false")  # The current poll never gets a response.
    ms = await simulated.advance_until(LIVE, MINUTE_MS)
    assert ms is not None, "the page never recovers"
    assert ms <= POLL_TIMEOUT_MS + 1000


# Hidden tabs and restarted nodes


@pytest_twisted.ensureDeferred
async def test_a_page_in_a_hidden_tab_sends_no_requests_until_it_is_shown(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.load(browser, nodes.url(), streams=True, before=HIDDEN)
    await simulated.advance(MINUTE_MS)
    assert (await recorded(simulated, "streamsOpened"), await recorded(simulated, "polls")) == (0, 0)
    assert await simulated.page.text("live-text") == "Connecting…", "a hidden tab is never stale"
    await hide(simulated.page, False)
    assert await simulated.advance_until(LIVE, REOPEN_MS) is not None
    assert (await recorded(simulated, "streamsOpened"), await recorded(simulated, "polls")) == (1, 0)


@pytest_twisted.ensureDeferred
async def test_polls_start_again_after_a_restart_of_the_node(browser: Browser, nodes: FakeNodes) -> None:
    """A restarted node numbers its changes from 1 again."""
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=False)
    await simulated.page.evaluate("node.state.cluster.status.uptime_seconds = 1000")
    await simulated.advance(3 * REOPEN_MS)
    await simulated.page.evaluate("node.state.cluster.status.uptime_seconds = 2; node.pollUrls = []")
    await simulated.advance(3 * REOPEN_MS)
    polls = ["_after=" in url for url in await recorded(simulated, "pollUrls")]
    assert polls[:3] == [True, False, True], json.dumps(await recorded(simulated, "pollUrls"))
