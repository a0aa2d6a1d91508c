"""Hostile keys and values: the page shows them as text, and runs none of their code."""

from urllib.parse import urlsplit

import pytest
import pytest_twisted

from minicloud.common.keys import key_problem
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.injections import MARKER, TEXTS, VALUES
from tests.dashboard.support.keys_page import KeysPage

ELEMENTS = "[...new Set([...document.querySelectorAll('*')].map((one) => one.localName))].sort()"
HANDLERS = """[...document.querySelectorAll("*")].flatMap((one) => [...one.attributes])
    .filter((one) => one.name.startsWith("on") || /javascript:/i.test(one.value) && !/^(title|aria-label)$/.test(one.name))
    .map((one) => one.name)"""
ADDED_ELEMENTS = ["bdi", "span", "td"]
"""Elements of rows, of invisible characters and of comparisons."""


def test_the_hostile_keys_are_valid_and_unique() -> None:
    assert [text for text in TEXTS if key_problem(text.encode()) is not None] == []
    assert len(set(VALUES)) == len(VALUES)


async def assert_harmless(keys: KeysPage, elements: list[str]) -> None:
    page = keys.page
    assert await page.evaluate(f"window.{MARKER} === undefined && Object.prototype.{MARKER} === undefined")
    assert set(await page.evaluate(ELEMENTS)) <= {*elements, *ADDED_ELEMENTS}
    assert await page.evaluate(HANDLERS) == []
    assert await page.evaluate("document.title") == "node1 · minicloud"


def assert_only_the_node_got_requests(keys: KeysPage, nodes: FakeNodes) -> None:
    assert {urlsplit(url).netloc for url in keys.page.requests.values()} == {nodes.address("node1")}


@pytest.mark.takes_turns
@pytest_twisted.ensureDeferred
async def test_hostile_keys_are_created_browsed_searched_edited_and_deleted(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    elements = await keys.page.evaluate(ELEMENTS)
    for text in TEXTS:
        await keys.create(text, text)
        assert nodes.record(text).value == text.encode()
        assert await keys.exact_text("value-title") == text
    await assert_harmless(keys, elements)
    assert sorted(await keys.all_keys()) == sorted(TEXTS)
    await assert_harmless(keys, elements)
    for text in TEXTS[::4]:
        await keys.search(text)
        assert sorted(await keys.all_keys()) == sorted(key for key in TEXTS if key.startswith(text))
        await keys.select(text)
        await keys.begin_edit(f"{text}{text}")
        await keys.page.click("save")
        if text.startswith('{"__proto__"'):  # Twice, it is no longer JSON.
            await keys.answer("yes")
        await keys.message("Saved at revision")
        assert nodes.record(text).value == (text + text).encode()
        await keys.page.click("delete")
        assert await keys.exact_text("question-key") == text
        await keys.answer("yes")
        await keys.message("Deleted")
        assert await keys.exact_text("no-value-title") == text
    await assert_harmless(keys, elements)
    assert_only_the_node_got_requests(keys, nodes)


@pytest.mark.takes_turns
@pytest_twisted.ensureDeferred
async def test_hostile_values_are_shown_in_every_format_and_compared(browser: Browser, nodes: FakeNodes) -> None:
    for number, value in enumerate(VALUES):
        nodes.put(f"{number:03}", value.encode())
    keys = await KeysPage.open(browser, nodes)
    elements = await keys.page.evaluate(ELEMENTS)
    await keys.page.click("show-secrets")  # One value has a token.
    for number, value in enumerate(VALUES):
        await keys.select(f"{number:03}")
        for form in ("as-json", "as-text", "as-hex"):
            if await keys.page.evaluate(f"document.getElementById('{form}').labels[0].checkVisibility()"):
                await keys.page.click(form)
            if form == "as-text" and len(value) <= 1024:
                assert (await keys.exact_text("value-text")).replace("\r", "") == value.replace("\r", "")
        await keys.page.click("edit")
        await keys.page.click("cancel")
        await assert_harmless(keys, elements)
    await keys.select("000")
    nodes.put("000", "\n".join(VALUES[:-3]).encode(), 900)
    keys.page.expect_errors("status of 412")
    await keys.edit("\n".join(reversed(TEXTS)), "Not saved")
    await assert_harmless(keys, elements)
    assert_only_the_node_got_requests(keys, nodes)


@pytest_twisted.ensureDeferred
async def test_invisible_characters_are_shown_by_their_code_points(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("pay\u200bpal\u202e", b"v", 4)
    keys = await KeysPage.open(browser, nodes)
    assert await keys.names() == ["payU+200BpalU+202E"]
    marks = "[...document.querySelectorAll('#tree .code-point')].map((mark) => mark.textContent)"
    assert await keys.page.evaluate(marks) == ["U+200B", "U+202E"]
    await keys.select("pay\u200bpal\u202e")
    assert await keys.page.text("value-title") == "payU+200BpalU+202E"


@pytest_twisted.ensureDeferred
async def test_the_content_security_policy_stops_injected_code(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    keys.page.expect_errors("Content Security Policy", "ERR_INVALID_URL data:x")
    await keys.page.evaluate(
        """(() => {
            const script = document.createElement("script");
            script.textContent = "window.pwned = 1";
            document.body.append(script);
            document.body.insertAdjacentHTML("beforeend", "<img src=data:x onerror='window.pwned=1'>");
        })()"""
    )
    assert await keys.page.evaluate("fetch('http://127.0.0.1:1/').then(() => 'sent', () => 'stopped')") == "stopped"
    assert await keys.page.evaluate("window.pwned === undefined")
