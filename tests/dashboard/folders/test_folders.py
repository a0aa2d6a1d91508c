"""Deleting a folder, and undoing that. One real node serves all tests."""

from __future__ import annotations

import json

import pytest
import pytest_twisted

from minicloud import Client
from minicloud.kv.commands import MAX_DELETED_KEYS
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.held_responses import INTERCEPT
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.real_node import MARKUP, TOKEN, new_token, open_view, send
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

STOP_HALF_WAY = """requests.replacement = (path, method, response, body) => {
    if (method !== "DELETE") return null;
    requests.replacement = () => null;
    const progress = JSON.parse(new TextDecoder().decode(body));
    return Response.json({...progress, code: "outcome_unknown", detail: "Timed out."}, {status: 504});
}"""
"""Turns the response to the next delete into an error that reports the delete's progress."""

LOSE_RESPONSE = """requests.replacement = (path, method) => {
    if (method === "DELETE") throw new TypeError("Failed to fetch");
    return null;
}"""

BANNER_IS_GONE = """document.getElementById("folder-message").textContent === "" &&
    document.querySelector(".folder-outcome > button:not([hidden])") === null"""

IS_SETTLED = "document.getElementById('undo-folder').ariaBusy === 'false'"
"""The page has decided whether to offer an undo."""


@pytest.fixture
def node(shared_node: Node) -> Node:
    """The node with the default history rule, and two keys under shop/."""
    for rule in send(shared_node, "GET", "/history-rules")["rules"]:
        send(shared_node, "DELETE", f"/history-rules?prefix={rule['prefix']}&all={not rule['prefix']}")
    send(shared_node, "DELETE", "/kv?prefix=shop&raw_prefix")
    send(shared_node, "PUT", "/history-rules?prefix=")
    store(shared_node, "shop/pool", "shop/db/host", "shopping")
    return shared_node


def store(node: Node, *keys: str) -> None:
    lines = "".join(json.dumps({"key": key, "value": "v"}) + "\n" for key in keys)
    with Client(f"{node.host}:{node.http_port}", token=TOKEN) as kv:
        kv.import_lines(lines.encode())


def count(node: Node, prefix: str = "shop/") -> int:
    return send(node, "GET", f"/kv?prefix={prefix}&count")["count"]


async def begin_delete(browser: Browser, node: Node, folder: str = "shop/", token: str = TOKEN) -> KeysPage:
    keys = await open_view(browser, node, "keys", token)
    await keys.page.until("document.querySelector('.named-token') !== null")
    await keys.open_folder(folder)
    await keys.page.click("delete-folder")
    await keys.page.until_text("question-title", "Delete this folder?")
    return keys


async def confirm(keys: KeysPage, message: str) -> None:
    await keys.answer("yes")
    await keys.message(message, "folder-message")


@pytest.mark.parametrize("more", [0, MAX_DELETED_KEYS])
@pytest_twisted.ensureDeferred
async def test_a_folder_is_deleted_and_comes_back(node: Node, browser: Browser, more: int) -> None:
    store(node, *(f"shop/items/{number}" for number in range(more)))
    total = more + 2
    keys = await begin_delete(browser, node)
    assert await keys.page.text("answer-yes") == f"Delete {total:,} keys"
    assert await keys.page.text("question-warning") == ""
    await confirm(keys, f"Deleted {total:,} keys")
    assert (count(node), count(node, "shopping")) == (0, 1)
    await keys.page.until("document.getElementById('delete-folder').hidden")
    await keys.page.until("document.activeElement.id === 'undo-folder'")
    await keys.page.press("Enter")
    await confirm(keys, f"Changes to {total:,} keys undone")
    assert count(node) == total


