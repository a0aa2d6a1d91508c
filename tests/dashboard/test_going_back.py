"""Returning a folder to an earlier revision, in the Changes view. One real node serves all tests."""

from __future__ import annotations

import json
from urllib.parse import quote

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import open_keys, values_in
from tests.dashboard.support.real_node import MARKUP, TOKEN, new_token, send
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

GOOD = {"host": "db1", "pool": "10"}
BUTTONS = "document.querySelectorAll('#recent-log .go-back')"


def apply(node: Node, folder: str, values: dict[str, str]) -> int:
    body = json.dumps({"values": values}).encode()
    return send(node, "POST", f"/apply?prefix={folder}", body, Content_Type="application/json")["revision"]


async def open_changes(browser: Browser, node: Node, folder: str, token: str = TOKEN) -> KeysPage:
    """Press "Changes" in the folder's panel."""
    keys = await open_keys(browser, node, token)
    await FolderPage(keys).follow_link(folder)
    await keys.page.click("folder-changes")
    await keys.page.until_text("recent-hint", "As of")
    assert await keys.page.evaluate("document.getElementById('recent-prefix').value") == folder
    return keys


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_folder_goes_back_with_the_keyboard_and_other_keys_stay(node: Node, browser: Browser) -> None:
    good = apply(node, "shop/", GOOD)
    apply(node, "shop/", {"host": "db2", MARKUP: MARKUP})
    apply(node, "shop/", {"host": "db3", MARKUP: MARKUP})
    send(node, "PUT", "/kv/shopping", b"later")
    keys = await open_changes(browser, node, "shop/")
    page = keys.page
    assert await page.focused() == "recent-title"
    assert await page.evaluate(f"{BUTTONS}.length") == 3
    await page.evaluate(f"document.getElementById('go-back-{good}').focus()")
    await page.press("Enter")
    await page.until_text("question-text", "it restores 2 keys and deletes 1.")
    assert await page.text("answer-yes") == "Go back and delete 1 key"
    assert (await page.text("question-changes")).startswith(f"shop/{MARKUP}is deleted")
    assert await page.text("question-warning") == ""
    await page.fill("question-note", "a bad day")
    await page.press("Enter")
    await keys.message(f"“shop/” went back to just after revision {good}", "recent-message")
    assert values_in(node, "shop") == {"/host": "db1", "/pool": "10", "ping": "later"}
    await page.until_text("recent-log", "a bad day")
    await page.until(f"document.activeElement.id === 'go-back-{good}'")
    await page.press("Enter")
    await keys.message("Nothing to change", "recent-message")


@pytest_twisted.ensureDeferred
async def test_it_needs_a_folder_all_authors_and_the_right_to_write(node: Node, browser: Browser) -> None:
    apply(node, "offer/", GOOD)
    keys = await open_changes(browser, node, "offer/")
    page = keys.page
    for prefix, author, offered in (("offer", "", 0), ("offer/", "", 1), ("offer/", "(admin)", 0)):
        await page.evaluate("document.getElementById('recent-log').replaceChildren()")
        await page.fill("recent-prefix", prefix)
        await page.fill("recent-by", author)
        await page.press("Enter")
        await page.until_text("recent-log", "offer/host")
        assert await page.evaluate(f"{BUTTONS}.length") == offered
    reader = await open_changes(browser, node, "offer/", new_token(node, name="reader", read_only=True))
    await reader.page.until_text("recent-log", "offer/host")
    assert await reader.page.evaluate(f"{BUTTONS}.length") == 0


