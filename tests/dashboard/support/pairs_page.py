"""Two folders on a real node, and the dialog that copies, renames and compares them."""

from __future__ import annotations

import json

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.real_node import MARKUP, TOKEN, open_view, send
from tests.support.cluster import Node

SHOP = {"host": "db-1", "legacy": "on", "pool": "10"}
STAGING = {"banner": MARKUP, "host": "db-2", "pool": "10"}


def with_two_folders(node: Node) -> Node:
    """Give the node a history and two folders. All keys of these tests begin with "s"."""
    send(node, "DELETE", "/kv?prefix=s&raw_prefix")
    send(node, "PUT", "/history-rules?prefix=")
    apply(node, "shop/", SHOP)
    apply(node, "staging/", STAGING)
    return node


def apply(node: Node, folder: str, values: dict[str, str]) -> None:
    body = json.dumps({"values": values}).encode()
    send(node, "POST", f"/apply?prefix={folder}", body, Content_Type="application/json")


def values_in(node: Node, folder: str) -> dict[str, str]:
    items = send(node, "GET", f"/kv?prefix={folder}")["items"]
    return {item["key"].removeprefix(folder): item["value"] for item in items}


async def open_keys(browser: Browser, node: Node, token: str = TOKEN) -> KeysPage:
    keys = await open_view(browser, node, "keys", token)
    await keys.page.until(f"document.querySelector('.named-token') !== null && {FOLLOWING}")
    return keys


async def begin(browser: Browser, node: Node, job: str, source: str = "staging/") -> KeysPage:
    """Select a key or a folder, and press the button of a job."""
    keys = await open_keys(browser, node)
    if source.endswith("/"):
        await keys.open_folder(source)
        await keys.page.click(f"folder-{job}")
    else:
        await keys.select(source)
        await keys.page.click(f"key-{job}")
    return keys


async def preview(keys: KeysPage, target: str, expected: str = "Preview: ") -> None:
    await keys.page.fill("pair-target", target)
    await keys.page.press("Enter")
    await keys.page.until_text("pair-message", expected)


def button(label: str) -> str:
    """Return a JavaScript expression for the dialog's button with this text."""
    buttons = "[...document.querySelectorAll('#pair-dialog button')]"
    return f"{buttons}.find((one) => one.textContent === {json.dumps(label)})"
