"""On a phone, the panel replaces the tree, and the browser's Back returns to the tree."""

import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import FOCUSED_ROW, KeysPage

TREE = "document.getElementById('tree').checkVisibility() && location.hash === '#keys'"
VALUE = "document.getElementById('value-view').checkVisibility() && location.hash === '#keys/color'"
EDITOR = "document.getElementById('editor').checkVisibility()"


async def open_key(browser: Browser, nodes: FakeNodes) -> KeysPage:
    nodes.put_all("age", "color")
    keys = KeysPage(await browser.open(nodes.url(), width=390, height=844))
    await keys.page.click("to-keys")
    await keys.click_row("color")
    await keys.page.until(VALUE)
    return keys


@pytest_twisted.ensureDeferred
async def test_back_and_the_header_lead_to_the_tree(browser: Browser, nodes: FakeNodes) -> None:
    page = (await open_key(browser, nodes)).page
    await page.evaluate("history.back()")
    await page.until(f"{TREE} && {FOCUSED_ROW} === 'color'")
    await page.evaluate("history.forward()")
    await page.until(VALUE)
    await page.click("to-keys")
    await page.until(TREE)


@pytest_twisted.ensureDeferred
async def test_all_keys_leaves_no_entry_in_the_history(browser: Browser, nodes: FakeNodes) -> None:
    page = (await open_key(browser, nodes)).page
    await page.click("to-tree")
    await page.until(f"{TREE} && {FOCUSED_ROW} === 'color'")
    await page.evaluate("history.back()")
    await page.until("!document.getElementById('cluster').hidden")


@pytest_twisted.ensureDeferred
async def test_back_keeps_the_draft_of_a_new_key(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_key(browser, nodes)
    await keys.page.evaluate("history.back()")
    await keys.page.until(TREE)
    await keys.begin_new("size", "draft")
    await keys.page.evaluate("history.back()")
    await keys.page.until(TREE)
    await keys.click_row("age")
    await keys.answer("no")
    await keys.page.until(EDITOR)
    assert await keys.editor_text() == "draft"
