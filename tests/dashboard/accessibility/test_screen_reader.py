"""Screen readers: changes are announced, and every element that can have the focus has a name and a role."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import pytest_twisted

from tests.dashboard.support.accessibility import AccessibilityTree
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.cluster_page import STALE, click_on_card, open_details
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.services_page import FAILED, ServicesPage, publish_on_fakes, record

pytestmark = pytest.mark.takes_turns

READY = (
    "document.getElementById('live-text').textContent === 'Live' && document.querySelectorAll('.node').length === 3"
    " && document.querySelector('#changes li') !== null"
)


async def assert_readable(page: Page, *names: str, announced: tuple[str, ...] = ()) -> AccessibilityTree:
    """Assert that all elements that can have the focus have a name and a role, and that these names are among them.

    Changes of the elements with the ids ``announced`` must be announced.
    """
    tree = await AccessibilityTree.read(page)
    focusable = tree.focusable()
    # Screen readers may skip the name of an element without a role (ARIA 1.2, section 5.2.8.6).
    nameless = [node for node in focusable if not node.name.strip() or node.role in ("generic", "none")]
    assert [await tree.html_of(node) for node in nameless] == []
    assert set(names) <= {node.name for node in focusable}, [node.name for node in focusable]
    assert [one for one in announced if not await tree.is_live(one)] == []
    return tree


async def assert_dialog(page: Page, dialog: str, title: str, *names: str, announced: tuple[str, ...] = ()) -> None:
    """Assert that a dialog is open, and that it has its role and this title."""
    await page.until(f"document.getElementById({dialog!r}).open")
    tree = await assert_readable(page, *names, announced=announced)
    assert [node.name for node in tree.with_role("dialog")] == [title]


@pytest_twisted.ensureDeferred
async def test_the_cluster_works_with_a_screen_reader(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    proxy, url = make_proxy("pass")
    page = await browser.open(url)
    await page.until(READY)
    await open_details(page)
    await page.evaluate("document.getElementById('token-box').open = true")
    announced = ("live-text", "banner-title", "banner-text", "members-message", "announced-changes")
    buttons = ("Remove node1 from the cluster", "Make node2 the leader", "Dashboard of node3", "Add a node…")
    await assert_readable(page, "Cluster", "Your token", "Elections and members", *buttons, announced=announced)
    await page.click("add")
    await assert_dialog(
        page, "add-dialog", "Add a node", "Node id", "Raft address", "Learner: has a copy of the data, but no vote"
    )
    await page.click("add-cancel")
    await click_on_card(page, "Remove node3 from the cluster")
    title = "Remove node3 from the cluster?"
    await assert_dialog(page, "confirm-dialog", title, "Remove node3", "Cancel", announced=("confirm-message",))
    await page.click("confirm-cancel")
    proxy.mute(True)
    await page.until(STALE)
    await assert_readable(page, "node2", "node3", announced=("live-text", "stale-note", "stale-text", "stale-others"))


@pytest_twisted.ensureDeferred
async def test_keys_work_with_a_screen_reader(browser: Browser, nodes: FakeNodes) -> None:
    for key in ("a/k", "a/l", "m"):
        nodes.put(key, b'{"of": "it"}')
    keys = await KeysPage.open(browser, nodes, key="a/k")
    page = keys.page
    await keys.wait_for("value-view")
    await assert_readable(
        page,
        "a/, 2 keys, folder",
        'k, {"of": "it"}, 12 B',
        "Search keys",
        "Anywhere in the key",
        "Value",
        "JSON",
        "New key",
        "Copy name",
        "Also in values",
        "Copy to…",
        announced=("live-text", "value-message", "tree-message", "tree-count"),
    )
    await keys.begin_edit("mine")
    await page.evaluate("document.getElementById('compare').hidden = false")
    await assert_readable(page, "Value", "Expires", "Save", "Cancel", "Show the difference")
    nodes.put("a/k", b"theirs", 9)
    page.expect_errors("status of 412")
    await page.click("save")
    await assert_dialog(page, "question", "Save broken JSON?", "Keep editing", "Save anyway")
    await keys.answer("yes")
    await keys.message("Not saved")
    buttons = ("Keep editing", "Use theirs", "Overwrite theirs")
    await assert_readable(page, "Stored value and your value", *buttons, announced=("value-message",))
    await page.evaluate("location.hash = '#keys/m'")
    await assert_dialog(page, "question", "Discard your changes?", "Keep editing", "Discard")
    await keys.answer("yes")
    await keys.wait_for("value-view")
    await page.click("delete")
    await assert_dialog(page, "question", "Delete this key?", "Cancel", "Delete")
    await keys.answer("no")
    await page.click("to-history")
    await page.until("!document.getElementById('version-box').hidden")
    await assert_readable(page, "What this version changed", "Download")
    await keys.begin_new("", "")
    await assert_readable(page, "Key", "Value", "Note")
    for view in ("recent", "locks"):
        await page.click(f"to-{view}")
        await page.until(f"!document.getElementById('{view}').hidden")
        await assert_readable(page, "Prefix", announced=(f"{view}-message",))


@pytest_twisted.ensureDeferred
async def test_services_work_with_a_screen_reader(browser: Browser, nodes: FakeNodes) -> None:
    publish_on_fakes(nodes, "shop", "web1", record(**FAILED))
    page = (await ServicesPage.open(browser, nodes.url())).page
    await page.until_text("services-list", "web1")
    announced = ("services-alert", "services-count", "services-message")
    tree = await assert_readable(page, "Services", "Changes under shop/", announced=announced)
    assert [node.name for node in tree.with_role("table")] == ["Instances of shop"]
    assert "shop Failed 0 of 1 current" in [node.name for node in tree.focusable()]
