"""The keyboard in the tree: typing the beginning of a name, and End before all pages are loaded."""

import pytest
import pytest_twisted

from tests.dashboard.support.browser import CTRL, SHIFT, Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import LISTING, Requests
from tests.dashboard.support.keys_page import FOCUSED_ROW, ROWS, KeysPage

pytestmark = pytest.mark.takes_turns

HOLD_TYPING_TIMER = """import('/static/keys/tree-keyboard.js').then(({TYPED_TOGETHER_MS}) => {
    const [set, clear] = [setTimeout, clearTimeout];
    window.timers = new Map();
    window.setTimeout = (act, ms) => {
        if (ms !== TYPED_TOGETHER_MS) return set(act, ms);
        const timer = set(() => {});
        timers.set(timer, act);
        return timer;
    };
    window.clearTimeout = (timer) => { timers.delete(timer); clear(timer); };
    window.endName = () => { for (const [timer, act] of timers) { timers.delete(timer); act(); } };
})"""
"""Holds the timer that ends a typed name. The test fires it with ``endName()``."""
PAGES_BY_END = 10
"""End loads at most this many pages, as in tree.js."""
PAGE_ROWS = 200
"""Keys per page, as in pages.js."""
MAX_ROWS = 150
"""A screen of rows, and a margin."""


async def open_tree(browser: Browser, nodes: FakeNodes, *names: str) -> KeysPage:
    """Open a tree of these keys, with the focus on its first row."""
    nodes.put_all(*names)
    keys = await KeysPage.open(browser, nodes)
    await keys.page.evaluate(HOLD_TYPING_TIMER)
    await keys.page.evaluate("document.querySelector('#tree [tabindex=\"0\"]').focus()")
    return keys


async def press(keys: KeysPage, *pressed: str, modifiers: int = 0) -> str:
    """Press keys one after the other, and return the name of the focused row."""
    for key in pressed:
        await keys.page.press(key, modifiers)
    return await keys.page.evaluate(FOCUSED_ROW)


async def type_after_pause(keys: KeysPage, *pressed: str) -> str:
    """Press keys after a pause."""
    await keys.page.evaluate("endName()")
    return await press(keys, *pressed)


@pytest_twisted.ensureDeferred
async def test_a_letter_leads_to_the_next_name_that_begins_with_it(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, "alpha", "beta/ann", "beta/bob", "Bravo", "charlie", "zulu")
    assert await keys.names() == ["Bravo", "alpha", "beta/", "charlie", "zulu"]
    assert await press(keys, "c") == "charlie"
    assert await type_after_pause(keys, "b") == "Bravo", "the search wraps around, and ignores case"
    assert await type_after_pause(keys, "b") == "beta/"
    assert await type_after_pause(keys, "a") == "alpha", "keys in closed folders are skipped"
    await type_after_pause(keys, "b", "ArrowRight")
    await keys.tree_loaded()
    assert await type_after_pause(keys, "a") == "ann", "keys in open folders are found by the name in their row"
    assert await type_after_pause(keys, "x") == "ann", "no name begins with it"
    assert await keys.page.evaluate(f"{ROWS}.filter((row) => row.tabIndex === 0).length") == 1


@pytest_twisted.ensureDeferred
async def test_letters_typed_quickly_form_one_name(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, "node1", "node10", "node2", "nothing", "other")
    assert await press(keys, "n", "o", "t") == "nothing"
    assert await type_after_pause(keys, "n", "o", "d", "e") == "node1"
    assert await press(keys, "2") == "node2"
    assert await press(keys, "o") == "node2", "nothing begins with node2o"
    assert await type_after_pause(keys, "o") == "other", "after a pause, it is the first letter of a name"
    assert await type_after_pause(keys, "N", "O") == "node1"
    assert await press(keys, "ArrowDown", "o") == "other", "any other key ends the name, too"


@pytest_twisted.ensureDeferred
async def test_each_letter_restarts_the_timer(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, "ab", "abc", "b", "c")
    await press(keys, "a", "b")
    assert await keys.page.evaluate("timers.size") == 1
    assert await press(keys, "c") == "abc"
    await keys.page.evaluate("endName()")
    assert await keys.page.evaluate("timers.size") == 0
    assert await press(keys, "c") == "c"


@pytest_twisted.ensureDeferred
async def test_repeating_a_letter_cycles_through_its_names(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, "aa", "ab", "ac", "b")
    assert [await press(keys, "a") for _ in range(5)] == ["ab", "aa", "ab", "ac", "aa"], (
        "a name begins with aa, but none with aaa"
    )


