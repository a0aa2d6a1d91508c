"""Secrets stay off the screen until the user asks for them, and a mask is never saved."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.real_node import labelled, node_with_token, open_view, send, stored, until_diff
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

MASK = "•" * 8
OLD, NEW, OTHER = "OLDxyzzy", "NEWxyzzy", "OTHERxyzzy"
URL = "postgres://ann:{}@db/shop"
EVERYTHING = """[document.documentElement.outerHTML, document.body.textContent,
    ...[...document.querySelectorAll("input, textarea")].map((field) => field.value)].join()"""
"""The text, the fields and all attributes, such as tooltips. It includes the views that are hidden."""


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


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_masked_value_is_copied_and_kept_and_its_mask_is_refused(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("url", URL.format(OLD).encode())
    keys = await KeysPage.open_key(browser, nodes, "url")
    page = keys.page
    await page.evaluate("void (navigator.clipboard.writeText = async (text) => (window.copied = text))")
    await keys.click("copy-value", "Value copied")
    assert await page.evaluate("copied") == URL.format(OLD)
    await page.click("edit")
    await keys.click("save", "Saved")
    await assert_hidden(page)
    await keys.edit(await keys.value(), f"Not saved: {MASK} is a mask")
    assert nodes.record("url").value == URL.format(OLD).encode()


@pytest.mark.always
@pytest.mark.parametrize(
    ("key", "form"), [("password", "{}"), ("url", URL), ("conf.yaml", "host: db1\npassword: {}\n")]
)
@pytest_twisted.ensureDeferred
async def test_the_editor_has_the_real_text_of_its_value_and_of_no_other(
    browser: Browser, nodes: FakeNodes, key: str, form: str
) -> None:
    nodes.put("api_key", OTHER.encode())
    nodes.put(key, form.format(OLD).encode())
    keys = await KeysPage.open_key(browser, nodes, key)
    page = keys.page
    await page.click("edit")
    assert await keys.editor_text() == form.format(OLD)
    assert OTHER not in await page.evaluate(EVERYTHING)
    await page.click("cancel")
    await assert_hidden(page)
    await keys.edit(form.format(NEW))
    assert nodes.record(key).value == form.format(NEW).encode()
    await assert_hidden(page)


async def open_revealed(browser: Browser, nodes: FakeNodes) -> KeysPage:
    nodes.put("api_key", OTHER.encode())
    nodes.put("host", b"db1")
    nodes.put("url", URL.format(OLD).encode())
    keys = await KeysPage.open_key(browser, nodes, "url")
    await keys.page.until(FOLLOWING)
    await keys.page.click("reveal")
    assert await keys.value() == URL.format(OLD)
    return keys


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_reveal_shows_one_value_until_it_is_hidden_again(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_revealed(browser, nodes)
    page = keys.page
    assert "xyzzy" not in await page.text("tree")
    assert await page.text("reveal") == "Hide"
    await page.press("Enter")
    await assert_hidden(page)
    await page.click("show-secrets")
    assert not await keys.is_visible("reveal")
    await page.click("show-secrets")
    await keys.select("host")
    assert not await keys.is_visible("reveal")


@pytest.mark.parametrize("event", ["another key", "another view", "a new version", "a delete"])
@pytest_twisted.ensureDeferred
async def test_a_revealed_value_is_masked_again(browser: Browser, nodes: FakeNodes, event: str) -> None:
    keys = await open_revealed(browser, nodes)
    page = keys.page
    if event == "another key":
        await keys.click_row("api_key")
    elif event == "another view":
        await page.click("to-cluster")
    elif event == "a new version":
        nodes.put("url", URL.format(NEW).encode())
        nodes.announce("url")
    else:
        await keys.delete()
    await page.until_text("value-text", MASK)
    await assert_hidden(page)


@pytest_twisted.ensureDeferred
async def test_a_conflict_marks_only_the_secret_that_differs(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("env", f"TOKEN={OLD}\nPASSWORD={OLD}".encode())
    keys = await KeysPage.open_key(browser, nodes, "env")
    keys.page.expect_errors("status of 412")
    await keys.page.click("edit")
    nodes.put("env", f"TOKEN={OLD}\nPASSWORD={NEW}".encode())
    await keys.click("save", "Not saved")
    await until_diff(keys.page, "diff", f"PASSWORD={MASK}", f"PASSWORD={MASK}")
    assert "xyzzy" not in await keys.page.evaluate("document.body.innerText")
    await keys.page.click("show-secrets")
    await until_diff(keys.page, "diff", f"PASSWORD={NEW}", f"PASSWORD={OLD}")
    await keys.click("overwrite", "Saved")
    assert nodes.record("env").value == f"TOKEN={OLD}\nPASSWORD={OLD}".encode()


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_question_about_broken_json_quotes_no_secret(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("db", f'{{"password": "{OLD}"}}'.encode())
    keys = await KeysPage.open_key(browser, nodes, "db")
    assert await keys.value() == f'{{\n  "password": "{MASK}"\n}}'
    await keys.begin_edit(f'{{"password": {NEW}}}')
    await keys.page.click("save")
    await keys.page.until_text("question", "Save broken JSON?")
    assert NEW not in await keys.page.text("question")