@pytest_twisted.ensureDeferred
async def test_a_folder_offers_its_changes_only_if_the_token_may_list_them(node: Node, browser: Browser) -> None:
    for folder in ("mine/", "theirs/"):
        apply(node, folder, GOOD)
    table = FolderPage(await open_keys(browser, node, new_token(node, name="mine", prefixes=["mine/"])))
    await table.follow_link("mine/")
    assert "Changes" in await table.jobs()
    await table.follow_link("theirs/")
    assert await table.jobs() == ["Copy…", "Compare…"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_key_that_now_expires_is_named_and_left_alone(node: Node, browser: Browser) -> None:
    good = apply(node, "skip/", GOOD)
    apply(node, "skip/", GOOD | {"host": "db2"})
    send(node, "PUT", "/kv/skip/pool?ttl=1h", b"20")
    keys = await open_changes(browser, node, "skip/")
    skipped = "Left alone, because it now expires or is held: skip/pool."
    await keys.click(f"go-back-{good}", skipped, "question-warning")
    assert skipped in await keys.click("answer-yes", "“skip/” went back", "recent-message")
    assert values_in(node, "skip/") == {"host": "db1", "pool": "20"}
    await keys.page.until(f"document.activeElement.id === 'go-back-{good}'")
    await keys.click(f"go-back-{good}", f"{skipped} Nothing to change", "recent-message")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_change_during_the_question_stops_it(node: Node, browser: Browser) -> None:
    good = apply(node, "race/", GOOD)
    apply(node, "race/", GOOD | {"host": "db2"})
    keys = await open_changes(browser, node, "race/")
    keys.page.expect_errors("status of 409")
    await keys.click(f"go-back-{good}", "Go back", "question-title")
    send(node, "PUT", "/kv/race/unseen", b"1")
    await keys.answer("yes")
    await keys.page.until("document.getElementById('recent-message').dataset.level === 'bad'")
    assert values_in(node, "race/") == GOOD | {"host": "db2", "unseen": "1"}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_it_warns_of_what_the_history_has_lost(node: Node, browser: Browser) -> None:
    good = apply(node, "lost/", {"host": "db1", "old/name": "v", "old/pool": "10"})
    apply(node, "lost/", {"host": "db1", "new/name": "v", "old/pool": "20"})
    send(node, "PUT", "/history-rules?prefix=lost/old/&versions=0")
    keys = await open_changes(browser, node, "lost/")
    keys.page.expect_errors("status of 410")
    warning = await keys.click(f"go-back-{good}", "Left out: ", "question-warning")
    assert "lost/old/pool (earlier value unknown)" in warning
    assert "Further keys may be missing" in warning
    assert "may delete the only copy" in warning
    await keys.click("answer-yes", "“lost/” went back", "recent-message")
    assert values_in(node, "lost/") == {"host": "db1", "old/pool": "20"}


@pytest.mark.parametrize("is_limited", [False, True], ids=["administrator", "limited token"])
@pytest_twisted.ensureDeferred
async def test_the_question_names_a_move_into_the_folder(node: Node, browser: Browser, is_limited: bool) -> None:
    folder = f"renamed-{is_limited}/"
    apply(node, "legacy/", {"host": "db1"})
    good = apply(node, folder, {"pool": "5"})
    moved = send(node, "POST", f"/copy?source=legacy/&target={folder}db/&move")["revision"]
    apply(node, folder, {"pool": "6", "db/host": "db1"})
    token = new_token(node, name="renamer", prefixes=[folder]) if is_limited else TOKEN
    keys = await open_changes(browser, node, folder, token)
    page = keys.page
    await page.click(f"go-back-{good}")
    await page.until_text("question-warning", "may delete the only copy, so undo that revision first.")
    assert "rename" not in await page.text("question-warning"), "an apply of several folders looks the same"
    assert (await page.text("question-warning")).startswith(f"Revision {moved} ")
    assert ("“legacy/host”" in await page.text("question-warning")) is not is_limited
    await keys.answer("no")
    await page.click(f"go-back-{moved}")
    await page.until_text("question-title", f"revision {moved}?")
    assert await page.text("question-warning") == ""


@pytest_twisted.ensureDeferred
async def test_a_typed_prefix_is_kept_by_a_reload_and_by_back(node: Node, browser: Browser) -> None:
    for folder in ("first/", "second & last/"):
        apply(node, quote(folder), GOOD)
    page = (await open_keys(browser, node)).page

    async def until_shown(prefix: str, url_hash: str) -> None:
        await page.until(f"document.getElementById('recent-prefix').value === {json.dumps(prefix)}")
        await page.until(f"location.hash === {json.dumps(url_hash)}")
        await page.until(f"document.querySelector('#recent-log .key-link')?.text.startsWith({json.dumps(prefix)})")

    await page.click("to-recent")
    await until_shown("", "#recent")
    for prefix in ("first/", "second & last/"):
        await page.fill("recent-prefix", prefix)
        await page.press("Enter")
    loaded = page.next_load()
    await page.command("Page.reload")
    await loaded
    await until_shown("second & last/", "#recent/prefix=second+%26+last%2F")
    for shown in (("first/", "#recent/prefix=first%2F"), ("", "#recent")):
        await page.evaluate("history.back()")
        await until_shown(*shown)
    await page.evaluate("history.forward()")
    await until_shown("first/", "#recent/prefix=first%2F")
    for view in ("locks", "recent"):
        await page.click(f"to-{view}")
    await until_shown("first/", "#recent/prefix=first%2F")
