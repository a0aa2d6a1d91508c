"""Responses that arrive after the user has moved on: they change nothing, and do not move the focus."""

from collections.abc import Awaitable, Callable

import pytest
import pytest_twisted

from tests.dashboard.support.browser import CTRL, Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import HeldCall, Requests
from tests.dashboard.support.keys_page import KeysPage

pytestmark = pytest.mark.takes_turns

CONFLICT = "status of 412"
SELECTED = "document.querySelector('#tree [aria-selected=true] .tree-name').textContent"
KEY_READ = "method === 'GET' && path.startsWith('/kv/')"
NEXT_TURN = "await new Promise((resolve) => setTimeout(resolve))"
LOADING_AFTER_MS = 200
"""As in reading.js."""
HOLD_LOADING_TIMER = f"""(() => {{
    const real = window.setTimeout;
    window.waits = [];
    window.setTimeout = (act, ms) => (ms === {LOADING_AFTER_MS} ? void waits.push(act) : real(act, ms));
}})()"""
"""Holds the timer after which the page shows "Loading…". The test fires it with ``waits.at(-1)()``."""


@pytest.fixture
def nodes(nodes: FakeNodes) -> FakeNodes:
    nodes.put("a", b"A", 10)
    nodes.put("b", b"B", 11)
    return nodes


async def open_a(browser: Browser, nodes: FakeNodes) -> tuple[KeysPage, Requests]:
    """Open the key a."""
    keys = await KeysPage.open_key(browser, nodes, "a")
    await keys.page.evaluate(HOLD_LOADING_TIMER)
    return keys, await Requests.intercept(keys)


async def click_and_edit(keys: KeysPage, button: str) -> None:
    """Click a button that reads a key, and Edit before the response."""
    await keys.page.evaluate(
        f"(async () => {{ {button}.click(); {NEXT_TURN}; document.getElementById('edit').click(); }})()"
    )


ROW = "[...document.querySelectorAll('#tree .tree-row')].find((row) => row.textContent.startsWith('{}'))"


@pytest.mark.always
@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("button", [ROW.format("b"), ROW.format("a")], ids=["another key", "the same key"])
@pytest_twisted.ensureDeferred
async def test_a_late_response_does_not_replace_the_editor(
    browser: Browser, nodes: FakeNodes, button: str, fails: bool
) -> None:
    keys, requests = await open_a(browser, nodes)
    await requests.hold(KEY_READ)
    await click_and_edit(keys, button)
    await keys.page.fill("value", "half a thought")
    await requests.until_held()
    if fails:
        timeout = "Response.json({code: 'read_timeout', detail: 'too slow'}, {status: 504})"
        await requests.replace(f"{KEY_READ} ? {timeout} : null")
    await requests.release()
    await requests.replace("null")
    assert await keys.is_visible("editor")
    assert await keys.editor_text() == "half a thought"
    assert await keys.page.text("value-message") == ""
    assert await keys.page.evaluate("location.hash") == "#keys/a", "the key in the editor"
    assert await keys.page.evaluate(SELECTED) == "a"
    await keys.click_row("b")
    await keys.answer("no")
    await keys.page.until("document.activeElement.id === 'value'")
    await keys.click("save", "Saved")
    assert nodes.record("a").value == b"half a thought"
    assert nodes.record("b").value == b"B"


