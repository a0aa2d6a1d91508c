"""The second click of a double click presses no button that writes, and does nothing on another element."""

import json

import pytest
import pytest_twisted

from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import open_keys
from tests.dashboard.support.real_node import send

pytestmark = pytest.mark.takes_turns


async def second_click(page, button):
    await page.click_on(f"document.getElementById({json.dumps(button)})", count=2)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_neither_save_nor_overwrite_nor_an_answer_is_pressed(browser, nodes):
    nodes.put("pool", b"5")
    keys = await KeysPage.open_key(browser, nodes, "pool")
    page = keys.page
    requests = await Requests.intercept(keys)
    await page.click("delete")
    await second_click(page, "answer-yes")
    await keys.answer("no")

    await page.click("edit")
    await second_click(page, "save")
    assert await page.focused() == "value", "a typed space would press a button that has the focus"
    await page.fill("value", "mine")
    nodes.put("pool", b"theirs")
    nodes.announce("pool")
    await page.click("compare")
    await second_click(page, "overwrite")
    assert await requests.sent("PUT ") + await requests.sent("DELETE ") == []

    await keys.click("overwrite", "Saved")
    assert nodes.record("pool").value == b"mine"


@pytest_twisted.ensureDeferred
async def test_a_button_is_guarded_without_asking_for_it(browser, nodes):
    page = await browser.open(nodes.url())
    await page.evaluate("""(() => {
        window.presses = 0;
        const button = Object.assign(document.createElement("button"), {id: "later", onclick: () => presses++});
        button.append(Object.assign(document.createElement("span"), {textContent: "Write"}));
        document.getElementById("main").prepend(button);
    })()""")
    for count in (1, 2, 3):
        await page.click_on("document.getElementById('later')", count=count)
    assert await page.evaluate("presses") == 1
    await page.press("Enter")
    assert await page.evaluate("presses") == 2


@pytest_twisted.ensureDeferred
async def test_a_harmless_button_can_be_pressed_in_quick_succession(browser, node):
    send(node, "PUT", "/kv/shop/pool", b"5")
    table = FolderPage(await open_keys(browser, node))
    await table.follow_link("shop/")
    await table.page.click("folder-edit")
    await table.page.click("folder-add")
    before = len(await table.fields())
    await second_click(table.page, "folder-add")
    assert len(await table.fields()) > before


@pytest.mark.parametrize("keyboard", ["keys", "phone"])
@pytest_twisted.ensureDeferred
async def test_a_click_after_a_keystroke_is_a_first_one(browser, nodes, keyboard):
    nodes.put("pool", b"5")
    keys = await KeysPage.open_key(browser, nodes, "pool")
    page = keys.page
    await page.click("edit")
    await (page.press(" ") if keyboard == "keys" else page.type(" "))
    await second_click(page, "save")
    await keys.message("Saved")
    assert b" " in nodes.record("pool").value
    await page.click_on("document.getElementById('delete')", count=3)
    assert not await page.evaluate("document.getElementById('question').open")


@pytest_twisted.ensureDeferred
async def test_a_held_modifier_is_no_keystroke(browser, nodes):
    nodes.put("pool", b"5")
    keys = await KeysPage.open_key(browser, nodes, "pool")
    await keys.page.click("edit")
    await keys.page.command("Input.dispatchKeyEvent", type="keyDown", key="Shift")
    await second_click(keys.page, "cancel")
    assert await keys.is_visible("editor")


@pytest_twisted.ensureDeferred
async def test_a_double_tap_on_a_row_reveals_no_password(browser, nodes):
    nodes.put("password", b"hunter2")
    keys = await KeysPage.open(browser, nodes, width=390, height=844)
    await keys.click_row("password")
    for count in (2, 3):
        await keys.page.click_on("document.getElementById('reveal')", count=count)
        assert "hunter2" not in await keys.value()
    await keys.page.click("reveal")
    await keys.page.until_text("value-text", "hunter2")


@pytest_twisted.ensureDeferred
async def test_a_second_click_on_another_element_is_ignored(browser, nodes):
    nodes.put("pool", b"5")
    keys = await KeysPage.open_key(browser, nodes, "pool")
    page = keys.page
    await page.click("edit")
    for element in ("#show-secrets", "label.switch", "#to-locks", "#note", "#keys-title"):
        await page.click_on(f"document.querySelector('{element}')", count=2)
        state = "[document.getElementById('show-secrets').checked, location.hash, document.activeElement.id]"
        assert await page.evaluate(state) == [False, "#keys/pool", "value"], element


@pytest_twisted.ensureDeferred
async def test_a_double_click_on_one_element_selects_a_word_or_ticks_twice(browser, nodes):
    page = (await KeysPage.open(browser, nodes)).page
    for count in (1, 2):
        await page.click_on("document.getElementById('keys-title')", count=count)
    assert await page.evaluate("String(getSelection())") == "Keys"
    for count, is_ticked in ((1, True), (2, False)):
        await page.click_on("document.querySelector('label.switch')", count=count)
        assert await page.evaluate("document.getElementById('show-secrets').checked") is is_ticked


@pytest_twisted.ensureDeferred
async def test_a_second_enter_on_save_does_not_open_the_editor_again(browser, nodes):
    nodes.put("password", b"old")
    keys = await KeysPage.open_key(browser, nodes, "password")
    await keys.begin_edit("hunter2")
    await keys.page.evaluate("document.getElementById('save').focus()")
    await keys.page.press("Enter")
    await keys.message("Saved")
    await keys.page.press("Enter")
    assert await keys.page.focused() == "value-text"
    assert not await keys.is_visible("editor") and "hunter2" not in await keys.value()