@pytest_twisted.ensureDeferred
async def test_the_name_of_a_folder_stays_text(node: Node, browser: Browser) -> None:
    folder = f"shop&+#{MARKUP}/"
    store(node, f"{folder}a")
    await confirm(await begin_delete(browser, node, folder), f"Deleted 1 key under “{folder}”")
    assert count(node, "shop") == 3


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_folder_that_has_grown_needs_another_answer(node: Node, browser: Browser) -> None:
    keys = await begin_delete(browser, node)
    await keys.answer("no")
    await keys.page.click("delete-folder")
    await keys.page.until("document.getElementById('question').open")
    await keys.page.fill("question-note", "closed")
    store(node, "shop/new")
    await keys.answer("yes")
    await keys.page.until_text("question-warning", "has grown by 1 key")
    assert count(node) == 3
    await confirm(keys, "Deleted 3 keys")
    assert send(node, "GET", "/history/shop/new")["versions"][0]["note"] == "closed"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_one_undo_covers_a_delete_that_took_two_attempts(node: Node, browser: Browser) -> None:
    keys = await begin_delete(browser, node)
    await keys.page.evaluate(f"{INTERCEPT}; {STOP_HALF_WAY}")
    await confirm(keys, "Deleted 2 keys under “shop/”. Then the delete stopped.")
    await keys.page.until("document.getElementById('delete-folder').hidden")
    store(node, "shop/rest")
    await keys.page.click("delete-folder")
    await confirm(keys, "Deleted 1 key")
    await keys.page.click("undo-folder")
    await confirm(keys, "Changes to 3 keys undone")


@pytest.mark.always
@pytest.mark.parametrize("more", [0, MAX_DELETED_KEYS])
@pytest_twisted.ensureDeferred
async def test_a_delete_whose_response_is_lost_can_be_undone(node: Node, browser: Browser, more: int) -> None:
    store(node, *(f"shop/items/{number}" for number in range(more)), "shop/earlier", "shop/third")
    send(node, "DELETE", "/kv/shop/earlier")
    keys = await begin_delete(browser, node)
    await keys.page.evaluate(f"{INTERCEPT}; {LOSE_RESPONSE}")
    await confirm(keys, "The node did not respond. The change may have taken effect.")
    with Client(f"{node.host}:{node.http_port}", token=new_token(node, name=f"other{more}")) as other:
        other.put("shop/later", "v")
        other.delete("shop/later")
    await keys.page.click("undo-folder")
    await keys.page.until_text("question-text", f"This changes {more + 3:,} keys.")
    await keys.answer("yes")
    await keys.page.until("document.getElementById('undo-folder').hidden")
    assert count(node) == more + 3


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_undo_says_that_an_expiring_key_does_not_come_back(node: Node, browser: Browser) -> None:
    send(node, "PUT", "/kv/shop/session?ttl=5m")
    keys = await begin_delete(browser, node)
    assert await keys.page.text("question-warning") == "1 key expires, and so cannot come back."
    await confirm(keys, "Deleted 3 keys")
    await keys.page.click("undo-folder")
    await keys.page.until_text("question-warning", "1 key cannot come back")
    await keys.answer("yes")
    await keys.page.until_text("folder-message", "1 key cannot come back")
    assert count(node) == 2


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_undo_does_not_blame_a_ttl_alone_for_a_dropped_value(node: Node, browser: Browser) -> None:
    keys = await begin_delete(browser, node)
    keys.page.expect_errors("status of 410")
    await confirm(keys, "Deleted 2 keys")
    send(node, "PUT", "/history-rules?prefix=shop/db/&versions=0")
    await keys.page.click("undo-folder")
    await keys.page.until_text("question-warning", "1 key cannot come back. The history drops values when it is full")
    assert "only copy" not in await keys.page.text("question-warning")


@pytest.mark.parametrize(
    ("setup", "warning", "offers_undo"),
    [
        ("DELETE /history-rules?prefix=&all", "cannot be undone", False),
        ("PUT /history-rules?prefix=sh&raw_prefix&versions=0", "cannot be undone", False),
        ("PUT /history-rules?prefix=shop/db/&versions=0", "a part of this folder", True),
    ],
)
@pytest_twisted.ensureDeferred
async def test_the_dialog_warns_of_what_is_lost(
    node: Node, browser: Browser, setup: str, warning: str, offers_undo: bool
) -> None:
    method, path = setup.split()
    assert "code" not in send(node, method, path)
    keys = await begin_delete(browser, node)
    assert warning in await keys.page.text("question-warning")
    await confirm(keys, "Deleted")
    await keys.page.until(IS_SETTLED)
    assert await keys.is_visible("undo-folder") == offers_undo