@pytest_twisted.ensureDeferred
async def test_only_a_slow_response_hides_the_previous_key(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    await requests.hold(KEY_READ)
    await keys.click_row("b")
    await requests.until_held()
    assert await keys.is_visible("value-view"), "the response may still be quick"
    await keys.page.evaluate("waits.at(-1)()")
    assert not await keys.is_visible("value-view")
    assert await keys.is_visible("loading")
    assert (await keys.page.text("loading-title"), await keys.page.text("value-message")) == ("b", "Loading…")
    await requests.release()
    await keys.wait_for("value-view")
    assert await keys.value() == "B"
    await keys.page.evaluate("waits.at(-1)()")
    assert await keys.is_visible("value-view")


@pytest_twisted.ensureDeferred
async def test_a_new_key_can_be_cancelled_while_the_first_key_loads(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    requests = await Requests.intercept(keys)
    await requests.hold(KEY_READ)
    await keys.click_row("b")
    await requests.until_held()
    await keys.page.click("new-key")
    await requests.release()
    await keys.page.click("cancel")
    await keys.wait_for("no-key")
    assert await keys.page.evaluate("location.hash") == "#keys"
    assert await keys.page.evaluate("document.querySelector('#tree [aria-selected=true]')") is None


@pytest_twisted.ensureDeferred
async def test_a_new_key_can_be_cancelled_while_another_key_loads(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    await requests.hold(KEY_READ)
    await keys.click_row("b")
    await requests.until_held()
    await keys.page.evaluate("waits.at(-1)()")
    await keys.page.click("new-key")
    await requests.release()
    assert await keys.is_visible("editor")
    await keys.page.click("cancel")
    await keys.wait_for("value-view")
    assert await keys.value() == "A"
    assert await keys.page.evaluate("location.hash") == "#keys/a"
    assert await keys.page.evaluate(SELECTED) == "a"


@pytest_twisted.ensureDeferred
async def test_a_discarded_editor_is_hidden_while_the_next_key_loads(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    await keys.begin_edit("half a thought")
    await requests.hold("path.startsWith('/kv/b')")
    await keys.click_row("b")
    await keys.answer("yes")
    await requests.until_held()
    assert await keys.is_visible("loading")
    assert not await keys.is_visible("editor")
    await requests.release()
    await keys.wait_for("value-view")
    assert await keys.value() == "B"


@pytest_twisted.ensureDeferred
async def test_a_link_back_to_the_current_key_cancels_a_slow_read(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    await requests.hold("path.startsWith('/kv/b')")
    await keys.click_row("b")
    await requests.until_held()
    await keys.page.evaluate("location.hash = '#keys/a'")
    await keys.page.until("requests.sent.filter((one) => one.includes('/kv/a')).length === 1")
    await requests.release()
    assert (await keys.page.text("value-title"), await keys.value()) == ("a", "A")
    assert await keys.page.evaluate("location.hash") == "#keys/a"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_editor_is_locked_while_it_saves(browser: Browser, nodes: FakeNodes) -> None:
    keys, _requests = await open_a(browser, nodes)
    await keys.begin_edit("one")
    await keys.page.evaluate("document.getElementById('value').setSelectionRange(3, 3)")
    held = HeldCall(nodes)
    await keys.page.press("s", modifiers=CTRL)
    await held.called
    assert await keys.page.focused() == "value", "the focus stays"
    await keys.page.type(" and two")
    assert await keys.editor_text() == "one"
    for button in ("save", "cancel"):
        assert await keys.page.evaluate(f"document.getElementById('{button}').ariaDisabled") == "true"
        await keys.page.click(button)
    assert await keys.is_visible("editor")
    held.finish_write()
    await keys.message("Saved")
    assert (nodes.record("a").value, await keys.value()) == (b"one", "one")
    await keys.edit("one and two")
    assert nodes.record("a").value == b"one and two"


@pytest_twisted.ensureDeferred
async def test_a_conflict_is_locked_while_their_value_is_overwritten(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    keys.page.expect_errors(CONFLICT)
    nodes.put("a", b"theirs", 20)
    await keys.edit("mine", "Not saved")
    await requests.until_finished()
    held = HeldCall(nodes)
    await keys.page.click("overwrite")
    await held.called
    for button in ("keep-editing", "use-theirs", "overwrite"):
        await keys.page.click(button)
    assert await keys.is_visible("conflict")
    held.finish_write()
    await keys.message("Saved")
    assert nodes.record("a").value == b"mine"


@pytest.mark.always
@pytest.mark.parametrize("write", ["save", "delete"])
@pytest_twisted.ensureDeferred
async def test_a_read_from_before_a_write_does_not_restore_the_old_value(
    browser: Browser, nodes: FakeNodes, write: str
) -> None:
    keys, requests = await open_a(browser, nodes)
    await requests.hold("method === 'GET' && path.startsWith('/kv/a')")
    await keys.page.click("refresh")
    await requests.until_held()
    await (keys.edit("new") if write == "save" else keys.delete())
    await requests.release()
    if write == "save":
        assert (await keys.value(), await keys.page.text("meta-revision")) == ("new", "12")
    else:
        assert await keys.is_visible("no-value")
        assert await keys.names() == ["b"]


@pytest_twisted.ensureDeferred
async def test_a_key_is_locked_while_it_is_deleted(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    held = HeldCall(nodes)
    await keys.page.click("delete")
    await keys.answer("yes")
    await held.called
    for button in ("edit", "delete"):
        await keys.page.click(button)
    assert await keys.is_visible("value-view")
    assert not await keys.page.evaluate("document.getElementById('question').open")
    assert len(await requests.sent("/kv/a")) == 1
    held.finish_write()
    await keys.message("Deleted")


async def _save(keys: KeysPage) -> None:
    await keys.begin_edit("mine")
    await keys.page.click("save")


async def _delete(keys: KeysPage) -> None:
    await keys.page.click("delete")
    await keys.answer("yes")


@pytest.mark.parametrize(
    ("act", "stored", "message", "focused"),
    [
        (_save, b"A", "Saved", "value-text"),
        (_save, b"theirs", "Not saved", "keep-editing"),
        (_delete, b"A", "Deleted", "no-value-action"),
    ],
)
@pytest.mark.parametrize("elsewhere", [True, False])
@pytest_twisted.ensureDeferred
async def test_the_outcome_of_a_write_moves_the_focus_only_within_its_panel(
    browser: Browser,
    nodes: FakeNodes,
    act: Callable[[KeysPage], Awaitable[None]],
    stored: bytes,
    message: str,
    focused: str,
    elsewhere: bool,
) -> None:
    keys, _requests = await open_a(browser, nodes)
    if stored != b"A":
        keys.page.expect_errors(CONFLICT)
        nodes.put("a", stored, 20)
    held = HeldCall(nodes)
    await act(keys)
    await held.called
    if elsewhere:
        await keys.page.evaluate("document.getElementById('search').focus()")
    held.finish_write()
    await keys.message(message)
    assert await keys.page.focused() == ("search" if elsewhere else focused)


@pytest_twisted.ensureDeferred
async def test_values_can_be_saved_through_a_proxy_that_weakens_etags(browser: Browser, nodes: FakeNodes) -> None:
    keys, requests = await open_a(browser, nodes)
    weak = """new Response(body, {status: response.status, headers: {...Object.fromEntries(response.headers),
        ...(response.headers.has("ETag") ? {ETag: `W/${response.headers.get("ETag")}`} : {})}})"""
    await requests.replace(weak)
    await keys.page.click("refresh")
    await requests.until_finished()
    await keys.edit("new")
    assert nodes.record("a").value == b"new"
