"""Ticking differences in the comparison of two folders, and copying only those."""

from __future__ import annotations

import json
from urllib.parse import quote

import pytest
import pytest_twisted

from tests.dashboard.support.accessibility import AccessibilityTree
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import (
    SHOP,
    STAGING,
    apply,
    begin,
    button,
    open_keys,
    preview,
    values_in,
    with_two_folders,
)
from tests.dashboard.support.real_node import MARKUP, new_token, send, until_diff
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

TICKS = "[...document.querySelectorAll('#pair-changes input[type=checkbox]')]"
NAME_OF_TICK = "(tick) => tick.labels[0].querySelector('bdi').textContent"


@pytest.fixture
def node(shared_node: Node) -> Node:
    return with_two_folders(shared_node)


async def compare(keys: KeysPage, first: str = "staging/", second: str = "shop/") -> None:
    await keys.page.click("folder-show")
    await keys.page.click("folder-compare")
    await keys.page.fill("pair-source", first)
    await preview(keys, second, " equal, ")


async def tick(page: Page, *names: str) -> None:
    for name in names:
        await page.click_on(f"{TICKS}.find((one) => ({NAME_OF_TICK})(one) === {json.dumps(name)})")


async def ticked(page: Page) -> list[str]:
    return await page.evaluate(f"{TICKS}.filter((one) => one.checked).map({NAME_OF_TICK})")


async def offers(page: Page) -> dict[str, bool]:
    """Return the labels of the buttons that lead to another job, and whether each is enabled."""
    buttons = "[...document.querySelectorAll('.pair-controls button')]"
    return await page.evaluate(f"Object.fromEntries({buttons}.map((one) => [one.textContent, !one.disabled]))")


async def press(page: Page, label: str, expected: str) -> None:
    await page.click_on(button(label))
    await page.until_text("pair-message", expected)


async def tab_to(page: Page, element: str) -> None:
    for _ in range(12):
        await page.press("Tab")
        if await page.evaluate(f"document.activeElement === {element}"):
            return
    raise AssertionError(f"Tab does not reach {element}")


@pytest_twisted.ensureDeferred
async def test_a_ticked_key_is_copied_and_taken_back_by_keyboard(node: Node, browser: Browser) -> None:
    keys = await open_keys(browser, node)
    page = keys.page
    await compare(keys)
    assert "you can tick keys, and copy them" in await page.text("pair-hint")
    assert await ticked(page) == []
    assert await offers(page) == {"Copy to “staging/”…": False, "Copy to “shop/”…": False}
    checkboxes = (await AccessibilityTree.read(page)).with_role("checkbox")
    assert [one.name.split()[0] for one in checkboxes] == ["banner", "host", "legacy"]
    await tab_to(page, f"{TICKS}[1]")
    await page.press(" ")
    await tab_to(page, button("Copy 1 key to “shop/”…"))
    await page.press("Enter")
    await keys.message("Preview: 1 to overwrite.", "pair-message")
    await until_diff(page, "pair-changes", "db-1", "db-2")
    assert not await keys.is_visible("pair-modes")
    assert await page.focused() == "pair-changes"
    assert values_in(node, "shop/") == SHOP
    await tab_to(page, "document.getElementById('pair-note')")
    await page.type("promoted")
    await page.press("Enter")
    await keys.message("Copied 1 key from “staging/” to “shop/” at revision", "pair-outcome")
    assert values_in(node, "shop/") == SHOP | {"host": "db-2"}
    assert send(node, "GET", "/history/shop/host")["versions"][0]["note"] == "promoted"
    await page.press("Tab")
    await page.press("Enter")
    await page.until("document.getElementById('question').open")
    await tab_to(page, "document.getElementById('answer-yes')")
    await page.press("Enter")
    await keys.message("Changes to 1 key undone", "pair-outcome")
    assert values_in(node, "shop/") == SHOP


@pytest.mark.always
@pytest.mark.parametrize(("target", "lacking"), [("shop/", "legacy"), ("staging/", "banner")])
@pytest_twisted.ensureDeferred
async def test_neither_direction_deletes(node: Node, browser: Browser, target: str, lacking: str) -> None:
    expected = {"shop/": SHOP, "staging/": STAGING}
    expected[target] = SHOP | STAGING if target == "shop/" else STAGING | SHOP
    keys = await open_keys(browser, node)
    await compare(keys)
    await tick(keys.page, lacking)
    assert not (await offers(keys.page))[f"Copy to “{target}”…"]
    await tick(keys.page, *({"banner", "host", "legacy"} - {lacking}))
    await press(keys.page, f"Copy 2 keys to “{target}”…", "Preview: 1 to overwrite, 1 to create.")
    assert f"left out: “{lacking}”." in await keys.page.text("pair-warning")
    await keys.click("pair-write", "Copied 2 keys", "pair-outcome")
    assert {folder: values_in(node, folder) for folder in expected} == expected


