"""The comparison of the user's value and that of another client, after a conflict."""

import json

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage

pytestmark = pytest.mark.takes_turns

ROWS = """[...document.querySelectorAll("#diff tr")].map((row) => [...row.children].map((cell) => cell.textContent))"""


@pytest_twisted.ensureDeferred
async def test_only_part_of_a_huge_comparison_is_shown(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("k", b"one", 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    nodes.put("k", b"\n" * 1_000_000 + b"z", 20)
    keys.page.expect_errors("status of 412")
    await keys.edit("x", "Not saved")
    assert await keys.page.text("conflict-hint") == "At least 5,000 lines differ."
    rows = await keys.page.evaluate(ROWS)
    assert len(rows) == 1001
    assert rows[-1] == ["999,001 more rows are not shown."]


@pytest.mark.parametrize(
    ("base", "typed", "theirs"),
    [(b"a\r\nb", "x\ny", b"x\ny"), (b"a\nb", "x\ny", b"x\r\ny"), (b"a\nb\nc", "x\ny\nz", b"x\r\ny\nz")],
    ids=["mine end in CR LF", "theirs do", "some of theirs do"],
)
@pytest_twisted.ensureDeferred
async def test_different_line_ends_count_as_white_space(
    browser: Browser, nodes: FakeNodes, base: bytes, typed: str, theirs: bytes
) -> None:
    nodes.put("k", base, 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    nodes.put("k", theirs, 20)
    keys.page.expect_errors("status of 412")
    await keys.edit(typed, "Not saved")
    assert await keys.page.text("conflict-hint") == "Only white space or the expiry differs."
    assert await keys.page.evaluate(ROWS) == [[f"{len(typed.splitlines())} equal lines"]]


@pytest_twisted.ensureDeferred
async def test_json_is_edited_and_compared_in_formatted_lines(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("k", b'{"name": "Ada", "roles": ["admin", "editor"], "logins": 42}\n', 10)
    keys = await KeysPage.open_key(browser, nodes, "k")
    await keys.page.click("edit")
    formatted = '{\n  "name": "Ada",\n  "roles": [\n    "admin",\n    "editor"\n  ],\n  "logins": 42\n}'
    assert await keys.editor_text() == formatted
    nodes.put("k", b'{"name":"Ada","roles":["admin","owner"],"logins":42}', 20)
    keys.page.expect_errors("status of 412")
    await keys.page.fill("value", formatted.replace("42", "43"))
    await keys.click("save", "Not saved")
    assert await keys.page.text("conflict-hint") == "2 lines differ."
    differing = [[cell.strip() for cell in row[1::2]] for row in await keys.page.evaluate(ROWS) if row[0] == "\u2212"]
    assert differing == [['"owner"', '"editor"'], ['"logins": 42', '"logins": 43']]
    await keys.click("overwrite", "Saved at revision")
    assert nodes.record("k").value == b'{"name": "Ada", "roles": ["admin", "editor"], "logins": 43}\n', (
        "on one line, as before"
    )


async def side_by_side(keys: KeysPage, theirs: list[str], mine: list[str]) -> list[list[object]]:
    """Compare lines in the browser, and return rows of theirs, mine, same, cut."""
    texts = [json.dumps("\n".join(lines)) for lines in (theirs, mine)]
    return await keys.page.evaluate(
        "import('/static/keys/diff.js').then(({sideBySide}) => "
        f"sideBySide({texts[0]}, {texts[1]}).map((row) => [row.theirs, row.mine, row.same, row.cut]))"
    )


@pytest_twisted.ensureDeferred
async def test_lines_beyond_the_limit_are_counted_instead_of_compared(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    theirs = ["head", *(f"theirs {n}" for n in range(7000)), "tail"]
    mine = ["head", *(f"mine {n}" for n in range(6000)), "tail"]
    rows = await side_by_side(keys, theirs, mine)
    assert rows[0] == ["head", "head", True, None]
    assert rows[5000] == ["theirs 4999", "mine 4999", False, None]
    assert rows[5001:] == [[None, None, False, 2000], ["tail", "tail", True, None]]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_difference_deep_in_long_texts_is_found(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    lines = [f"line {n}" for n in range(50_000)]
    rows = await side_by_side(keys, [*lines, "theirs", *lines], [*lines, "mine", *lines])
    assert len(rows) == 100_001
    assert [row for row in rows if not row[2]] == [["theirs", "mine", False, None]]
