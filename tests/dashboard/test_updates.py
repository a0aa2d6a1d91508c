"""How the page gets updates: from an event stream, or by polling if there is no stream. Without updates, it is stale."""

import json
import re
from typing import Any

import pytest
import pytest_twisted
from attrs import evolve

from minicloud.raft.configuration import Configuration
from tests.dashboard.support.browser import GONE, Browser, Page
from tests.dashboard.support.cluster_page import LIVE, STALE, hide
from tests.dashboard.support.fake_nodes import FakeNodes

pytestmark = pytest.mark.takes_turns

POLLING_REASON = "document.getElementById('polling-reason').textContent"
POLLS = "performance.getEntriesByType('resource').filter((one) => one.name.includes('format=json')).length"
ONE_MINUTE_LATER = """(async () => {
    const now = performance.now.bind(performance);
    performance.now = () => now() + 60_000;
    const tick = () => new Promise((resolve) => setTimeout(resolve, 100));
    await tick().then(tick).then(tick);
    performance.now = now;
})()"""
"""Sets the page's clock a minute ahead while the page checks twice whether it is stale."""


async def wait_for_two_updates(page: Page) -> None:
    """Wait for two updates of the uptime: two seconds, in which a poll would have been sent."""
    for _ in range(2):
        before = await page.evaluate("document.querySelector('.node-about').textContent")
        await page.until(f"document.querySelector('.node-about')?.textContent !== {json.dumps(before)}")


async def open_live(browser: Browser, make_proxy: Any, streams: str = "pass") -> tuple[Any, Page]:
    """Open a page behind a proxy, and wait until it is live."""
    proxy, url = make_proxy(streams)
    page = await browser.open(url)
    await page.until(LIVE)
    return proxy, page


