"""A notice goes once it is no longer true."""

from collections.abc import Callable

import pytest
import pytest_twisted
from attrs import evolve

from minicloud.raft.configuration import Configuration, Suffrage
from tests.dashboard.support.browser import GONE, Browser, Page
from tests.dashboard.support.cluster_page import CONFIRMING, STALE, click_on_card, open_cluster, submit_node
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.real_node import open_view, send
from tests.dashboard.support.simulated_page import SimulatedPage
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

NOTICE = "document.getElementById('members-message').textContent"
FAILING_HISTORY = "path.startsWith('/history') ? new Response('', {status: 502}) : null"


async def confirm(page: Page, notice: str) -> None:
    await page.until(CONFIRMING)
    await page.click("confirm-apply")
    await page.until_text("members-message", notice)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_node_leads_now_only_while_it_leads(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await click_on_card(page, "Make node3 the leader")
    await confirm(page, "node3 leads now.")
    await page.until_text("fact-leader", "node3")
    await page.until_text("members-message", "node3 leads now.")
    nodes.cluster.leader = None
    await page.until(f"{NOTICE} === ''")


@pytest_twisted.ensureDeferred
async def test_a_page_without_contact_does_not_say_who_leads(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await click_on_card(page, "Make node3 the leader")
    await confirm(page, "node3 leads now.")
    await nodes.stop("node1")
    await page.until(f"{STALE} && {NOTICE} === ''")
    page.expect_errors(GONE)


@pytest_twisted.ensureDeferred
async def test_a_notice_outlasts_older_news_but_not_for_ever(browser: Browser, nodes: FakeNodes) -> None:
    """The simulated node keeps saying that node1 leads, as if the page had missed node3's short term."""
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True)
    await simulated.send_events_every()
    await simulated.page.evaluate(
        "import([...document.scripts].at(-1).src.replace('dashboard.js', 'cluster/notice.js'))"
        ".then(({leads, showSuccess}) => showSuccess(leads('node3')))"
    )
    await simulated.advance(2000)
    assert await simulated.page.text("members-message") == "node3 leads now."
    assert await simulated.advance_until(f"{NOTICE} === ''", 3000) is not None


@pytest_twisted.ensureDeferred
async def test_the_notice_of_a_new_member_follows_its_promotion_and_its_removal(
    browser: Browser, nodes: FakeNodes
) -> None:
    page = await open_cluster(browser, nodes)
    before = nodes.cluster.configuration
    await submit_node(page, id="node4", raft="127.0.0.1:1", http=nodes.address("node3"))
    await confirm(page, "node4 is a member now, and becomes a voter once it has caught up.")
    voters = tuple(evolve(member, suffrage=Suffrage.VOTER) for member in nodes.cluster.configuration.members)
    nodes.cluster.configuration = Configuration(voters)
    await page.until(f"{NOTICE} === 'node4 is a member now.'")
    nodes.cluster.configuration = before
    await page.until(f"{NOTICE} === ''")


@pytest_twisted.ensureDeferred
async def test_the_notice_of_a_removal_goes_if_the_node_joins_again(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    before = nodes.cluster.configuration
    await click_on_card(page, "Remove node3 from the cluster")
    await confirm(page, "node3 is not a member any more.")
    nodes.cluster.configuration = before
    await page.until(f"{NOTICE} === ''")


@pytest_twisted.ensureDeferred
async def test_a_request_for_a_token_goes_once_another_token_is_entered(
    browser: Browser, make_nodes: Callable[..., FakeNodes]
) -> None:
    page = await open_cluster(browser, make_nodes(token="secret"))
    await click_on_card(page, "Make node2 the leader")
    await confirm(page, "This needs your token")
    await KeysPage(page).enter_token("wrong")
    assert await page.text("members-message") == ""
    await click_on_card(page, "Make node2 the leader")
    await confirm(page, "The node rejected this token.")
    await page.until_text("token-state", "(rejected)")
    await KeysPage(page).enter_token("wrong")
    assert (await page.text("members-message")).startswith("The node rejected this token.")
    await KeysPage(page).enter_token("secret")
    assert await page.text("members-message") == ""
    page.expect_errors("status of 401")


@pytest_twisted.ensureDeferred
async def test_a_key_that_is_back_is_not_called_deleted(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = await KeysPage.open_key(browser, nodes, "a")
    await keys.page.until(FOLLOWING)
    nodes.delete("a")
    nodes.announce("a", "delete")
    await keys.message("This key was deleted.")
    nodes.put("a", b"back")  # Without an announcement, as if the page had lost its watch.
    await keys.page.click("refresh")
    await keys.wait_for("value-view")
    assert (await keys.value(), await keys.page.text("value-message")) == ("back", "")


@pytest_twisted.ensureDeferred
async def test_a_failed_read_of_a_history_is_forgotten_after_a_good_one(browser: Browser, node: Node) -> None:
    send(node, "PUT", "/kv/versioned", b"one")
    keys = await open_view(browser, node, "keys/versioned")
    await keys.wait_for("value-view")
    requests = await Requests.intercept(keys)
    await requests.replace(FAILING_HISTORY)
    await keys.click("to-history", "A proxy responded with status 502.")
    await requests.replace("null")
    await keys.page.click("refresh")
    await keys.page.until("document.getElementById('versions').children.length > 0")
    assert await keys.page.text("value-message") == ""


@pytest_twisted.ensureDeferred
async def test_a_failed_read_of_older_changes_is_forgotten_after_a_good_one(browser: Browser, node: Node) -> None:
    for number in range(120):
        send(node, "PUT", f"/kv/many/{number}", b"v")
    keys = await open_view(browser, node, "recent")
    await keys.wait_for("recent-older")
    requests = await Requests.intercept(keys)
    await requests.replace(FAILING_HISTORY)
    await keys.click("recent-older", "A proxy responded with status 502.", "recent-message")
    await requests.replace("null")
    await keys.page.click("recent-older")
    await keys.page.until("document.getElementById('recent-message').textContent === ''")
