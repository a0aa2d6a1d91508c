"""An error in JSON moves the editor's cursor."""

import json

import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage

ERRORS = [
    '{"a": 1,\n^}',
    '{"a": 1\n^"b": 2}',
    '{"a": [], "b": {},\n"c": ^True}',
    '{"a": ^"no end,\n"b": 2}',
    '{"a": ^"C:\\data"}',
    '{"a" ^1}',
    "{^1: 1}",
    '["a\\"]", -1.5e3, null, ^01]',
    "[1, ^]",
    "[[1^}]",
    "{}^, 1",
    '{"a": [1]^\n',
    "^",
]
"""The error is at the ^."""


@pytest_twisted.ensureDeferred
async def test_the_position_of_each_kind_of_error(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    texts = json.dumps([error.replace("^", "") for error in ERRORS])
    found = await page.evaluate(f"import('/static/keys/json-errors.js').then((it) => {texts}.map(it.errorPosition))")
    assert found == [error.index("^") for error in ERRORS]


@pytest_twisted.ensureDeferred
async def test_the_editor_scrolls_to_the_error(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("k", b"[\r\n1\r\n]")  # The editor shows CR LF as one character.
    keys = await KeysPage.open_key(browser, nodes, "k")
    text = "[\n" + "1,\n" * 100 + "oops,\n" + "1,\n" * 100 + "1]"
    await keys.begin_edit(text)
    await keys.page.click("save")
    await keys.answer("no")
    assert "line 102" in await keys.message("Not saved")
    assert await keys.page.focused() == "value"
    assert await keys.page.evaluate("document.activeElement.selectionStart") == text.index("oops")
    shows_middle = "(it) => it.scrollTop < it.scrollHeight / 2 && it.scrollHeight / 2 < it.scrollTop + it.clientHeight"
    await keys.page.until(f"({shows_middle})(document.activeElement)")
