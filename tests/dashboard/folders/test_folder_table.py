"""A folder's table, and saving several of its values at once. One real node serves all tests."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import pytest
import pytest_twisted

from tests.dashboard.support.accessibility import AccessibilityTree
from tests.dashboard.support.browser import CTRL, SHIFT, Browser
from tests.dashboard.support.folder_page import ROWS, FolderPage
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import FOLLOWING
from tests.dashboard.support.overflow import overflowing
from tests.dashboard.support.readability import assert_readable
from tests.dashboard.support.real_node import (
    MARKUP,
    TOKEN,
    new_token,
    node_with_token,
    open_view,
    send,
    stored,
    until_diff,
)
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

MASK = "•" * 8
SECRET = "plum-Tree-4711"
SHOP = {"db/host": "db-1", "db/port": "5432", "level": "info", "password": SECRET}
IS_WRITE = "method === 'POST' && path.startsWith('/apply') && !path.includes('dry_run')"


@pytest.fixture(scope="module")
def shared_node(running_browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """With ``auth_reads``, the tree of a limited token begins inside the token's folder."""
    with node_with_token(tmp_path_factory.mktemp("node"), auth_reads=True) as started:
        yield started


@pytest.fixture
def node(shared_node: Node) -> Node:
    """The node with a history and two folders. All keys of these tests begin with "s"."""
    send(shared_node, "DELETE", "/kv?prefix=s&raw_prefix")
    send(shared_node, "PUT", "/history-rules?prefix=")
    merge(shared_node, SHOP)
    send(shared_node, "PUT", "/kv/staging/level", b"debug")
    return shared_node


def merge(node: Node, values: dict[str, str], *deleted: str) -> None:
    body = json.dumps({"values": values, "delete": deleted}).encode()
    assert "written" in send(node, "POST", "/apply?merge&prefix=shop/", body, Content_Type="application/json")


def items(node: Node) -> dict[str, dict[str, Any]]:
    listed = send(node, "GET", "/kv?prefix=shop/&limit=1000")["items"]
    return {item["key"].removeprefix("shop/"): item for item in listed}


def values(node: Node) -> dict[str, str | None]:
    return {name: item.get("value") for name, item in items(node).items()}


async def open_keys(browser: Browser, node: Node, token: str = TOKEN) -> FolderPage:
    keys = await open_view(browser, node, "keys", token)
    await keys.page.until(f"document.querySelector('.named-token') !== null && {FOLLOWING}")
    return FolderPage(keys)


async def edit_shop(browser: Browser, node: Node, token: str = TOKEN) -> FolderPage:
    table = await open_keys(browser, node, token)
    await table.follow_link("shop/")
    await table.page.click("folder-edit")
    return table


async def tab_to(table: FolderPage, name: str) -> None:
    """Press Tab until the control with this id or label has the focus."""
    for _ in range(20):
        await table.page.press("Tab")
        if name in await table.page.evaluate("[document.activeElement.id, document.activeElement.ariaLabel]"):
            return
    raise AssertionError(f"Tab does not reach {name}")


async def save_button(table: FolderPage) -> list[str]:
    """Return the text and the class of the review's button."""
    return await table.page.evaluate(
        "['textContent', 'className'].map((name) => document.getElementById('answer-yes')[name])"
    )


@pytest_twisted.ensureDeferred
async def test_the_table_masks_secrets_and_follows_changes_once_a_second(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node)
    page = table.page
    await table.keys.open_folder("shop/")
    await table.until_shown("shop/")
    assert await page.evaluate("location.hash") == "#keys/shop/"
    assert await table.values() == SHOP | {"password": MASK}
    await page.click("show-secrets")
    assert await table.values() == SHOP
    for number in range(2):
        merge(node, {MARKUP: f"{MARKUP} {number}"}, "level")
        await page.click("refresh")
        await page.until_text("folder-rows", f"{MARKUP} {number}")
    merge(node, {"db/host": "db-2"})
    await page.until_text("folder-rows", "db-2")
    assert list(await table.values()) == [MARKUP, "db/host", "db/port", "password"]
    listings = "performance.getEntriesByType('resource').filter(({name}) => name.includes('values_up_to=1024'))"
    starts_ms = await page.evaluate(f"{listings}.map(({{startTime}}) => startTime)")
    assert min(later - earlier for earlier, later in pairwise(starts_ms)) >= 1000

    await page.click("folder-rename")
    await page.fill("pair-target", "store/")
    await page.press("Enter")
    await page.click("pair-write")
    await table.until_shown("store/")


