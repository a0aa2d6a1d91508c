"""Pasting the lines of a .env file into a folder's table. One real node serves all tests."""

from __future__ import annotations

import itertools
import json
from typing import Any

import pytest
import pytest_twisted

from minicloud.parsing.env_text import in_any_dialect
from minicloud.parsing.text import BadInput
from tests.dashboard.support.browser import CTRL, Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.pairs_page import apply, open_keys, values_in
from tests.dashboard.support.real_node import MARKUP, send
from tests.support.cluster import Node
from tests.support.env_examples import ACCEPTED, REFUSED

pytestmark = pytest.mark.takes_turns

SECRET = "plum-Tree-4711"
SHOP = {"LEVEL": "info", "POOL": "10", "db/host": "db1", "db/port": "5432", "x.y": "1", "x-y": "2"}

BEGINNINGS = ["A", "export  a.b/c-d", "export", "größe_1", "\xa0A", "A\xa0", "# A", "A\u0301", ""]
PIECES = ["", "v", " ", "\t", "'", '"', "=", "\\", "$", "#", "\xa0", "\x0c", "\x85", "\u2028", "\n", "\nB="]
PIECES += ["${A}", "${B:-", "}", "n", "C:", "aB1" * 16, "\nQUI="]


@pytest.fixture
def node(shared_node: Node) -> Node:
    send(shared_node, "DELETE", "/kv?prefix=shop/")
    apply(shared_node, "shop/", SHOP)
    return shared_node


async def parse_all(page: Page, texts: list[str]) -> list[Any]:
    """Return the line, name and value of each text's assignments, or the message if the page refuses it."""
    return await page.evaluate(
        f"""import('/static/folder/env-lines.js').then(({{parseEnvLines, LineError}}) => {json.dumps(texts)}.map((text) => {{
            try {{
                return parseEnvLines(text).map(({{line, name, value}}) => [line, name, value]);
            }} catch (error) {{
                if (error instanceof LineError) return error.message;
                throw error;
            }}
        }}))"""
    )


async def edit_shop(browser: Browser, node: Node) -> FolderPage:
    table = FolderPage(await open_keys(browser, node))
    await table.follow_link("shop/")
    await table.page.click("folder-edit")
    return table