@pytest_twisted.ensureDeferred
async def test_no_undo_is_offered_if_all_keys_expire(node: Node, browser: Browser) -> None:
    for name in ("ann", "bob"):
        send(node, "PUT", f"/kv/shoppers/{name}?ttl=5m")
    keys = await begin_delete(browser, node, "shoppers/")
    assert await keys.page.text("question-warning") == "2 keys expire, and so cannot come back."
    await confirm(keys, "Deleted 2 keys")
    await keys.page.until(IS_SETTLED)
    assert not await keys.is_visible("undo-folder")


@pytest_twisted.ensureDeferred
async def test_the_banner_goes_once_another_client_has_undone_the_delete(node: Node, browser: Browser) -> None:
    keys = await begin_delete(browser, node)
    await confirm(keys, "Deleted 2 keys")
    await keys.wait_for("undo-folder")
    revision = send(node, "GET", "/history/shop/pool")["versions"][0]["revision"]
    assert send(node, "POST", f"/undo?revision={revision}")["written"] == 2
    await keys.page.until(BANNER_IS_GONE)


@pytest.mark.parametrize("cause", ["dismissed", "next result"])
@pytest_twisted.ensureDeferred
async def test_the_banner_does_not_stay_for_ever(node: Node, browser: Browser, cause: str) -> None:
    keys = await begin_delete(browser, node)
    await confirm(keys, "Deleted 2 keys")
    await keys.wait_for("undo-folder")
    if cause == "dismissed":
        await keys.page.click("dismiss-folder")
        assert await keys.page.focused() == "keys-title"
    else:
        await keys.create("shopping-list", "v")
    assert await keys.page.evaluate(BANNER_IS_GONE)


@pytest_twisted.ensureDeferred
async def test_held_locks_stay_and_the_dialog_warns_of_those_of_sessions(node: Node, browser: Browser) -> None:
    total = send(node, "GET", "/kv?prefix=shop/&count")["count"]
    send(node, "POST", "/locks/shop/lock?ttl=5m")
    session = send(node, "PUT", "/v1/session/create")["ID"]
    assert send(node, "PUT", f"/v1/kv/shop/consul?acquire={session}")
    keys = await begin_delete(browser, node)
    question = await keys.page.text("question")
    assert f"This deletes {total + 1} keys" in question and "1 held lock will stay: shop/lock." in question
    warning = await keys.page.text("question-warning")
    assert "This frees 1 held lock: shop/consul." in warning and "1 key expires" in warning
    await confirm(keys, f"Deleted {total + 1} keys under “shop/”. 1 held lock stayed.")
    await keys.page.click("delete-folder")
    await keys.page.until_text("folder-message", "Nothing to delete: the folder has only 1 held lock")
    assert send(node, "DELETE", "/kv/shop/lock")["deleted"]


@pytest_twisted.ensureDeferred
async def test_a_token_deletes_only_folders_that_it_may_write_whole(node: Node, browser: Browser) -> None:
    token = new_token(node, name="db", prefixes=["shop/db/"], read_prefixes=["shop"])
    keys = await open_view(browser, node, "keys", token)
    await keys.page.until_text("token-state", "db")
    await keys.open_folder("shop/")
    await keys.wait_for("folder-jobs")
    assert not await keys.is_visible("delete-folder")
    await keys.open_folder("db/")
    await keys.page.click("delete-folder")
    await keys.page.until_text("question-remark", "only if a history rule covers")
    assert await keys.page.text("question-warning") == ""
    await confirm(keys, "Deleted 1 key")
    await keys.page.click("undo-folder")
    await confirm(keys, "Changes to 1 key undone")

    send(node, "DELETE", "/history-rules?prefix=&all")
    await keys.page.click("delete-folder")
    await keys.page.until_text("question-warning", "cannot be undone")
