"""After a lost response, the page keeps saying that the write may have taken effect, for each kind of write."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import open_keys, preview, with_two_folders
from tests.dashboard.support.real_node import send, stored
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

BREAK_NETWORK = """{
    const {fetch} = window;
    window.fetch = async (path, options) => {
        if (path.startsWith("watch?") || path.includes("rollout")) return fetch(path, options);
        if (window.refusal) {
            return Response.json({code: refusal, detail: "Refused."}, {status: refusal === "unauthorized" ? 401 : 400});
        }
        if (!options.method || path.includes("dry_run")) return fetch(path, options);
        throw new TypeError("The connection was reset.");
    };
}"""
"""No write gets a response. While ``refusal`` is set, all requests fail with that code."""
ADMITS = "(document.querySelector('dialog[open]') ?? document.body).innerText.includes('may have taken effect')"

Retry = Callable[[], Awaitable[None]]


@pytest.fixture
def node(shared_node: Node) -> Node:
    with_two_folders(shared_node)
    send(shared_node, "PUT", "/kv/shop/pool", b"11")
    return shared_node


async def press(keys: KeysPage, button: str, *, asks: bool = True) -> Retry:
    await keys.page.click(button)
    if asks:
        await keys.answer("yes")
    return lambda: keys.page.click(button)


async def save(keys: KeysPage, _node: Node) -> Retry:
    await keys.select("shop/pool")
    await keys.begin_edit("12")
    return await press(keys, "save", asks=False)


async def delete(keys: KeysPage, _node: Node) -> Retry:
    await keys.select("shop/pool")
    await press(keys, "delete")

    async def retry() -> None:
        await press(keys, "delete")

    return retry


async def paste(keys: KeysPage, _node: Node) -> Retry:
    await FolderPage(keys).follow_link("shop/")
    await keys.page.click("folder-edit")
    await keys.page.click("folder-add")
    await keys.page.evaluate("""{
        const clipboardData = new DataTransfer();
        clipboardData.setData("text/plain", "pool=12\\nport=5432\\n");
        document.activeElement.dispatchEvent(new ClipboardEvent("paste", {clipboardData, bubbles: true, cancelable: true}));
    }""")
    await keys.page.until_text("folder-changed", "2 keys")
    return await press(keys, "folder-review")


async def delete_folder(keys: KeysPage, _node: Node) -> Retry:
    await FolderPage(keys).follow_link("shop/")
    return await press(keys, "delete-folder")


async def press_in_changes(keys: KeysPage, button: str) -> Retry:
    await FolderPage(keys).follow_link("shop/")
    await keys.page.click("folder-changes")
    await keys.page.until_text("recent-hint", "As of")
    return await press(keys, button)


async def undo(keys: KeysPage, node: Node) -> Retry:
    return await press_in_changes(keys, f"undo-{stored(node, 'shop/pool')['revision']}")


async def go_back(keys: KeysPage, node: Node) -> Retry:
    return await press_in_changes(keys, f"go-back-{stored(node, 'shop/host')['revision']}")


async def put_back(keys: KeysPage, _node: Node) -> Retry:
    await keys.select("shop/pool")
    await keys.page.click("to-history")
    await keys.page.click_on("document.getElementById('versions').children[1]")
    return await press(keys, "put-back")


async def write_pair(keys: KeysPage, button: str) -> Retry:
    await FolderPage(keys).follow_link("shop/")
    await keys.page.click(button)
    await preview(keys, "sandbox/")
    await keys.page.click("pair-write")
    return lambda: keys.page.click("pair-preview")


async def copy(keys: KeysPage, _node: Node) -> Retry:
    return await write_pair(keys, "folder-copy")


async def rename(keys: KeysPage, _node: Node) -> Retry:
    return await write_pair(keys, "folder-rename")


WRITES = [save, delete, paste, delete_folder, undo, go_back, put_back, copy, rename]
Write = Callable[[KeysPage, Node], Awaitable[Retry]]


@pytest.mark.parametrize("refusal", ["bad_request", "unauthorized"])
@pytest.mark.parametrize("write", WRITES)
@pytest_twisted.ensureDeferred
async def test_the_doubt_outlasts_a_refused_retry(node: Node, browser: Browser, write: Write, refusal: str) -> None:
    keys = await open_keys(browser, node)
    page = keys.page
    await page.evaluate(BREAK_NETWORK)
    retry = await write(keys, node)
    await page.until(ADMITS)
    await page.evaluate(f"window.refusal = {refusal!r}")
    await retry()
    await page.until("/Refused[.]|under Token/.test(document.body.innerText)")
    if refusal == "unauthorized":
        await page.until_text("token-state", "(rejected)")
    await page.until(ADMITS)
    await page.evaluate("document.getElementById('pair-dialog').close()")
    assert await page.evaluate(ADMITS)