@pytest_twisted.ensureDeferred
async def test_going_back_keeps_the_ticks_and_a_new_comparison_has_none(node: Node, browser: Browser) -> None:
    keys = await open_keys(browser, node)
    await compare(keys)
    await tick(keys.page, "host", "banner")
    await press(keys.page, "Copy 1 key to “staging/”…", "Preview: ")
    await press(keys.page, "Back", "1 only in staging/, 1 only in shop/")
    assert await ticked(keys.page) == ["banner", "host"]
    await keys.page.fill("pair-target", "sandbox/")
    assert await offers(keys.page) == {}
    await keys.page.click("pair-close")
    await compare(keys)
    assert await ticked(keys.page) == []


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_only_a_change_of_a_ticked_key_stops_the_copy(node: Node, browser: Browser) -> None:
    keys = await open_keys(browser, node)
    keys.page.expect_errors("status of 409")
    await compare(keys)
    await tick(keys.page, "host")
    await press(keys.page, "Copy 1 key to “shop/”…", "Preview: ")
    send(node, "PUT", "/kv/staging/host", b"db-3")
    await keys.click("pair-write", "Nothing was written", "pair-message")
    await keys.click("pair-preview", "Preview: 1 to overwrite.", "pair-message")
    await until_diff(keys.page, "pair-changes", "db-1", "db-3")
    send(node, "PUT", "/kv/staging/pool", b"20")
    await keys.click("pair-write", "Copied", "pair-outcome")
    assert values_in(node, "shop/") == SHOP | {"host": "db-3"}


@pytest_twisted.ensureDeferred
async def test_unusual_names_stay_text_and_are_copied(node: Node, browser: Browser) -> None:
    values = {MARKUP: MARKUP, "__proto__": "1", "a,b&c=d/e": "2"}
    source = f"s{MARKUP}/"
    for name, value in (values | {"": "the folder's own", "unticked": "3"}).items():
        send(node, "PUT", f"/kv/{quote(source + name, safe='')}", value.encode())
    keys = await open_keys(browser, node)
    await compare(keys, source)
    await tick(keys.page, *values, f"{source} and shop/")
    assert await offers(keys.page) == {f"Copy to “{source}”…": False, "Copy 4 keys to “shop/”…": True}
    assert await keys.page.evaluate("document.querySelector('#pair-dialog img') === null")
    await press(keys.page, "Copy 4 keys to “shop/”…", "Preview: 4 to create.")
    await keys.click("pair-write", f"Copied 4 keys from “{source}”", "pair-outcome")
    assert values_in(node, "shop/") == SHOP | values | {"": "the folder's own"}


@pytest_twisted.ensureDeferred
async def test_a_token_gets_only_the_directions_that_it_may_write(node: Node, browser: Browser) -> None:
    reader = await open_keys(browser, node, new_token(node, name="reader", read_only=True))
    await compare(reader)
    assert await reader.page.evaluate(f"{TICKS}.length") == 0
    assert await offers(reader.page) == {}

    keys = await open_keys(browser, node, new_token(node, name="shop", prefixes=["shop/"], read_prefixes=["staging/"]))
    await compare(keys)
    await tick(keys.page, "host")
    assert await offers(keys.page) == {"Copy 1 key to “shop/”…": True}
    await press(keys.page, "Copy 1 key to “shop/”…", "Preview: ")
    await keys.click("pair-write", "Copied", "pair-outcome")
    assert values_in(node, "shop/") == SHOP | {"host": "db-2"}


@pytest.mark.parametrize("mode", ["stop", "overwrite", "exact"])
@pytest_twisted.ensureDeferred
async def test_a_copy_that_refuses_or_overwrites_leads_to_the_comparison(
    node: Node, browser: Browser, mode: str
) -> None:
    keys = await begin(browser, node, "copy")
    keys.page.expect_errors("status of 409")
    await preview(keys, "shop/", "Choose above")
    if mode != "stop":
        await keys.click(f"mode-{mode}", "Preview: ", "pair-message")
    assert await keys.page.evaluate(f"{TICKS}.length") == 0
    await press(keys.page, "Choose keys…", "1 different")
    await until_diff(keys.page, "pair-changes", "", MARKUP, "db-1", "db-2", "on", "")
    await tick(keys.page, "banner")
    await press(keys.page, "Copy 1 key to “shop/”…", "Preview: 1 to create.")
    await keys.click("pair-write", "Copied", "pair-outcome")
    assert values_in(node, "shop/") == SHOP | {"banner": MARKUP}


