"""Secrets stay off the screen until the switch is on, and a mask is never saved."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.browser import Browser, Page
from tests.dashboard.fake_nodes import FakeNodes
from tests.dashboard.keys_page import KeysPage
from tests.dashboard.real_node import labelled, node_with_token, open_view, send, stored, until_diff
from tests.support.cluster import Node

MASK = "•" * 8
OLD, NEW = "OLDxyzzy", "NEWxyzzy"
URL = "postgres://ann:{}@db/shop"
EVERYTHING = """[document.documentElement.outerHTML, document.body.textContent,
    ...[...document.querySelectorAll("input, textarea")].map((field) => field.value)].join()"""
"""The text, the fields and all attributes, such as tooltips. It includes the views that are hidden."""
TYPES_DOTS = "getComputedStyle(document.getElementById('value')).webkitTextSecurity === 'disc'"


@pytest.fixture
def node(running_browser: Browser, tmp_path: Path) -> Iterator[Node]:
    with node_with_token(tmp_path) as node:
        yield node


async def assert_hidden(page: Page) -> None:
    assert "xyzzy" not in await page.evaluate(EVERYTHING)


async def assert_shown_only_by_the_switch(page: Page, element: str, *secrets: str) -> None:
    await page.until_text(element, MASK)
    await assert_hidden(page)
    await page.click("show-secrets")
    for secret in secrets:
        await page.until_text(element, secret)
    await page.click("show-secrets")
    await assert_hidden(page)


@pytest.mark.thorough
@pytest.mark.parametrize(("key", "form"), [("password", "{}"), ("url", URL)])
@pytest_twisted.ensureDeferred
async def test_a_password_is_stored_changed_and_undone_unseen(
    node: Node, browser: Browser, key: str, form: str
) -> None:
    masked = form.format(MASK)
    keys = await open_view(browser, node, "keys")
    page = keys.page
    await keys.create(key, form.format(OLD))
    await assert_shown_only_by_the_switch(page, "value-text", OLD)
    await keys.edit(form.format(NEW))
    assert await keys.value() == masked
    await assert_shown_only_by_the_switch(page, "tree", NEW)
    await page.click("as-hex")
    assert await keys.value() == MASK

    await page.click("to-history")
    await until_diff(page, "version-diff", masked, masked)
    await assert_shown_only_by_the_switch(page, "version-diff", OLD, NEW)
    await page.click_on("document.getElementById('versions').children[1]")
    await page.click("put-back")
    await until_diff(page, "question-diff", masked, masked)
    await assert_hidden(page)
    await keys.answer("no")

    await page.click("to-recent")
    await page.click_on(labelled(f"Undo: revision {stored(node, key)['revision']}"))
    await until_diff(page, "question-changes", masked, masked)
    await assert_hidden(page)
    await keys.answer("yes")
    await page.until("document.getElementById('recent-log').children.length === 3")
    await assert_shown_only_by_the_switch(page, "recent-log", OLD, NEW)
    assert stored(node, key)["value"] == form.format(OLD)

    send(node, "POST", f"/locks/held/{key}?ttl=1h", form.format(NEW).encode())
    await page.click("to-locks")
    await assert_shown_only_by_the_switch(page, "locks-rows", NEW)
    await keys.select(f"held/{key}")
    await assert_shown_only_by_the_switch(page, "ties", NEW)


@pytest_twisted.ensureDeferred
async def test_a_masked_value_is_copied_and_kept_and_its_mask_is_refused(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("url", URL.format(OLD).encode())
    keys = await KeysPage.open_key(browser, nodes, "url")
    page = keys.page
    await page.evaluate("void (navigator.clipboard.writeText = async (text) => (window.copied = text))")
    await keys.click("copy-value", "Value copied")
    assert await page.evaluate("copied") == URL.format(OLD)
    await page.click("edit")
    await assert_hidden(page)
    await page.press("Enter")
    await keys.click("save", "Saved")
    await keys.edit(await keys.value(), f"Not saved: {MASK} is a mask")
    assert nodes.record("url").value == URL.format(OLD).encode()


@pytest_twisted.ensureDeferred
async def test_the_editor_follows_the_switch_and_keeps_what_was_typed(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("password", OLD.encode())
    keys = await KeysPage.open_key(browser, nodes, "password")
    page = keys.page
    await page.click("edit")
    for text in (OLD, ""):
        await page.click("show-secrets")
        assert await keys.editor_text() == text
    await page.fill("value", NEW)
    for has_dots in (True, False, True):
        assert await page.evaluate(TYPES_DOTS) == has_dots
        await page.click("show-secrets")
    await keys.click("save", "Saved")
    assert nodes.record("password").value == NEW.encode()
    await keys.edit("")
    assert nodes.record("password").value == b""


@pytest_twisted.ensureDeferred
async def test_a_conflict_marks_only_the_secret_that_differs(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("env", f"TOKEN={OLD}\nPASSWORD={OLD}".encode())
    keys = await KeysPage.open_key(browser, nodes, "env")
    keys.page.expect_errors("status of 412")
    await keys.page.click("edit")
    nodes.put("env", f"TOKEN={OLD}\nPASSWORD={NEW}".encode())
    await keys.click("save", "Not saved")
    await until_diff(keys.page, "diff", f"PASSWORD={MASK}", f"PASSWORD={MASK}")
    await assert_shown_only_by_the_switch(keys.page, "diff", OLD, NEW)
    await keys.click("overwrite", "Saved")
    assert nodes.record("env").value == f"TOKEN={OLD}\nPASSWORD={OLD}".encode()


@pytest_twisted.ensureDeferred
async def test_the_question_about_broken_json_quotes_no_secret(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("db", f'{{"password": "{OLD}"}}'.encode())
    keys = await KeysPage.open_key(browser, nodes, "db")
    assert await keys.value() == f'{{\n  "password": "{MASK}"\n}}'
    await keys.begin_edit(f'{{"password": {NEW}}}')
    await keys.page.click("save")
    await keys.page.until_text("question", "Save broken JSON?")
    assert NEW not in await keys.page.text("question")