@pytest_twisted.ensureDeferred
async def test_with_a_stream_the_page_does_not_poll(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.until(LIVE)
    await wait_for_two_updates(page)
    polls = await page.evaluate(POLLS)  # The page may have polled before the stream was open.
    await wait_for_two_updates(page)
    assert await page.evaluate(POLLS) == polls


@pytest_twisted.ensureDeferred
async def test_the_page_polls_if_a_proxy_delays_the_stream(browser: Browser, nodes: FakeNodes, make_proxy: Any) -> None:
    _proxy, page = await open_live(browser, make_proxy, "hold")
    await page.until(f"{POLLS} >= 3")
    await page.until_text("polling-reason", "a proxy delays the event stream")
    urls = (
        "performance.getEntriesByType('resource').map((one) => one.name).filter((name) => name.includes('format=json'))"
    )
    first, *later = await page.evaluate(urls)
    assert "_after=" not in first
    assert all(re.search(r"&samples_after=\d+&changes_after=[1-9]", one) for one in later), "nothing is fetched twice"
    nodes.cluster.leader = nodes.cluster.members[1]
    await page.until("document.getElementById('fact-leader').textContent === 'node2'")
    await page.until("document.querySelector('#changes li').textContent.includes('node2 leads')")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_page_polls_at_once_if_the_stream_is_refused(browser: Browser, make_proxy: Any) -> None:
    _proxy, url = make_proxy("refuse")
    page = await browser.open(url)
    await page.until(LIVE, within_ms=2500)
    await page.until(f"{POLLS} >= 1")
    await page.until_text("polling-reason", "polls the node every second")
    text = await page.evaluate(POLLING_REASON)
    assert "a proxy blocks it" in text
    assert "delays" not in text
    page.expect_errors("status of 503")


async def open_without_stream(browser: Browser, make_proxy: Any) -> tuple[Any, Page]:
    """Open a page behind a proxy that refuses streams, and wait for the notice."""
    proxy, url = make_proxy("refuse")
    page = await browser.open(url)
    page.expect_errors("status of 503")
    await page.until("!document.getElementById('polling').hidden")
    return proxy, page


@pytest_twisted.ensureDeferred
async def test_the_reason_for_polling_can_be_read_with_the_keyboard(
    browser: Browser, nodes: FakeNodes, make_proxy: Any
) -> None:
    proxy, page = await open_without_stream(browser, make_proxy)
    text = "document.getElementById('polling-reason')"
    assert not await page.evaluate(f"{text}.checkVisibility()")
    await page.evaluate("document.getElementById('to-services').focus()")
    await page.press("Tab")
    assert await page.evaluate("document.activeElement.textContent") == "Polling"
    await page.press("Enter")
    await page.until(f"{text}.checkVisibility() && {text}.innerText.includes('the event stream was refused')")
    proxy.streams = "pass"
    await hide(page, True)
    await hide(page, False)  # The page tries to open a stream again.
    await page.until("document.getElementById('polling').hidden")
    focused = "document.activeElement === document.querySelector('#token-box summary')"
    assert await page.evaluate(focused), "the focus moves on when the notice disappears"


@pytest.mark.parametrize("box", ["polling", "token-box"])
@pytest_twisted.ensureDeferred
async def test_popups_are_visible_at_all_widths(browser: Browser, make_proxy: Any, box: str) -> None:
    _proxy, page = await open_without_stream(browser, make_proxy)
    await page.evaluate(f"document.getElementById('{box}').open = true")
    sides = f"""(() => {{
        const place = document.querySelector("#{box} .popup-body").getBoundingClientRect();
        const head = document.querySelector(".top").getBoundingClientRect();
        return place.width > 0 && place.left >= 0 && place.right <= innerWidth && place.top >= head.bottom;
    }})()"""
    for width in (320, 360, 600, 700, 820, 1000, 1280, 1900):
        await page.resize(width, 800)
        await page.until(f"innerWidth === {width}")
        assert await page.evaluate(sides), width


@pytest_twisted.ensureDeferred
async def test_with_a_stream_there_is_no_polling_notice(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.until(LIVE)
    await page.until("document.getElementById('polling').hidden")


@pytest_twisted.ensureDeferred
async def test_if_the_node_has_too_many_streams_no_proxy_is_blamed(
    browser: Browser, nodes: FakeNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("minicloud.http.slots.Slots._has_slot_for", lambda *_: False)
    page = await browser.open(nodes.url())
    await page.until_text("polling-reason", "the node has too many open streams")
    page.expect_errors("status of 503")


@pytest_twisted.ensureDeferred
async def test_polls_continue_after_the_clock_of_the_node_was_set_back(
    browser: Browser, nodes: FakeNodes, make_proxy: Any
) -> None:
    _proxy, url = make_proxy("refuse")
    page = await browser.open(url)
    await page.until(f"{POLLS} >= 2")
    nodes.clock_step_s = -3600.0
    for leader in (1, 2):
        nodes.cluster.leader = nodes.cluster.members[leader]
        name = nodes.cluster.leader.node_id
        await page.until(f"document.querySelector('#changes li').textContent.includes('{name} leads')")
    page.expect_errors("status of 503")


@pytest_twisted.ensureDeferred
async def test_polls_start_again_with_another_node(browser: Browser, nodes: FakeNodes, make_proxy: Any) -> None:
    """Each node numbers its own changes, so the last number of node1 must not hide those of node2."""
    proxy, url = make_proxy("refuse")
    page = await browser.open(url)
    await page.until(f"{POLLS} >= 3")
    proxy.switch_to(nodes.ports["node2"].getHost().port)
    await page.until("document.getElementById('served-node').textContent === 'node2'")
    await page.until_text("changes", "node2 started")
    assert "node1 started" not in await page.text("changes")
    page.expect_errors(f"status of 503|{GONE}")  # A poll may be under way.


@pytest_twisted.ensureDeferred
async def test_polls_end_once_there_is_a_stream(browser: Browser, make_proxy: Any) -> None:
    proxy, page = await open_live(browser, make_proxy, "refuse")
    port, proxy.streams = proxy.port, "pass"
    proxy.switch_to(1)
    await page.until(STALE)
    proxy.port = port
    await page.until(f"{LIVE} && {POLLING_REASON} === ''")
    polls = await page.evaluate(POLLS)
    await wait_for_two_updates(page)
    assert await page.evaluate(POLLS) == polls
    page.expect_errors("status of 503", GONE)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_page_is_stale_without_its_node_and_live_once_it_is_back(
    browser: Browser, nodes: FakeNodes, make_proxy: Any
) -> None:
    proxy, page = await open_live(browser, make_proxy)
    port = proxy.port
    proxy.switch_to(1)  # No server listens there.
    await page.until(STALE)
    assert (await page.text("live-text")).startswith("Stale since ")
    await page.until("/^\\(\\d+ s\\)$/.test(document.getElementById('live-age').textContent)")
    await page.evaluate("Date.now = ((now) => () => now() + 8 * 3_600_000)(Date.now)")  # The machine has slept.
    await page.until("document.getElementById('live-age').textContent.startsWith('(8 h')")
    assert await page.text("served-node") == "node1"
    assert await page.evaluate("document.getElementById('cluster').classList.contains('stale')")
    assert "node1 does not respond." in await page.text("stale-text")
    links = "[...document.querySelectorAll('#stale-others a')].map((link) => link.href)"
    assert await page.evaluate(links) == [nodes.url("node2"), nodes.url("node3")]
    assert await page.evaluate("document.querySelectorAll('.node').length") == 3
    proxy.port = port
    await page.until(LIVE)
    assert await page.evaluate("document.getElementById('stale-note').hidden")
    assert await page.text("live-age") == ""
    page.expect_errors(GONE)


@pytest_twisted.ensureDeferred
async def test_addresses_inside_containers_are_not_links(browser: Browser, nodes: FakeNodes, make_proxy: Any) -> None:
    first, *others = nodes.cluster.members
    inside = (evolve(member, http_addr=f"{member.node_id}:9001") for member in others)
    nodes.cluster.configuration = Configuration((first, *inside))
    proxy, page = await open_live(browser, make_proxy)
    assert await page.evaluate(
        "[...document.querySelectorAll('.node')].every((card) => card.querySelector('a').hidden)"
    )
    assert "HTTP node2:9001" in await page.text("cluster")
    proxy.mute(True)
    await page.until(STALE)
    assert "the dashboard of node2, node3, at an address that works from here" in await page.text("stale-others")


LINKS = (
    ("node2:9001", "localhost", False),
    ("node2:9001", "127.0.0.1", False),
    ("node2:9001", "[::1]", False),
    ("node2:9001", "kv.example.org", False),
    ("node2:9001", "node1", True),
    ("localhost:9002", "localhost", True),
    ("127.0.0.1:9002", "localhost", True),
    ("[::1]:9002", "localhost", True),
    ("node2.example.org:9001", "localhost", True),
    ("", "node1", False),
    ("a/b:9001", "node1", False),
    ("a b:9001", "node1", False),
)
"""The address of a member, the host in the URL of the page, and whether the member gets a link."""


@pytest_twisted.ensureDeferred
async def test_a_member_gets_a_link_if_its_address_may_work_here(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    for http_addr, here, is_link in LINKS:
        call = f"dashboardOf({json.dumps({'http_addr': http_addr})}, {json.dumps(here)})"
        found = await page.evaluate(f"import('/static/cluster/addresses.js').then(({{ dashboardOf }}) => {call})")
        assert found == (f"http://{http_addr}/dashboard" if is_link else None), (http_addr, here)


@pytest_twisted.ensureDeferred
async def test_a_silent_node_is_stale_until_it_sends_again(browser: Browser, make_proxy: Any) -> None:
    proxy, page = await open_live(browser, make_proxy)
    proxy.mute(True)
    await page.until(STALE)
    proxy.mute(False)
    await page.until(LIVE)
    assert not await page.evaluate("document.getElementById('cluster').classList.contains('stale')")


@pytest_twisted.ensureDeferred
async def test_a_hidden_tab_sends_no_requests_and_is_updated_once_it_is_shown(
    browser: Browser, nodes: FakeNodes, make_proxy: Any
) -> None:
    _proxy, page = await open_live(browser, make_proxy)
    await hide(page, True)
    polls = await page.evaluate(POLLS)
    nodes.cluster.leader = nodes.cluster.members[1]
    await page.evaluate(ONE_MINUTE_LATER)
    assert await page.text("live-text") == "Live", "a hidden tab is never stale"
    assert await page.text("fact-leader") == "node1"
    assert await page.evaluate(POLLS) == polls
    await hide(page, False)
    await page.until("document.getElementById('fact-leader').textContent === 'node2'")
    assert await page.text("live-text") == "Live"


@pytest_twisted.ensureDeferred
async def test_the_history_starts_again_with_another_node(browser: Browser, nodes: FakeNodes, make_proxy: Any) -> None:
    proxy, page = await open_live(browser, make_proxy)
    await page.until_text("changes", "node1 started")
    proxy.switch_to(nodes.ports["node2"].getHost().port)
    await page.until("document.getElementById('served-node').textContent === 'node2'")
    await page.until_text("changes", "node2 started")
    assert "node1 started" not in await page.text("changes")
    page.expect_errors(GONE)