@pytest_twisted.ensureDeferred
async def test_browsing_keeps_the_panel_for_arrow_keys_and_editors(node: Node, browser: Browser) -> None:
    send(node, "PUT", "/kv/staging%2F", b"a key with a folder's name")
    table = await open_keys(browser, node)
    keys, page = table.keys, table.page
    await keys.select("staging/")
    await keys.tree_loaded()
    await page.click("search")
    for key in ("ArrowDown", "Home", "ArrowRight", "ArrowLeft"):
        await page.press(key)
    assert await keys.is_visible("value-view")
    await page.press("Enter")
    await table.until_shown("shop/")

    await keys.begin_new("size", "")
    await keys.open_folder("staging/")
    assert await keys.is_visible("editor")
    await page.click("cancel")
    await keys.answer("yes")
    await table.until_shown("shop/")

    await page.click("folder-edit")
    await table.change("level", "typed")
    await keys.open_folder("staging/")
    assert not await page.evaluate("document.getElementById('question').open")
    for button in ("folder-show", "new-key", "folder-cancel"):
        await page.click(button)
        await keys.answer("no")
    await page.evaluate("location.hash = '#keys/staging%2Flevel'")
    await keys.answer("no")
    await page.until("location.hash === '#keys/shop/'")
    assert "typed" in await table.fields()
    assert not await page.evaluate("dispatchEvent(new Event('beforeunload', {cancelable: true}))")
    await page.click("folder-cancel")
    await keys.answer("yes")
    await page.until("document.activeElement.id === 'folder-edit'")
    assert values(node) == SHOP


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_edits_by_keyboard_are_one_revision_that_can_be_undone(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node)
    page = table.page
    await table.follow_link("shop/")
    await tab_to(table, "folder-edit")
    await page.press("Enter")
    await tab_to(table, "Value of db/host")
    await page.evaluate("document.activeElement.select()")
    await page.type(MARKUP)
    await page.press("Enter")
    await tab_to(table, "Delete level")
    await page.press("Enter")
    await tab_to(table, "Change password")
    assert SECRET not in await table.fields()
    await page.press("Enter")
    assert SECRET in await table.fields()
    await page.type("new-secret")
    for name in (MARKUP, "__proto__"):
        await tab_to(table, "folder-add")
        await page.press("Enter")
        await page.type(name)
        await page.press("Enter")
        await page.type("one")
        await page.press("Enter", SHIFT)
    await page.type("\ntwo")
    await page.press("Enter")
    assert all(control.name for control in (await AccessibilityTree.read(page)).focusable())
    await assert_readable(page, MARKUP, "Keep", "info")
    assert await page.text("folder-changed") == "4 keys changed, 1 key to delete, not saved yet"
    await page.press("Enter", CTRL)
    await page.until_text("question-changes", MARKUP)
    assert "new-secret" not in await page.text("question")
    assert values(node) == SHOP
    assert await save_button(table) == ["Save 4 keys and delete 1 key", "danger"]
    for key in (" ", "Enter"):
        await page.press(key)
    assert await page.focused() == "question-changes"
    await tab_to(table, "question-note")
    await page.type("new database")
    await page.press("Enter")
    await page.until("document.activeElement.id === 'pair-outcome'")
    written = {"db/host": MARKUP, "password": "new-secret", MARKUP: "one", "__proto__": "one\ntwo\n"}
    assert values(node) == written | {"db/port": "5432"}
    (revision,) = {items(node)[name]["revision"] for name in written}
    assert await page.text("pair-outcome") == f"Saved 5 keys in “shop/” at revision {revision}."
    deletion = send(node, "GET", "/history/shop/level")["versions"][0]
    assert (deletion["revision"], deletion["note"]) == (revision, "new database")
    assert (await table.values())["db/host"] == MARKUP
    await tab_to(table, "pair-undo")
    await page.press("Enter")
    await table.keys.answer("yes")
    await page.until_text("folder-rows", "db-1")
    assert values(node) == SHOP


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_slip_onto_delete_is_named_in_the_bar_and_the_review(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    page = table.page
    await table.change("level", "debug")
    await table.review()
    assert await save_button(table) == ["Save 1 key", "primary"]
    await table.keys.answer("no")
    await table.change("level", "warn")
    await page.press("Tab")
    await page.press(" ")
    assert await page.text("folder-changed") == "1 key to delete, not saved yet"
    await table.review()
    assert await save_button(table) == ["Delete 1 key", "danger"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_typing_after_change_replaces_only_the_secret(node: Node, browser: Browser) -> None:
    merge(node, {"url": f"postgres://shop:{SECRET}@db/shop"})
    table = await edit_shop(browser, node)
    for name in ("password", "url"):
        await table.press(f"Change {name}")
        await table.page.type("new")
    assert (await table.fields())[-2:] == ["new", "postgres://shop:new@db/shop"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_folder_cannot_be_removed_from_under_its_draft(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.change("level", "typed")
    assert await table.jobs() == []
    await table.page.click("folder-cancel")
    await table.keys.answer("yes")
    await table.page.until_text("folder-rows", "info")
    assert await table.jobs() == ["Changes", "Copy…", "Rename…", "Compare…", "Delete…", "Edit"]


@pytest.mark.parametrize("folder", ["shop/", "shop/a-long-name/of-a-folder/that-needs-its-own-line/"])
@pytest_twisted.ensureDeferred
async def test_a_laptop_shows_16_rows_with_whole_names(node: Node, browser: Browser, folder: str) -> None:
    inside = folder.removeprefix("shop/")
    merge(node, {f"{inside}features/recommendations/for_new_users_{number:02}": "true" for number in range(25)})
    table = await open_keys(browser, node)
    page = table.page
    await page.resize(1280, 800)
    await table.follow_link(folder)
    bottom = "Math.min(innerHeight, document.getElementById('folder-box').getBoundingClientRect().bottom)"
    whole_rows = f"{ROWS}.filter((row) => row.getBoundingClientRect().bottom <= {bottom}).length"
    assert await page.evaluate(whole_rows) >= 16
    name_heights = await page.evaluate(f"{ROWS}.map(({{cells}}) => cells[0].firstChild.offsetHeight)")
    assert len(set(name_heights)) == 1
    tops = f"{ROWS}.map((row) => Math.round(row.getBoundingClientRect().top))"
    before = await page.evaluate(tops)
    await page.click("folder-edit")
    assert await page.evaluate(tops) == before


@pytest_twisted.ensureDeferred
async def test_the_buttons_act_on_the_folder_in_the_panel_wherever_the_tree_is(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node)
    keys, page = table.keys, table.page
    await table.follow_link("shop/")
    await keys.tree_loaded()
    await keys.press_on_row("staging/", "ArrowRight")
    await page.click("folder-rename")
    assert await page.evaluate("document.getElementById('pair-source').value") == "shop/"
    await page.press("Escape")
    await keys.click("delete-folder", "shop/", "question-key")


@pytest_twisted.ensureDeferred
async def test_on_a_phone_a_deleted_folder_offers_its_undo(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node)
    keys, page = table.keys, table.page
    await page.resize(390, 700)
    await table.follow_link("shop/")
    await page.click("delete-folder")
    await keys.answer("yes")
    await page.click("undo-folder")
    await keys.answer("yes")
    await keys.message("Changes to 4 keys undone", "folder-message")
    assert values(node) == SHOP


@pytest_twisted.ensureDeferred
async def test_the_buttons_above_the_tree_leave_room_for_the_count(node: Node, browser: Browser) -> None:
    page = (await open_keys(browser, node)).page
    await page.resize(850, 700)
    lines = "Math.round(document.querySelector('.tree-head').offsetHeight / 24)"
    await page.until_text("tree-count", "5 keys")
    assert await page.evaluate(lines) == 2
    await page.fill("search", "level")
    await page.until_text("tree-count", "2 keys contain")
    assert await page.evaluate(lines) <= 4


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_only_changed_rows_are_written(node: Node, browser: Browser) -> None:
    without_field = {"crlf": "a\r\nb", "escape": "\x1b[0m", "long": "x" * 1025, "next-line": "a\x85b"}
    with_field = {"edges": "\n a\tb \n", "full": "é" * 512, "mark": "\ufeffa"}
    merge(node, without_field | with_field | {"url": f"postgres://shop:{SECRET}@db/shop"})
    send(node, "PUT", "/kv/shop/binary", b"\xff")
    send(node, "PUT", "/kv/shop/alive?ttl=1h", b"yes")
    table = await edit_shop(browser, node)
    page = table.page
    assert sorted(await table.fields()) == sorted(["db-1", "5432", "info", *with_field.values()])
    shown = await table.values()
    assert {name for name, text in shown.items() if text.endswith("open the key")} == {"binary", *without_field}
    assert not await page.evaluate("Boolean(document.querySelector('[aria-label=\"Delete alive\"]'))")
    await page.click("show-secrets")
    assert SECRET in await table.fields()
    await page.click("show-secrets")
    assert SECRET not in str(await table.fields())

    await table.press("Change url")
    for text in ("debug", "info"):
        await table.change("level", text)
    for label in ("Delete edges", "Keep edges"):
        await table.press(label)
    await page.click("folder-add")
    await table.review_fails("There is nothing to review")
    await table.change("db/port", "6432")
    merge(node, {"db/host": "a colleague's"})
    await page.click("refresh")
    before = items(node)
    await table.save("Saved 1 key")
    after = items(node)
    assert after.keys() == before.keys()
    assert [name for name in after if after[name]["revision"] != before[name]["revision"]] == ["db/port"]


@pytest_twisted.ensureDeferred
async def test_slips_are_refused_or_pointed_out(node: Node, browser: Browser) -> None:
    merge(node, {"limits": '{"a": 1}'})
    send(node, "PUT", "/history-rules?prefix=shop/&versions=0")
    table = await edit_shop(browser, node)
    page = table.page
    await table.change("db/host", f"postgres://shop:{MASK}@db")
    assert "is a mask" in await table.review_fails("Not saved: in “db/host”")
    await table.change("db/host", "db-2 ")
    await page.until_text("folder-rows", "ends with white space ␣")
    await table.add("", "1")
    await table.review_fails("Not saved: a new key needs a name")
    await page.type("level")
    await table.review_fails("Not saved: “level” already has a row")
    await table.press("Delete the new key")
    await table.change("limits", '{"a": x}')
    preview = await table.review()
    send(node, "DELETE", "/history-rules?prefix=shop/")
    for warning in ("“db/host”: The value ends", "“limits” is not valid JSON", "cannot be undone", "Save anyway"):
        assert warning in preview
    await table.keys.answer("no")
    await page.until("document.activeElement.selectionStart === 6")
    await table.save("Saved 2 keys")
    assert values(node) == SHOP | {"db/host": "db-2 ", "limits": '{"a": x}'}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_conflicts_show_both_values_and_keep_the_text(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    page = table.page
    page.expect_errors("status of 409")
    for name in ("db/host", "db/port", "level"):
        await table.change(name, f"my {name}")
    await table.press("Delete password")
    await table.add("new", "my new")
    await table.review()
    await page.fill("question-note", "my note")
    merge(node, {"db/host": "x" * 2000, "db/port": "1", "password": "their-secret"}, "level")
    send(node, "PUT", "/kv/shop/new?ttl=1h", b"expires")
    theirs = values(node)
    assert "5 keys changed meanwhile." in await table.keys.click("answer-yes", "Not saved", "folder-problem")
    pairs = ("x" * 2000, "my db/host", "1", "my db/port", "", "my level", MASK, "", "expires", "my new")
    await until_diff(page, "folder-rows", *pairs)
    await table.review_fails("Not saved")
    assert values(node) == theirs
    assert await table.fields() == ["my db/host", "my db/port", "my level", "new", "my new"]
    await assert_readable(page, "Changed meanwhile", "Deleted meanwhile", "Keep mine")
    for answer in ("no", "yes"):
        assert "my db/port" in await table.fields()
        await table.press("Use theirs: db/port")
        await table.keys.answer(answer)
    for choice in ("Keep mine: db/host", "Keep mine: level", "Use theirs: password"):
        await table.press(choice)
    assert await page.evaluate("document.activeElement.ariaLabel") == "Conflict in new"
    await page.press("Tab")
    await page.press("Enter")
    await table.keys.answer("yes")
    await table.save("Saved 2 keys")
    assert values(node) == theirs | {"db/host": "my db/host", "level": "my level"}
    assert send(node, "GET", "/history/shop/level")["versions"][0]["note"] == "my note"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_failures_keep_the_text_and_a_lost_response_counts_as_saved(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    page = table.page
    requests = await Requests.intercept(table.keys)
    await table.change("db/host", "db-2")
    await table.press("Delete level")
    await requests.replace("path.startsWith('/apply') ? new Response('', {status: 502}) : null")
    assert "may have taken effect" not in await table.review_fails("Not saved")

    await requests.replace(f"{IS_WRITE} ? new Response('', {{status: 504}}) : null")
    await requests.hold(IS_WRITE)
    await table.review()
    await table.keys.answer("yes")
    await requests.until_held()
    await table.keys.click("new-key", "Wait until")
    assert await page.evaluate("document.getElementById('folder-rows').inert")
    await requests.release()
    await page.until_text("folder-problem", "may have taken effect")
    assert "db-2" in await table.fields()
    revision = stored(node, "shop/db/host")["revision"]
    await table.keys.click("folder-review", f"Your changes are already stored at revision {revision}", "pair-outcome")
    assert await table.fields() == []
    assert await table.keys.is_visible("pair-undo")
    assert stored(node, "shop/db/host")["revision"] == revision

    await requests.replace("path.includes('values_up_to=1024') ? new Response('', {status: 502}) : null")
    merge(node, {"db/host": "db-3"})
    await page.until_text("folder-count", "May be out of date")
    await requests.replace("null")
    await page.click("folder-retry")
    await page.until_text("folder-rows", "db-3")
    assert await page.text("value-message") == ""


async def save_without_response(table: FolderPage) -> Requests:
    """Save the draft. The node gets the write, but the page gets a proxy's 504."""
    requests = await Requests.intercept(table.keys)
    await requests.replace(f"{IS_WRITE} ? new Response('', {{status: 504}}) : null")
    await table.save("A proxy responded with status 504", "folder-problem")
    await requests.replace("null")
    return requests


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_changes_that_are_taken_back_after_a_lost_response_are_conflicts(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.change("db/host", "db-2")
    await table.press("Delete password")
    await table.add("new", "1")
    requests = await save_without_response(table)
    await table.change("db/host", "db-1")
    await table.press("Keep password")
    await table.press("Delete the new key")
    await requests.replace("path.endsWith('limit=1') ? new Response('', {status: 502}) : null")
    await table.review_fails("Not saved. A proxy responded with status 502")
    await requests.replace("null")
    await table.review_fails("Not saved: 3 keys changed meanwhile, perhaps by your earlier attempt")
    await table.change("level", "debug")
    await table.press("Keep mine: db/host")
    await table.review_fails("Not saved: 2 keys changed meanwhile")
    for name in ("password", "new"):
        await table.press(f"Keep mine: {name}")
    assert SECRET not in await table.fields()
    await table.save("Saved 4 keys")
    assert values(node) == SHOP | {"level": "debug"}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_row_that_is_renamed_after_a_lost_response_leaves_no_key(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.add("wrokers", "8")
    requests = await save_without_response(table)
    await table.fill("Name of the new key", "workers")
    # As after an election, when the page has not yet heard of the new leader.
    await table.page.evaluate("import('./static/api.js').then((api) => api.setStaleReads(true))")
    await table.review_fails("Not saved: 1 key changed meanwhile")
    (read,) = await requests.sent("prefix=shop%2Fwrokers")
    assert "stale=true" not in read
    await table.press("Keep mine: wrokers")
    await table.save("Saved 2 keys")
    assert values(node) == SHOP | {"workers": "8"}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_value_without_a_field_is_not_put_back_empty(node: Node, browser: Browser) -> None:
    merge(node, {"long": "x" * 1025})
    send(node, "PUT", "/kv/shop/binary", b"\xff")
    names = ("binary", "long")
    table = await edit_shop(browser, node)
    for name in names:
        await table.press(f"Delete {name}")
    await save_without_response(table)
    for name in names:
        await table.press(f"Keep {name}")
    merge(node, {"long": ""})
    await table.review_fails("Not saved: 2 keys changed meanwhile")
    await assert_readable(table.page, "Use theirs")
    for name in names:
        text = (await table.values())[name]
        assert "cannot restore this value" in text
        assert "Keep mine" not in text
        await table.press(f"Use theirs: {name}")
    merge(node, {"binary": "a colleague's"})
    await table.review_fails("There is nothing to review")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_keep_mine_keeps_an_empty_value(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    table.page.expect_errors("status of 409")
    theirs = {"proxy": "theirs", "token": SECRET, "long": "x" * 1025}
    for name in theirs:
        await table.page.click("folder-add")
        await table.page.type(name)
    merge(node, theirs)
    await table.review_fails("Not saved: 3 keys changed meanwhile")
    for name in theirs:
        await table.press(f"Keep mine: {name}")
    assert (await table.fields())[-3:] == ["", "", ""]
    await table.save("Saved 3 keys")
    assert values(node) == SHOP | dict.fromkeys(theirs, "")


@pytest_twisted.ensureDeferred
async def test_the_review_warns_of_pasted_settings_and_second_names(node: Node, browser: Browser) -> None:
    merge(node, {"a=b": "1", "a-b": "1"})
    table = await edit_shop(browser, node)
    await table.change("a=b", "2")
    await table.press("Delete level")
    for name in ("LEVEL", "Logging:Level", "é", "ü"):
        await table.add(name, "1")
    await table.review()
    assert await table.page.text("question-warning") == ""
    await table.keys.answer("no")
    for name in ("POOL=5", "pool: 5", "DB_HOST", "x.y", "x-y"):
        await table.add(name, "1")
    preview = await table.review()
    for warning in (
        "“POOL=5” looks like a name with its value",
        "“pool: 5” looks like a name with its value",
        "“db/host” and “DB_HOST” give the same variable, DB_HOST",
        "“x.y” and “x-y” give the same variable, X_Y",
    ):
        assert preview.count(warning) == 1


@pytest_twisted.ensureDeferred
async def test_a_limited_token_edits_its_folder_and_may_be_replaced_meanwhile(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node, new_token(node, name="first", prefixes=["shop/"]))
    page = table.page
    page.expect_errors("status of 403", "status of 401")
    await page.click("folder-show")
    await table.until_shown("shop/")
    await table.keys.open_folder("db/")
    await table.until_shown("shop/db/")
    await page.click_on("document.querySelector('#folder-title a')")
    await table.until_shown("shop/")
    await page.click("folder-edit")
    await table.change("level", "debug")
    await table.review()
    send(node, "DELETE", "/tokens/first")
    await table.keys.click("answer-yes", "The node rejected this token", "folder-problem")
    await table.keys.enter_token(new_token(node, name="second", prefixes=["shop/"]))
    await page.until("document.getElementById('question').open")
    assert values(node) == SHOP
    await table.keys.click("answer-yes", "Saved 1 key", "pair-outcome")
    assert values(node) == SHOP | {"level": "debug"}


@pytest_twisted.ensureDeferred
async def test_a_read_only_token_sees_its_part_of_a_folder(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node, new_token(node, name="reader", prefixes=["shop/le"], read_only=True))
    table.page.expect_errors("status of 403")
    await table.page.click("folder-show")
    await table.until_shown("shop/")
    assert await table.values() == {"level": "info"}
    assert not await table.keys.is_visible("folder-edit")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_large_folder_is_cut_and_its_other_keys_are_not_overwritten(node: Node, browser: Browser) -> None:
    merge(node, {f"a{number:03}": "1" for number in range(500)})
    table = await edit_shop(browser, node)
    table.page.expect_errors("status of 409")
    assert (await table.page.text("folder-count")).startswith("Only the first 500 keys")
    assert len(await table.fields()) == 500
    await table.add("level", "debug")
    await table.review_fails("Not saved")
    await until_diff(table.page, "folder-rows", "info", "debug")


@pytest_twisted.ensureDeferred
async def test_on_a_phone_only_the_button_shows_a_folder(node: Node, browser: Browser) -> None:
    merge(node, {"n" * 200: "v" * 1000})
    table = await open_keys(browser, node)
    keys, page = table.keys, table.page
    await page.resize(320, 568)
    await page.click("folder-show")
    await table.until_shown("All keys")
    assert await page.focused() == "to-tree"
    await page.click("to-tree")
    await page.until("location.hash === '#keys'")
    await keys.open_folder("shop/")
    assert await overflowing(keys, ".browser") == []
    await page.click("folder-show")
    await table.until_shown("shop/")
    await page.click("folder-edit")
    await table.change("level", "typed")
    assert await overflowing(keys, "#key-panel") == await overflowing(keys, ".settings") == []
    assert await page.evaluate("document.documentElement.scrollWidth") <= 320
    # As with a key's editor, Back only hides the draft. Whatever would replace it asks first.
    await page.evaluate("history.back()")
    await keys.click_row("level")
    await keys.answer("no")
    await table.until_shown("shop/")
    assert "typed" in await table.fields()
    await page.evaluate("history.back()")
    await page.click("folder-show")
    await table.save("Saved 1 key")
    assert values(node)["level"] == "typed"


@pytest_twisted.ensureDeferred
async def test_a_draft_is_not_called_unsaved_after_a_lost_response(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    requests = await Requests.intercept(table.keys)
    await table.change("level", "debug")
    await table.review()
    await requests.replace("method === 'POST' ? new Response('', {status: 502}) : null")
    await table.keys.click("answer-yes", "A proxy responded", "folder-problem")
    assert await table.page.text("folder-changed") == "1 key changed. Your earlier save may have taken effect."
    await table.page.click("folder-cancel")
    await table.page.until_text("question-text", "Your earlier save may have taken effect.")


@pytest_twisted.ensureDeferred
async def test_a_new_name_is_compared_with_the_keys_beyond_the_table(node: Node, browser: Browser) -> None:
    merge(node, {f"a{number:03}": "1" for number in range(500)})
    table = await edit_shop(browser, node)
    await table.add("LEVEL", "debug")
    assert "“LEVEL” and “level” give the same variable" in await table.review()


@pytest.mark.parametrize(("text", "title"), [("hunter/2/x", "All keys"), ("shop/db/hunter", "shop/db/")])
@pytest_twisted.ensureDeferred
async def test_a_search_text_gets_into_a_url_only_as_an_existing_folder(
    node: Node, browser: Browser, text: str, title: str
) -> None:
    table = await open_keys(browser, node)
    await table.keys.search(text)
    await table.page.click("folder-show")
    await table.until_shown(title)
    urls = [await table.page.evaluate("location.href"), *table.page.requests.values()]
    assert [url for url in urls if "hunter" in url] == []


@pytest_twisted.ensureDeferred
async def test_a_save_that_only_deletes_keys_says_so(node: Node, browser: Browser) -> None:
    table = await open_keys(browser, node)
    await table.follow_link("shop/")
    await table.page.click("folder-edit")
    for name in ("db/host", "level"):
        await table.press(f"Delete {name}")
    await table.save("Deleted 2 keys in “shop/” at revision")
