"""The browser's Back closes a dialog. On a phone, where the panel replaces the tree, it returns to the tree."""

import pytest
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


@pytest.mark.parametrize("button", ["key-copy", "delete"])
@pytest_twisted.ensureDeferred
async def test_back_closes_a_dialog(browser: Browser, nodes: FakeNodes, button: str) -> None:
    nodes.put("color")
    keys = KeysPage(await browser.open(nodes.url()))
    await keys.select("color")
    await keys.page.click(button)
    await keys.page.until("document.querySelector('dialog[open]')")
    await keys.page.evaluate("history.back()")
    await keys.page.until("!document.getElementById('cluster').hidden && !document.querySelector('dialog[open]')")
    assert nodes.record("color") is not None


@pytest_twisted.ensureDeferred
async def test_a_question_that_back_has_closed_does_not_take_the_next_answer(
    browser: Browser, nodes: FakeNodes
) -> None:
    nodes.put_all("age")
    nodes.put("limits", b"{}")
    keys = await KeysPage.open_key(browser, nodes, "age")
    await keys.select("limits")
    await keys.begin_edit("{")
    await keys.click("save", "Save broken JSON?", "question-title")
    await keys.page.evaluate("history.back()")
    await keys.page.until_text("question-title", "Discard your changes?")
    await keys.answer("yes")
    await keys.page.until_text("value-title", "age")
    assert nodes.record("limits").value == b"{}"
