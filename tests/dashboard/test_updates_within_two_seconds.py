"""The page shows every change within two seconds: with a simulated clock, and with the clock of this machine."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

import pytest
import pytest_twisted
from attrs import evolve

from minicloud.raft.configuration import Configuration
from minicloud.web.limits import CHECK_INTERVAL_S, CLUSTER_INTERVAL_S
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.cluster_page import LIVE
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.simulated_page import SimulatedPage
from tests.dashboard.support.stopwatch import LIMIT_MS, TIMEOUT_MS, assert_shown_in_time

pytestmark = pytest.mark.takes_turns

STALE = "document.getElementById('live').dataset.state === 'stale' && !document.getElementById('stale-note').hidden"
NODE2_LEADS = (
    "document.getElementById('fact-leader').textContent === 'node2'"
    " && document.querySelectorAll('.node')[1]?.querySelector('.badge').textContent === 'Leader'"
)
FOUR_MEMBERS = (
    "[...document.querySelectorAll('.node h3')].map((name) => name.textContent).join() === 'node1,node2,node3,node4'"
)

CHECK_MS = round(CHECK_INTERVAL_S * 1000)
"""A node checks this often for changes, and then sends them."""
RESPONSE_MS = 300
"""For a poll on a slow connection."""

STREAM_AND_POLLS = pytest.mark.parametrize("streams", [True, False], ids=["stream", "polls"])


def elect_node2(cluster: dict[str, Any]) -> None:
    cluster["status"].update(leader_id="node2", is_leader=False, state="Follower")
    for member in cluster["members"]:
        member.update(is_leader=member["node_id"] == "node2", reported=None)


def add_node4(cluster: dict[str, Any]) -> None:
    *_, last = cluster["members"]
    cluster["members"].append({**last, "node_id": "node4", "suffrage": "Learner", "reported": None})


async def open_simulated(browser: Browser, nodes: FakeNodes, streams: bool) -> SimulatedPage:
    simulated = await SimulatedPage.open(
        browser, nodes.url(), streams=streams, response_ms=0 if streams else RESPONSE_MS
    )
    await simulated.send_events_every()
    return simulated


async def wait_for_next(simulated: SimulatedPage, name: str) -> None:
    """Wait until this number increases. Just after that is the worst moment for a change."""
    seen = await simulated.page.evaluate(f"node.{name}")
    assert await simulated.advance_until(f"node.{name} > {seen}", LIMIT_MS) is not None


@STREAM_AND_POLLS
@pytest_twisted.ensureDeferred
async def test_a_frozen_node_is_stale_in_time(browser: Browser, nodes: FakeNodes, streams: bool) -> None:
    simulated = await open_simulated(browser, nodes, streams)
    if not streams:
        await wait_for_next(simulated, "responses")
    await simulated.freeze()
    ms = await simulated.advance_until(STALE, TIMEOUT_MS)
    assert ms is not None
    assert ms <= LIMIT_MS


@STREAM_AND_POLLS
@pytest_twisted.ensureDeferred
async def test_a_node_that_sends_as_late_as_allowed_is_not_stale(
    browser: Browser, nodes: FakeNodes, streams: bool
) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=streams, response_ms=RESPONSE_MS)
    await simulated.send_events_every(round(CLUSTER_INTERVAL_S * 1000) + CHECK_MS)
    assert await simulated.advance_until(STALE, 4 * TIMEOUT_MS) is None
    assert await simulated.page.text("live-text") == "Live"


@STREAM_AND_POLLS
@pytest.mark.parametrize(
    ("change", "condition"), [(elect_node2, NODE2_LEADS), (add_node4, FOUR_MEMBERS)], ids=["leader", "member"]
)
@pytest_twisted.ensureDeferred
async def test_a_change_of_the_cluster_is_shown_in_time(
    browser: Browser, nodes: FakeNodes, streams: bool, change: Callable[[dict[str, Any]], None], condition: str
) -> None:
    simulated = await open_simulated(browser, nodes, streams)
    if not streams:
        await wait_for_next(simulated, "polls")  # Its response will be out of date.
    cluster = copy.deepcopy(await simulated.cluster())
    change(cluster)
    await simulated.change_cluster(cluster, after_ms=CHECK_MS)
    ms = await simulated.advance_until(condition, TIMEOUT_MS)
    assert ms is not None
    assert ms <= LIMIT_MS


@pytest_twisted.ensureDeferred
async def test_a_new_leader_and_a_new_member_are_shown_in_time(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.until(LIVE)
    members = nodes.cluster.members

    def elect() -> None:
        nodes.cluster.leader = members[1]

    def join() -> None:
        fourth = evolve(members[2], node_id="node4", raft_addr="127.0.0.1:9014")
        nodes.cluster.configuration = Configuration((*members, fourth))

    await assert_shown_in_time(
        page, "a leader", "document.getElementById('fact-leader').textContent === 'node2'", elect
    )
    await assert_shown_in_time(page, "a member", FOUR_MEMBERS, join)


@pytest_twisted.ensureDeferred
async def test_a_silent_node_is_shown_in_time(browser: Browser, make_proxy: Callable[[str], tuple[Proxy, str]]) -> None:
    proxy, url = make_proxy("pass")
    page = await browser.open(url)
    await page.until(LIVE)
    await assert_shown_in_time(page, "silence", STALE, lambda: proxy.mute(True))
    proxy.mute(False)
    await page.until(LIVE)
