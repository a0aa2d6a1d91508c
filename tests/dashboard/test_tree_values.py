"""The short values in the tree, and the folder in which a new key starts."""

import pytest_twisted

from tests.dashboard.browser import Browser
from tests.dashboard.fake_nodes import FakeNodes
from tests.dashboard.keys_page import FOLLOWING, ROWS, KeysPage

VALUES = f"{ROWS}.map((row) => row.querySelector('.tree-value').textContent)"


@pytest_twisted.ensureDeferred
async def test_rows_show_short_values_as_text_on_one_line(browser: Browser, nodes: FakeNodes) -> None:
    stored = [b"<b>on</b>", b"two\n  lines", "a\u202eb".encode(), b"x" * 128, b"x" * 129, b"\xff", b""]
    for number, value in enumerate(stored):
        nodes.put(f"key{number}", value)
    keys = await KeysPage.open(browser, nodes)
    assert await keys.page.evaluate(VALUES) == ["<b>on</b>", "two lines", "aU+202Eb", "x" * 128, "", "", ""]
    names = "[...document.querySelectorAll('.tree-name')]"
    assert await keys.page.evaluate(f"{names}.every((name) => name.scrollWidth <= name.clientWidth)")
    await keys.page.until(FOLLOWING)
    nodes.put("key0", b"off")
    nodes.announce("key0")
    await keys.page.until(f"{VALUES}[0] === 'off'")


async def start_of_new_key(keys: KeysPage) -> str:
    await keys.page.click("new-key")
    await keys.wait_for("editor")
    start = await keys.page.evaluate("document.getElementById('key').value")
    await keys.page.click("cancel")
    return start


@pytest_twisted.ensureDeferred
async def test_a_new_key_starts_in_the_open_folder(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("a/b/one", "a/b/two", "top")
    keys = await KeysPage.open(browser, nodes)
    assert await start_of_new_key(keys) == ""
    await keys.open_folder("a/")
    await keys.open_folder("b/")
    assert await start_of_new_key(keys) == "a/b/"
    await keys.open_folder("b/")
    assert await start_of_new_key(keys) == "a/", "b/ is closed again"
    await keys.select("a/b/one")
    await keys.tree_loaded()
    await keys.delete()
    await keys.page.until(f"{ROWS}.length === 4")
    assert await start_of_new_key(keys) == "a/b/", "its row is gone"
    await keys.page.fill("search", "two")
    await keys.click_row("a/b/two")
    assert await start_of_new_key(keys) == "a/b/"
