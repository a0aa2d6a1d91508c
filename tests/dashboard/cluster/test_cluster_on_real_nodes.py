"""Changes of three real nodes appear on the page.

A real election or a sync can take seconds on a busy machine, so nothing is timed here. Simulated
clocks time the page in ``test_updates_within_two_seconds.py``, and the node in
``tests/unit/web/events``.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import pytest_twisted

from minicloud.kv.commands import Put
from tests.dashboard.support.browser import GONE, Browser, Page
from tests.dashboard.support.cluster_page import LIVE, STALE, click_on_card
from tests.dashboard.support.real_cluster import open_dashboard, traffic
from tests.support.cluster import NAMES, Cluster, cluster_in, wait_for
from tests.support.load_warnings import BANNER_TITLE
from tests.support.odd_nodes import write_on_one_node

pytestmark = pytest.mark.takes_turns


def card(name: str, part: str) -> str:
    """Return an expression for the text of this part of a node's card."""
    found = f"[...document.querySelectorAll('.node')].find((one) => one.querySelector('h3').textContent === {json.dumps(name)})"
    return f"{found}?.querySelector({json.dumps(part)}).textContent"


def in_history(text: str) -> str:
    """Return a condition: the list of changes contains this text."""
    return f"document.getElementById('changes').textContent.includes({json.dumps(text)})"


@asynccontextmanager
async def shown_afterwards(page: Page, condition: str) -> AsyncIterator[None]:
    """Check that the condition is false before the block, and becomes true after it."""
    assert not await page.evaluate(f"Boolean({condition})"), "the page shows the change already"
    yield
    await page.until(condition)


