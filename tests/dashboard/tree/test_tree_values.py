"""The short values in the tree, the case in a search, and the folder in which a new key starts."""

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import FOLLOWING, ROWS, KeysPage

pytestmark = pytest.mark.takes_turns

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


@pytest_twisted.ensureDeferred
async def test_white_space_around_one_line_is_visible(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("host", b"db1")
    nodes.put("long", b"x" * 120 + b" ")
    nodes.put("password", b"\tsecret\r\n")
    nodes.put("text", b"one\ntwo\n")
    keys = await KeysPage.open_key(browser, nodes, "host")
    page = keys.page
    await keys.begin_edit(" db2")
    await page.press("Enter")
    await page.until_text("editor-edges", "begins with white space ␣ and ends with a line break ↵")
    await keys.click("save", "Saved")
    assert nodes.record("host").value == b" db2\n"
    assert await keys.value() == "␣db2↵"
    await page.until_text("tree", "db2")
    assert await page.evaluate(VALUES) == ["␣db2↵", "x" * 120 + "␣", "⇥••••••••CR↵", "one two "]
    cut_off = f"{ROWS}[1].querySelector('.tree-value')"
    assert await page.evaluate(
        f"{cut_off}.querySelector('.white-space').getBoundingClientRect().right <= {cut_off}.getBoundingClientRect().right"
    )


@pytest_twisted.ensureDeferred
async def test_the_search_finds_and_follows_keys_in_any_case(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("DB_HOST", "db/host", "port")
    keys = await KeysPage.open(browser, nodes)
    await keys.page.until(FOLLOWING)
    await keys.page.fill("search", "Host")
    await keys.page.until_text("tree-count", "2 keys contain")
    nodes.put("MAIL_HOST")
    nodes.announce("MAIL_HOST")
    await keys.page.until_text("tree-count", "3 keys contain")
    assert await keys.names() == ["DB_HOST", "MAIL_HOST", "db/host"]
