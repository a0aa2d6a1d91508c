"""The list of elections and membership changes."""

import datetime
import json
from typing import Any

import pytest
import pytest_twisted

from minicloud.raft.configuration import Configuration, Suffrage
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.simulated_page import SimulatedPage

pytestmark = pytest.mark.takes_turns

NEWEST = "document.querySelector('#changes li').innerText"


def item(number: int, kind: str, **more: Any) -> dict[str, Any]:
    return {"number": number, "at": 1_764_000_000 + number, "kind": kind, "node_id": None, "term": None, **more}


async def texts(page: Page) -> list[str]:
    """Return the texts of the list, without times."""
    return await page.evaluate(
        "[...document.querySelectorAll('#changes li > span:last-child')].map((one) => one.textContent)"
    )


async def open_with_empty_list(browser: Browser, nodes: FakeNodes) -> Page:
    """Open the page with an empty list, which only the test fills."""
    page = await browser.open(nodes.url())
    await page.until_text("changes", "node3 has a new address")  # The last change of the fake nodes.
    await page.evaluate(
        "import('/static/cluster/changes.js').then((module) => { window.list = module.startChanges(); })"
    )
    await page.evaluate("window.list.clear(); document.getElementById('announced-changes').textContent = ''")
    return page


async def add(page: Page, *items: dict[str, Any], is_all: bool = False) -> None:
    await page.evaluate(f"window.list.add({json.dumps(items)}, {json.dumps(is_all)})")


@pytest_twisted.ensureDeferred
async def test_each_change_is_described_the_newest_first(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_with_empty_list(browser, nodes)
    await add(
        page,
        item(1, "started", node_id="node1"),
        item(2, "no_leader", term=6),
        item(3, "election", node_id="node1", term=7),
        item(4, "leader", node_id="node2", term=7),
        item(5, "member_added", node_id="node3", suffrage="Learner"),
        item(6, "member_promoted", node_id="node3"),
        item(7, "member_demoted", node_id="node3"),
        item(8, "member_moved", node_id="node3"),
        item(9, "member_removed", node_id="node3"),
        item(10, "unreachable", node_id="node1"),
        item(11, "reachable", node_id="node1"),
        item(12, "of a newer version", node_id="node1"),
        is_all=True,
    )
    assert await texts(page) == [
        "node1 of a newer version",
        "node1 is reachable again",
        "node1 is not reachable",
        "node3 was removed",
        "node3 has a new address",
        "node3 became a learner",
        "node3 became a voter",
        "node3 joined as a learner",
        "node2 leads in term 7",
        "node1 stands for election in term 7",
        "No leader in term 6",
        "node1 started",
    ]
    assert await page.text("announced-changes") == "", "screen readers do not announce the initial list"


@pytest_twisted.ensureDeferred
async def test_only_new_changes_are_announced_and_the_list_is_limited(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_with_empty_list(browser, nodes)
    many = [item(number, "leader", node_id="node1", term=number) for number in range(1, 101)]
    await add(page, *many, is_all=True)
    await add(page, many[-1], item(101, "unreachable", node_id="node3"))
    assert await page.text("announced-changes") == "node3 is not reachable."
    assert len(await texts(page)) == 100
    # A new stream repeats all changes that the node keeps. None is announced twice.
    await add(page, *many[1:], item(101, "unreachable", node_id="node3"), is_all=True)
    assert await page.text("announced-changes") == "node3 is not reachable."
    assert (await texts(page))[:2] == ["node3 is not reachable", "node1 leads in term 100"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_hostile_node_id_is_shown_as_text(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_with_empty_list(browser, nodes)
    await add(page, item(1, "leader", node_id="<img src=x onerror=window.pwned=1>", term=1), is_all=True)
    assert await texts(page) == ["<img src=x onerror=window.pwned=1> leads in term 1"]
    assert await page.evaluate("document.querySelectorAll('#changes img').length") == 0


@pytest_twisted.ensureDeferred
async def test_changes_appear_as_they_happen(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.until("document.querySelectorAll('#changes li').length > 0")
    members = nodes.cluster.members
    learner = type(members[2])("node4", "127.0.0.1:9014", "", Suffrage.LEARNER)
    nodes.cluster.configuration = Configuration((*members, learner))
    await page.until(f"{NEWEST}.includes('node4 joined as a learner')")
    assert await page.text("announced-changes") == "node4 joined as a learner."
    nodes.cluster.leader = members[1]
    await page.until(f"{NEWEST}.includes('node2 leads in term 1')")


DAY = datetime.date(2025, 6, 10)
CALENDAR = """(() => {
    const Real = Date;
    window.Date = class extends Real {
        constructor(...parts) { super(...(parts.length === 0 ? [window.today] : parts)); }
        static now() { return window.today; }
    };
})();"""
"""Sets the clock of the page to window.today, in milliseconds since the epoch."""
TIMES = "[...document.querySelectorAll('#changes time')].map((time) => [time.textContent, time.dateTime])"


def at(day: datetime.date, hours: int, minutes: int, seconds: int) -> float:
    """Return a local time in seconds since the epoch."""
    return datetime.datetime.combine(day, datetime.time(hours, minutes, seconds)).timestamp()


def iso(seconds: float) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.000Z")


@pytest_twisted.ensureDeferred
async def test_times_before_today_have_a_date_even_after_midnight(browser: Browser, nodes: FakeNodes) -> None:
    yesterday, today = at(DAY - datetime.timedelta(1), 23, 59, 59), at(DAY, 9, 26, 53)
    now = f"window.today = {at(DAY, 12, 0, 0) * 1000};"
    simulated = await SimulatedPage.load(browser, nodes.url(), streams=True, before=now + CALENDAR)
    items = [
        {"number": 1, "at": yesterday, "kind": "started", "node_id": "node1"},
        {"number": 2, "at": today, "kind": "no_leader", "term": 6},
    ]
    await simulated.page.evaluate(
        f"node.state.changes.items = {json.dumps(items)}; node.state.cluster.status.leader_id = null"
    )
    assert await simulated.advance_until("document.querySelectorAll('#changes li').length === 2", 1000) is not None
    assert await simulated.page.evaluate(TIMES) == [["09:26:53", iso(today)], ["2025-06-09 23:59:59", iso(yesterday)]]
    assert (await simulated.page.text("banner-text")).endswith(" Without a leader since 09:26:53.")
    await simulated.freeze()  # The page must notice the new day by itself.
    await simulated.page.evaluate(f"window.today = {at(DAY + datetime.timedelta(1), 0, 0, 0) * 1000}")
    assert await simulated.advance_until(f"{TIMES}[0][0] === '2025-06-10 09:26:53'", 2000) is not None


@pytest_twisted.ensureDeferred
async def test_the_list_is_not_drawn_again_without_a_change(browser: Browser, nodes: FakeNodes) -> None:
    """Otherwise the user would lose a selection."""
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True)
    await simulated.send_events_every()
    await simulated.page.evaluate("window.first = document.querySelector('#changes li')")
    await simulated.advance(5000)
    assert await simulated.page.evaluate("window.first.isConnected")