@pytest_twisted.ensureDeferred
async def test_a_killed_follower_is_shown(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    victim = cluster.others(leader)[0]
    page = await open_dashboard(browser, cluster, leader)
    gone = f"{card(victim, '.reach')}.startsWith('Down') && {BANNER_TITLE} === 'At risk · Survives no further failure'"
    async with shown_afterwards(page, gone):
        cluster.kill(victim)
    await page.until_text("changes", f"{victim} is not reachable")
    assert f"Down: {victim}." in await page.text("banner-text")
    back = f"{card(victim, '.reach')} === 'Reachable' && {BANNER_TITLE} === 'Healthy · Survives 1 failure'"
    cluster.start(victim)
    await page.until(back)
    await page.until_text("changes", f"{victim} is reachable again")


@pytest_twisted.ensureDeferred
async def test_an_election_is_shown(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    page = await open_dashboard(browser, cluster, cluster.others(leader)[0])
    elected = (
        f"!['none', {json.dumps(leader)}].includes(document.getElementById('fact-leader').textContent)"
        f" && document.querySelector('.badge[data-role=leader]') && {BANNER_TITLE} === 'At risk · Survives no further failure'"
    )
    async with shown_afterwards(page, elected):
        cluster.kill(leader)
    chosen = await page.text("fact-leader")
    await page.until_text("changes", f"{chosen} leads in term")
    await page.until(f"{card(chosen, '.badge')} === 'Leader' && {card(leader, '.badge')} === 'Voter'")
    await page.until(f"/^Down since [\\d: -]+$/.test({card(leader, '.reach')})")
    await page.until(f"{card(leader, '.lag dd')} === 'unknown'")


@pytest_twisted.ensureDeferred
async def test_a_new_member_is_shown(browser: Browser, cluster: Cluster) -> None:
    page = await open_dashboard(browser, cluster, cluster.others(cluster.leader())[0])
    fourth = cluster.add("node4")
    cluster.start("node4")
    wait_for(lambda: fourth.ask("GET", "/livez").status == 200, "node4 runs")
    await page.click("add")
    for name, text in (
        ("id", "node4"),
        ("raft", f"127.0.0.1:{fourth.raft_port}"),
        ("http", f"127.0.0.1:{fourth.http_port}"),
    ):
        await page.fill(f"add-{name}", text)
    await page.click_on("document.querySelector('#add-form [type=submit]')")
    async with shown_afterwards(page, f"{card('node4', '.reach')} !== undefined"):
        await page.click("confirm-apply")
    # It joined as a voter if it was promoted between two checks of the node.
    await page.until(
        f"{in_history('node4 joined as a ')} && ({in_history('node4 became a voter')} || {in_history('node4 joined as a voter')})"
    )
    await page.until(f"{card('node4', '.badge')} === 'Follower'")
    assert (await page.text("members-message")).startswith("node4 is a member now")
    cluster.wait_voters(*NAMES, "node4")


@pytest_twisted.ensureDeferred
async def test_a_lost_quorum_is_shown(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    first, second = cluster.others(leader)
    page = await open_dashboard(browser, cluster, leader)
    async with shown_afterwards(page, f"{BANNER_TITLE} === 'Quorum lost'"):
        cluster.kill(first, second)
    assert "No acknowledged write is lost." in await page.text("banner-text")
    to_start = await page.text("missing-nodes")
    for name in (first, second):
        member = cluster.members[name]
        assert f"{name} (HTTP 127.0.0.1:{member.http_port} · Raft 127.0.0.1:{member.raft_port})" in to_start
    await page.until_text("banner-text", "Without a leader since")
    cluster.start(first)
    await page.until(f"{BANNER_TITLE} === 'At risk · Survives no further failure'")


@pytest_twisted.ensureDeferred
async def test_the_page_is_stale_if_its_node_freezes_or_dies(browser: Browser, cluster: Cluster) -> None:
    serving = cluster.others(cluster.leader())[0]
    page = await open_dashboard(browser, cluster, serving)
    async with shown_afterwards(page, STALE):
        cluster.freeze(serving)
    assert serving in await page.text("stale-text")
    cluster.thaw(serving)
    await page.until(LIVE)
    async with shown_afterwards(page, STALE):
        cluster.kill(serving)
    assert (await page.text("live-text")).startswith("Stale since ")
    cluster.start(serving)
    await page.until(LIVE)
    await page.until_text("changes", f"{serving} started")
    page.expect_errors(GONE)


@pytest_twisted.ensureDeferred
async def test_a_transfer_and_a_removal_are_shown(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    new_leader, removed = cluster.others(leader)
    page = await open_dashboard(browser, cluster, leader)
    await click_on_card(page, f"Make {new_leader} the leader")
    async with shown_afterwards(
        page, f"document.getElementById('fact-leader').textContent === {json.dumps(new_leader)}"
    ):
        await page.click("confirm-apply")
    await page.until(f"document.getElementById('members-message').textContent === '{new_leader} leads now.'")
    assert cluster.leader() == new_leader
    await click_on_card(page, f"Remove {removed} from the cluster")
    async with shown_afterwards(page, "document.querySelectorAll('.node').length === 2"):
        await page.click("confirm-apply")
    await page.until_text("changes", f"{removed} was removed")
    assert set(cluster.suffrages(new_leader)) == {leader, new_leader}


@pytest_twisted.ensureDeferred
async def test_a_removal_that_endangers_the_quorum_is_rejected(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    down, needed = cluster.others(leader)
    page = await open_dashboard(browser, cluster, leader)
    cluster.kill(down)
    await page.until(f"{BANNER_TITLE} === 'At risk · Survives no further failure'")
    await click_on_card(page, f"Remove {needed} from the cluster")
    await page.click("confirm-apply")
    await page.until("!document.getElementById('confirm-force').hidden")
    assert "1 of 2 voters would be healthy" in await page.text("confirm-message")
    await page.click("confirm-cancel")
    assert set(cluster.suffrages(leader)) == set(NAMES)
    page.expect_errors("status of 409")


@pytest_twisted.ensureDeferred
async def test_writes_to_the_leader_appear_in_the_plots_of_a_follower(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    page = await open_dashboard(browser, cluster, cluster.others(leader)[0])
    with traffic(cluster, leader, {"greeting": "Hello"}):
        writes = "Number(document.querySelector('#plot-writes dd').textContent)"
        await page.until(f"{writes} > 0")
        await page.until("Number(document.querySelectorAll('#plot-requests dd')[1].textContent) > 0")
        await page.until("document.querySelector('#plot-latency dd').textContent.endsWith(' ms')")
    sizes = "[...document.querySelectorAll('.resources dd')].map((one) => one.textContent)"
    await page.until(f"{sizes}.slice(-2).every((size) => size.endsWith('B'))")
    assert page.console == []


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_different_data_is_shown(browser: Browser, tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        write_on_one_node(cluster, "node3", Put("color", b"blue"))
        page = await open_dashboard(browser, cluster, "node1")
        cluster.members["node1"].succeed("POST", "/raft/verify")
        await page.until(f"{BANNER_TITLE} === 'Different data'")
        await page.until_text("banner-text", "node3 agrees with no other node")


@pytest_twisted.ensureDeferred
async def test_a_failed_transfer_names_the_leader(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    serving, target = cluster.others(leader)
    page = await open_dashboard(browser, cluster, serving)
    page.expect_errors("status of 504")
    await click_on_card(page, f"Make {target} the leader")
    cluster.kill(target)
    await page.click("confirm-apply")
    await page.until_text("confirm-message", f"{target} did not take over in time. {leader} still leads.")