@pytest.mark.parametrize(
    ("job", "source", "target"),
    [("copy", "staging/", "sandbox/"), ("rename", "staging/", "shop/"), ("copy", "staging/host", "shop/host")],
)
@pytest_twisted.ensureDeferred
async def test_other_previews_offer_no_choice(node: Node, browser: Browser, job: str, source: str, target: str) -> None:
    keys = await begin(browser, node, job, source)
    await keys.page.fill("pair-target", target)
    await keys.click("mode-overwrite", "Preview: ", "pair-message")
    assert await offers(keys.page) == {}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_only_listed_differences_are_copied_on_a_phone(node: Node, browser: Browser) -> None:
    source = f"s{'x' * 60}/"
    apply(node, source, {f"{number:050}": "v" for number in range(150)})
    keys = await open_keys(browser, node)
    await keys.page.resize(320, 568)
    await compare(keys, source)
    await keys.page.evaluate(f"{TICKS}.forEach((one) => one.click())")
    dialog = "document.getElementById('pair-dialog')"
    assert await keys.page.evaluate(f"{dialog}.scrollWidth <= {dialog}.clientWidth")
    await press(keys.page, "Copy 100 keys to “shop/”…", "Preview: 100 to create.")
    await keys.click("pair-write", "Copied 100 keys", "pair-outcome")
    assert send(node, "GET", "/kv?prefix=shop/&count")["count"] == len(SHOP) + 100


@pytest_twisted.ensureDeferred
async def test_every_difference_can_be_reached_and_ticked(node: Node, browser: Browser) -> None:
    for folder in ("staging/", "shop/"):
        apply(node, folder, {f"key{number:03}": folder for number in range(230)})
    keys = await open_keys(browser, node)
    page = keys.page
    await compare(keys)
    await tick(page, "key000")
    for left in (130, 30):
        await page.click_on(button(f"Show more ({left} left)"))
    await tick(page, "key229")
    assert await page.evaluate(f"[{TICKS}.length, document.querySelector('#pair-changes > button')]") == [230, None]
    await page.click_on(button("Copy 2 keys to “shop/”…"))
    await page.click_on(button("Back"))
    await page.until(f"{TICKS}.length === 230")
    assert await ticked(page) == ["key000", "key229"]


@pytest_twisted.ensureDeferred
async def test_a_space_after_a_folder_is_removed_and_one_before_its_slash_is_marked(
    node: Node, browser: Browser
) -> None:
    keys = await begin(browser, node, "copy")
    for typed, shown in (("spare ", "spare/host"), ("spare/\u00a0", "spare/host"), ("spare /", "spareU+0020/host")):
        await preview(keys, typed)
        assert shown in await keys.page.text("pair-changes"), typed


@pytest_twisted.ensureDeferred
async def test_a_key_that_expires_on_one_side_is_shown_as_that(node: Node, browser: Browser) -> None:
    for key in ("shop/banner", "shop/pool", "shop/session"):
        send(node, "PUT", f"/kv/{key}?ttl=1h", b"10")
    keys = await open_keys(browser, node)
    await compare(keys)
    await keys.message("0 keys equal, 1 different, 1 only in shop/, 2 expiring in shop/.", "pair-message")
    assert (await keys.page.text("pair-changes")).count("This key is expiring in shop/, so it cannot be copied.") == 2
    assert await keys.page.evaluate(f"{TICKS}.map({NAME_OF_TICK})") == ["host", "legacy"]


@pytest.mark.parametrize("refused", ["preview", "write"])
@pytest_twisted.ensureDeferred
async def test_after_a_refusal_back_leads_to_the_same_ticks(node: Node, browser: Browser, refused: str) -> None:
    keys = await open_keys(browser, node)
    page = keys.page
    page.expect_errors("status of 409")
    await compare(keys)
    await tick(page, "banner", "host")
    if refused == "write":
        await press(page, "Copy 2 keys to “shop/”…", "Preview: ")
    send(node, "PUT", "/kv/shop/host?ttl=1h", b"for now")
    await page.click_on(button("Copy 2 keys" if refused == "write" else "Copy 2 keys to “shop/”…"))
    await page.until("document.getElementById('pair-message').dataset.level === 'bad'")
    await press(page, "Back", "1 expiring in shop/")
    assert await ticked(page) == ["banner", "host"]