async def paste(page: Page, text: str) -> None:
    """Put a text on the browser's clipboard, and press Ctrl+V."""
    await page.evaluate(
        f"""document.addEventListener("copy", (event) => {{
            event.clipboardData.setData("text/plain", {json.dumps(text)});
            event.preventDefault();
        }}, {{once: true}}), document.execCommand("copy")"""
    )
    await page.command("Input.dispatchKeyEvent", type="keyDown", key="v", modifiers=CTRL, commands=["paste"])
    await page.command("Input.dispatchKeyEvent", type="keyUp", key="v", modifiers=CTRL)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_page_reads_the_examples_of_cloudctl(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    for accepted, parsed in zip(ACCEPTED, await parse_all(page, [each.text for each in ACCEPTED]), strict=True):
        assert {name: value for _, name, value in parsed} == accepted.values, accepted.text
    for refused, message in zip(REFUSED, await parse_all(page, [each.text for each in REFUSED]), strict=True):
        assert message.startswith(f"line {refused.line} ") and refused.reason in message, refused.text
        assert "plum" not in message


def as_apply_reads(text: str) -> list[list[object]] | int:
    """Return the line, name and value of each assignment, or the number of the line that is refused."""
    try:
        assignments, ambiguous_line = in_any_dialect(f"{text}\n")
    except BadInput as error:
        return error.line
    return ambiguous_line or [[each.line, each.name, each.value] for each in assignments]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_page_and_cloudctl_agree_on_mixtures(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    texts = [f"{name}={''.join(value)}" for name in BEGINNINGS for value in itertools.product(PIECES, repeat=2)]
    for quote in ("", "'", '"'):
        texts += [f"A=1\nC={quote}{''.join(value)}{quote}" for value in itertools.product(PIECES, repeat=3)]
    for text, parsed in zip(texts, await parse_all(page, texts), strict=True):
        assert (int(parsed.split()[1]) if isinstance(parsed, str) else parsed) == as_apply_reads(text), text


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_pasted_lines_become_rows_and_are_reviewed(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    page = table.page
    await table.press("Delete LEVEL")
    await page.click("folder-add")
    lines = ["# shop", "", "LEVEL=debug", "POOL=10", "DB_HOST=db2", "db__port=1", "BANNER=first", f"BANNER='{MARKUP}'"]
    await paste(page, "\r\n".join([*lines, f'export PASSWORD="{SECRET}"', ""]))
    await table.keys.message("Pasted: 2 new, 3 changed, 1 unchanged.", "folder-problem")
    assert await page.text("folder-changed") == "5 keys changed, not saved yet"
    assert (await table.fields())[-3:] == ["BANNER", MARKUP, "PASSWORD"]
    assert SECRET not in await page.evaluate("document.body.textContent")
    assert values_in(node, "shop/") == SHOP
    await page.press("Enter")
    await page.until_text("question-changes", MARKUP)
    await table.keys.click("answer-yes", "Saved 5 keys", "pair-outcome")
    changed = {"LEVEL": "debug", "db/host": "db2", "db/port": "1", "BANNER": MARKUP, "PASSWORD": SECRET}
    assert values_in(node, "shop/") == SHOP | changed


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_one_bad_line_stops_all_and_only_its_number_is_shown(node: Node, browser: Browser) -> None:
    send(node, "PUT", "/kv/shop/alive?ttl=1h", b"1")
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    before = await table.fields()
    for text, reason in {
        f"LEVEL=debug\n\n{SECRET}": "line 3 is not valid: expected NAME=value",
        f"KEY=${SECRET}": "line 1 is not valid: programs disagree about this $",
        f"KEY={'aB1' * 20}\n{SECRET}==": "line 2 is not valid: this looks like a part of a value in base64",
        f'KEY="{SECRET}\\r"': "line 1 has a control character",
        f"LEVEL=debug\nalive={SECRET}": "line 2 names a lock or an expiring key",
        f"LEVEL=debug\nX_Y={SECRET}": "line 2 could mean several rows",
        f"db/host=a\nDB_HOST={SECRET}": "line 2 means the same row",
        "".join(f"K{number}=1\n" for number in range(501)): "line 501 exceeds the limit",
    }.items():
        await paste(table.page, text)
        message = await table.keys.message(f"Nothing was pasted: {reason}", "folder-problem")
        assert ("cloudctl apply" in message) == ("is not valid" not in reason)
        assert SECRET not in message
        assert await table.fields() == before


@pytest_twisted.ensureDeferred
async def test_a_windows_path_and_a_quoted_password_are_saved_as_written(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    await paste(table.page, "LOG_DIR=C:\\logs\\shop\r\nPW='pa$$w#rd'\r\n")
    await table.save()
    assert values_in(node, "shop/") == SHOP | {"LOG_DIR": r"C:\logs\shop", "PW": "pa$$w#rd"}


@pytest_twisted.ensureDeferred
async def test_comments_references_and_several_lines_are_saved_as_meant(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    await paste(table.page, 'WEB=web1 # the server\r\nBANNER="${WEB}\r\nis up"\r\n')
    await table.save()
    assert values_in(node, "shop/") == SHOP | {"WEB": "web1", "BANNER": "web1\nis up"}


@pytest_twisted.ensureDeferred
async def test_a_name_and_a_value_are_pasted_as_they_are(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    await paste(table.page, "app.env")
    await table.page.press("Enter")
    await paste(table.page, "A=1\nB=2")
    assert (await table.fields())[-2:] == ["app.env", "A=1\nB=2"]


@pytest_twisted.ensureDeferred
async def test_lines_from_the_keyboard_of_a_phone_leave_a_typed_row_alone(node: Node, browser: Browser) -> None:
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    await table.page.type("typed")
    await table.page.type("A=1\nB=2")
    assert (await table.fields())[-6:] == ["typed", "", "A", "1", "B", "2"]


@pytest_twisted.ensureDeferred
async def test_a_paste_knows_the_keys_beyond_the_table(node: Node, browser: Browser) -> None:
    flags = {f"A{number:04}": "on" for number in range(1600)}
    apply(node, "shop/", SHOP | flags)
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    await paste(table.page, "DB_HOST=db2\ndb__port=1\nLEVEL=debug\nPOOL=10\nDBHOST=new\n")
    await table.keys.message("Pasted: 1 new, 3 changed, 1 unchanged.", "folder-problem")
    await table.save("Saved 4 keys")
    assert values_in(node, "shop/db/") == {"host": "db2", "port": "1"}


@pytest_twisted.ensureDeferred
async def test_a_long_value_that_is_already_stored_is_unchanged(node: Node, browser: Browser) -> None:
    apply(node, "shop/", {"SAME": "ü" * 600, "OTHER": "x" * 1200})
    table = await edit_shop(browser, node)
    await table.page.click("folder-add")
    await paste(table.page, f"SAME={'ü' * 600}\nOTHER={'y' * 1200}\n")
    await table.keys.message("Pasted: 1 changed, 1 unchanged.", "folder-problem")
    await table.save("Saved 1 key")
    assert values_in(node, "shop/") == {"SAME": "ü" * 600, "OTHER": "y" * 1200}