@pytest_twisted.ensureDeferred
async def test_other_keys_keep_their_function(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, "a", "b b", "shift")
    assert await press(keys, "b", modifiers=CTRL) == "a"
    assert await press(keys, "Shift", "F2", "Dead", "Process") == "a"
    assert await press(keys, "B", modifiers=SHIFT) == "b b"
    await press(keys, " ")
    await keys.page.until("document.getElementById('value-title').textContent === 'b b'")


@pytest_twisted.ensureDeferred
async def test_matches_of_a_search_are_found_by_their_full_key(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, "a/1", "a/2", "b")
    await keys.search("a/")
    await keys.page.press("ArrowDown")
    assert await keys.page.evaluate(FOCUSED_ROW) == "a/1"
    assert await type_after_pause(keys, "a", "/", "2") == "a/2"


@pytest_twisted.ensureDeferred
async def test_typing_finds_loaded_rows_without_a_request(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, *[f"a{number:03}" for number in range(300)], "z")
    before = len(keys.requests())
    assert await press(keys, "z") == "a000", "that row is not loaded yet"
    assert await type_after_pause(keys, "a", "1", "5", "0") == "a150"
    assert len([url for url in keys.requests()[before:] if "/kv?" in url]) == 0


@pytest_twisted.ensureDeferred
async def test_end_loads_and_focuses_the_last_row(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, *[f"n{number:04}" for number in range(5 * PAGE_ROWS + 1)], "z/a", "z/b")
    await keys.page.press("End")
    await keys.page.until(f"{FOCUSED_ROW} === 'z/'")
    await keys.page.press("ArrowRight")
    await keys.tree_loaded()
    assert await press(keys, "End") == "b", "in a folder that is open, too"
    assert await press(keys, "Home") == "n0000"
    await keys.tree_loaded()
    assert await press(keys, "End") == "b"


@pytest_twisted.ensureDeferred
async def test_end_loads_a_limited_number_of_pages_each_time(browser: Browser, nodes: FakeNodes) -> None:
    number = 2 * PAGES_BY_END * PAGE_ROWS + 5 * PAGE_ROWS
    keys = await open_tree(browser, nodes, *[f"n{number:05}" for number in range(number)])
    requests = await Requests.intercept(keys)
    ends = []
    for time in range(1, 4):
        await keys.page.press("End")
        await keys.page.until(f"{FOCUSED_ROW} >= 'n{min(number, time * PAGES_BY_END * PAGE_ROWS) - 1:05}'")
        await keys.tree_loaded()
        await requests.until_finished()
        ends.append(int((await keys.page.evaluate(FOCUSED_ROW)).removeprefix("n")) + 1)
        assert len(await requests.sent("values_up_to")) <= time * (PAGES_BY_END + 2)
        assert await keys.page.evaluate("document.querySelectorAll('#tree [role=treeitem]').length") < MAX_ROWS
    assert ends[-1] == number
    assert ends[0] < ends[1] < ends[2]


@pytest_twisted.ensureDeferred
async def test_any_other_key_cancels_end(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, *[f"n{number:04}" for number in range(5 * PAGE_ROWS)])
    requests = await Requests.intercept(keys)
    for elsewhere, row in {"ArrowDown": "n0001", "Enter": "n0001", "n": "n0002"}.items():
        await requests.hold(LISTING)
        await keys.page.press("End")
        await requests.until_held()
        await keys.page.press(elsewhere)
        await requests.release()
        assert await keys.page.evaluate(FOCUSED_ROW) == row, elsewhere


@pytest_twisted.ensureDeferred
async def test_the_mouse_wheel_cancels_end(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, *[f"n{number:04}" for number in range(5 * PAGE_ROWS)])
    requests = await Requests.intercept(keys)
    await requests.hold(LISTING)
    await keys.page.press("End")
    await requests.until_held()
    await keys.page.evaluate("document.getElementById('tree').dispatchEvent(new WheelEvent('wheel'))")
    await requests.release()
    assert await keys.page.evaluate(FOCUSED_ROW) == "n0000"


@pytest_twisted.ensureDeferred
async def test_scrolling_does_not_move_the_focus(browser: Browser, nodes: FakeNodes) -> None:
    keys = await open_tree(browser, nodes, *[f"n{number:04}" for number in range(PAGE_ROWS)])
    await keys.page.evaluate("document.getElementById('tree').scrollTop = 3000")
    await keys.tree_loaded()
    assert await keys.page.evaluate("document.activeElement.querySelector('.tree-name').textContent") == "n0000"
    assert await press(keys, "ArrowDown") == "n0001"
