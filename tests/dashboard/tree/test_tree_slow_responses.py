"""The tree with slow or missing responses: own writes stay visible, and the focus does not move."""

import pytest
import pytest_twisted
from attrs import field, frozen

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import LISTING, Requests
from tests.dashboard.support.keys_page import ROWS, KeysPage

pytestmark = pytest.mark.takes_turns

COUNT = "document.getElementById('tree-count').textContent"
COUNTING = "path.includes('count=true')"
CONFLICT = "status of 412"
MISSING = "status of 404"
TAB_STOPS = f"{ROWS}.filter((row) => row.tabIndex === 0).map((row) => row.children[1].textContent)"


async def open_tree(browser: Browser, nodes: FakeNodes, key: str | None = None) -> tuple[KeysPage, Requests]:
    keys = await KeysPage.open(browser, nodes, key=key)
    return keys, await Requests.intercept(keys)


@pytest_twisted.ensureDeferred
async def test_a_listing_from_before_own_writes_is_requested_again(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("a", "b", "f/1")
    keys, requests = await open_tree(browser, nodes, key="b")
    await keys.wait_for("value-view")
    await requests.hold(f"{LISTING} || {COUNTING}")
    await keys.page.click("refresh")
    await requests.until_held(2)
    await keys.create("c", "C")
    await keys.create("f/2", "C")
    await keys.page.evaluate("location.hash = '#keys/b'")
    await keys.page.until("document.getElementById('value-title').textContent === 'b'")
    await keys.wait_for("value-view")
    await keys.delete()
    await requests.release()
    assert await keys.rows() == [["1", "a", "1 B"], ["1", "c", "1 B"], ["1", "f/", "2 keys"]]
    assert await keys.page.evaluate(COUNT) == "4 keys"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_write_that_a_listing_already_includes_is_not_counted_twice(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("f/1")
    keys, requests = await open_tree(browser, nodes)
    await requests.hold("method === 'PUT'")
    await keys.begin_new("f/2", "v")
    await keys.page.click("save")
    await requests.until_held()
    await keys.page.click("refresh")
    await keys.page.until("requests.sent.length - requests.finished === 1")
    assert await keys.page.evaluate(COUNT) == "2 keys"
    await requests.release()
    assert await keys.rows() == [["1", "f/", "2 keys"]]
    assert await keys.page.evaluate(COUNT) == "2 keys"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_second_refresh_shows_keys_that_the_first_one_missed(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys, requests = await open_tree(browser, nodes)
    await requests.hold(LISTING)
    await keys.page.click("refresh")
    await requests.until_held()
    nodes.put("b")
    await keys.page.click("refresh")
    await requests.release()
    assert await keys.names() == ["a", "b"]


@pytest_twisted.ensureDeferred
async def test_resolving_a_conflict_does_not_change_the_number_of_keys(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("f/theirs")
    keys, requests = await open_tree(browser, nodes)
    keys.page.expect_errors(CONFLICT, MISSING)
    await keys.create("f/theirs", "mine", "Not saved")
    await keys.use_theirs()
    await requests.until_finished()
    assert await keys.page.evaluate(COUNT) == "1 key"
    assert await keys.rows() == [["1", "f/", "1 key"]]
    await keys.begin_new("f/gone", "mine")
    nodes.put("f/gone")
    await keys.click("save", "Not saved")
    nodes.delete("f/gone")
    await keys.click("overwrite", "Not saved")
    await keys.use_theirs()
    await requests.until_finished()
    assert await keys.page.evaluate(COUNT) == "1 key"
    assert await keys.rows() == [["1", "f/", "1 key"]]


@frozen
class GrownFolder:
    """A folder that has one key when it is counted. Another client adds a key before the folder is opened."""

    counted: str
    """The first key, which the test deletes in the end."""
    added: str
    """The key of the other client."""
    opened: list[str]
    """Folders to open before the key is added."""
    opened_later: list[str]
    """Folders to open after that."""
    left: list[str]
    """The rows in the end. They include other new keys, because the page loads everything again."""
    closed: list[str] = field(factory=list)
    """Folders to close before the key is deleted, because the link to the key opened them."""


GROWN_FOLDERS = {
    "both keys in it": GrownFolder("users/ann", "users/bob", [], ["users/"], ["users/", "bob", "yak", "zoo"]),
    "both in a folder in it": GrownFolder("a/b/c", "a/b/d", ["a/"], ["b/"], ["a/", "b/", "d", "yak", "zoo"]),
    "both in a closed one": GrownFolder("a/b/c", "a/b/d", [], ["a/"], ["a/", "b/", "yak", "zoo"], closed=["b/"]),
    "a folder beside the key": GrownFolder("a/b", "a/c/d", [], ["a/"], ["a/", "c/", "yak", "zoo"]),
}


@pytest.mark.always
@pytest.mark.parametrize("grown", GROWN_FOLDERS.values(), ids=GROWN_FOLDERS)
@pytest_twisted.ensureDeferred
async def test_a_folder_stays_if_other_clients_added_keys_to_it(
    browser: Browser, nodes: FakeNodes, grown: GrownFolder
) -> None:
    nodes.put_all(grown.counted, "zoo")
    keys, requests = await open_tree(browser, nodes)
    for folder in grown.opened:
        await keys.open_folder(folder)
    nodes.put_all(grown.added, "yak")
    for folder in grown.opened_later:
        await keys.open_folder(folder)
    await keys.select(grown.counted)
    await keys.tree_loaded()
    for folder in grown.closed:
        await keys.press_on_row(folder, "ArrowLeft")
    assert (await keys.rows())[0][2] == "1 key", "the number from before the key was added"
    await keys.delete()
    await requests.until_finished()
    assert await keys.names() == grown.left
    assert await keys.page.evaluate(COUNT) == "3 keys"


@pytest_twisted.ensureDeferred
async def test_a_folder_disappears_with_its_last_key(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys, _requests = await open_tree(browser, nodes)
    await keys.create("f/g/1", "v")
    assert await keys.names() == ["a", "f/"]
    await keys.delete()
    assert await keys.names() == ["a"]


@pytest_twisted.ensureDeferred
async def test_a_folder_stays_until_its_keys_are_loaded(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("users/ann", "zoo")
    keys, requests = await open_tree(browser, nodes, key="users/ann")
    await keys.tree_loaded()
    await keys.press_on_row("users/", "ArrowLeft")
    nodes.put("users/bob")
    await requests.hold(LISTING)
    await keys.press_on_row("users/", "ArrowRight")
    await requests.until_held()
    await keys.delete()
    await requests.release()
    assert await keys.names() == ["users/", "bob", "zoo"]
    assert await keys.page.evaluate(COUNT) == "2 keys"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_folder_that_is_opened_during_a_delete_keeps_its_other_keys(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("users/ann", "zoo")
    keys, requests = await open_tree(browser, nodes, key="users/ann")
    await keys.tree_loaded()
    await keys.press_on_row("users/", "ArrowLeft")
    nodes.put("users/bob")
    await requests.hold("method === 'DELETE'")
    await keys.page.click("delete")
    await keys.answer("yes")
    await requests.until_held()
    await keys.open_folder("users/")
    assert await keys.names() == ["users/", "bob", "zoo"]
    await requests.release()
    assert await keys.names() == ["users/", "bob", "zoo"]
    assert await keys.page.evaluate(COUNT) == "2 keys"


@pytest_twisted.ensureDeferred
async def test_tab_reaches_the_tree_after_its_current_key_was_deleted(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("a", "b", "c")
    keys, _requests = await open_tree(browser, nodes)
    await keys.click_row("b")
    await keys.wait_for("value-view")
    await keys.delete()
    assert await keys.names() == ["a", "c"]
    assert await keys.page.evaluate(TAB_STOPS) == ["a"]


async def press_end(keys: KeysPage, requests: Requests) -> None:
    """Press End in the tree, and hold back its last page."""
    await requests.hold(LISTING)
    await keys.page.evaluate("document.querySelector('#tree [tabindex=\"0\"]').focus()")
    await keys.page.press("End")
    await requests.until_held()


@pytest_twisted.ensureDeferred
async def test_a_late_row_does_not_take_the_focus(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all(*[f"k{number:03}" for number in range(450)])
    keys, requests = await open_tree(browser, nodes)
    await press_end(keys, requests)
    await keys.page.click("new-key")
    await keys.page.type("ab")
    await requests.release()
    assert await keys.page.focused() == "key"
    assert await keys.page.evaluate("document.getElementById('key').value") == "ab"


@pytest_twisted.ensureDeferred
async def test_rows_may_arrive_while_another_view_is_shown(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all(*[f"k{number:03}" for number in range(450)])
    keys, requests = await open_tree(browser, nodes)
    await press_end(keys, requests)
    await keys.page.evaluate("location.hash = '#cluster'")
    await keys.page.until("document.getElementById('keys').hidden")
    await requests.release()
    await keys.page.evaluate("location.hash = '#keys'")
    await keys.page.until("!document.getElementById('keys').hidden")
    assert len(await keys.names()) > 10


@pytest_twisted.ensureDeferred
async def test_the_tree_scrolls_even_if_a_linked_folder_does_not_load(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("b/c", *[f"k{number:03}" for number in range(450)])
    keys, requests = await open_tree(browser, nodes)
    await requests.replace(f"{LISTING} && path.includes('prefix=b') ? Response.error() : null")
    await keys.page.evaluate("location.hash = '#keys/b%2Fc'")
    await keys.page.until("document.querySelector('#tree .waiting')?.textContent === 'Not loaded'")
    await requests.until_finished()
    await keys.page.evaluate(
        "(() => { const tree = document.getElementById('tree'); tree.scrollTop = tree.scrollHeight; })()"
    )
    await keys.page.evaluate("new Promise(requestAnimationFrame)")
    await keys.page.until("requests.sent.filter((one) => one.includes('cursor')).length === 1")
    await requests.until_finished()
    assert await keys.page.evaluate("document.getElementById('tree').scrollTop") > 3000
