"""All text on the page has enough contrast, in light and dark."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.cluster_page import LIVE, STALE, click_on_card, open_details
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.readability import assert_readable
from tests.dashboard.support.services_page import FAILED, WAITING, ServicesPage, publish_on_fakes, record

pytestmark = pytest.mark.takes_turns


@pytest.fixture
def degraded(nodes: FakeNodes) -> FakeNodes:
    """A degraded cluster with keys."""
    nodes.down.add("node3")
    nodes.lag.update(node2=3, node3=1200)
    values = {"config/a": b'{"limits": 7}', "greeting": b"Hello", "pay\u200bpal": b"\x00\xff"}
    for key, value in values.items():
        nodes.put(key, value, revision=4)
    return nodes


@pytest_twisted.ensureDeferred
async def test_the_cluster_and_its_dialogs_are_readable(
    browser: Browser, degraded: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    proxy, url = make_proxy("pass")
    page = await browser.open(url)
    await page.until(f"{LIVE} && document.querySelectorAll('.node').length === 3")
    await page.until("document.querySelector('#changes li') !== null")
    await open_details(page)
    await page.evaluate("document.getElementById('token-box').open = true")
    await assert_readable(page, "At risk · Survives no further failure", "node1", "1,200", "Make leader…", "Your token")
    degraded.down.add("node2")
    await page.until("document.getElementById('banner-title').textContent === 'Quorum lost'")
    await assert_readable(page, "Quorum lost", "cloudctl recover")
    await click_on_card(page, "Remove node3 from the cluster")
    await assert_readable(page, "Remove node3 from the cluster?", "Remove node3", "Cancel")
    await page.click("confirm-cancel")
    await page.click("add")
    await assert_readable(page, "Add a node", "node4", "Continue…")
    await page.click("add-cancel")
    proxy.mute(True)
    await page.until(STALE)
    await assert_readable(page, "State unknown", "node1", "Does not respond")


@pytest_twisted.ensureDeferred
async def test_keys_values_and_the_editor_are_readable(browser: Browser, degraded: FakeNodes) -> None:
    keys = await KeysPage.open(browser, degraded)
    page = keys.page
    await assert_readable(page, "3 keys", "config/", "greeting", "No key selected", "Press / to search")
    await keys.select("pay\u200bpal")
    await assert_readable(page, "U+200B", "Hex", "Replace…")
    await keys.select("greeting")
    await keys.begin_edit("Hello\nyou")
    await assert_readable(page, "Hello\nyou", "Save")
    degraded.put("greeting", b"Hello\nall", 9)
    page.expect_errors("status of 412")
    await keys.click("save", "Not saved")
    await assert_readable(page, "you", "all", "Overwrite theirs")
    await keys.click("overwrite", "Saved")
    await page.click("delete")
    await assert_readable(page, "Delete this key?", "Cancel", "Delete")
    await keys.answer("no")
    await keys.begin_new("", "")
    await assert_readable(page, "users/ann", "Text, stored as UTF-8")


@pytest_twisted.ensureDeferred
async def test_an_empty_tree_is_readable(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await assert_readable(keys.page, "No keys yet", "Create a key")


@pytest_twisted.ensureDeferred
async def test_services_are_readable(browser: Browser, nodes: FakeNodes) -> None:
    page = (await ServicesPage.open(browser, nodes.url())).page
    await page.until_text("no-services-title", "No services yet")
    await assert_readable(page, "No services yet", "Read about rollouts")
    for service, fields in (("blog", {}), ("mail", WAITING), ("shop", FAILED)):
        publish_on_fakes(nodes, service, "web1", record(**fields))
    await page.until_text("services-count", "1 of 3")
    await assert_readable(page, "Up to date", "Not up to date", "Failed", "waiting", "POOL", "1")
