"""The Keys view follows changes by itself, and never loses what the user has typed."""

from collections.abc import Callable

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.task import deferLater

from minicloud.common.durations import MAX_TTL_S
from tests.dashboard.support.browser import GONE, Browser
from tests.dashboard.support.cluster_page import LIVE, hide
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.services_page import skip_time

pytestmark = pytest.mark.takes_turns

CLOSED_PORT = 1
COUNT = "document.getElementById('tree-count').textContent"
HOLD_FIRST_COUNT = """{
    const real = window.fetch;
    window.fetch = async (address, options) => {
        if (String(address).includes("count=true") && !window.sendCount) {
            await new Promise((resolve) => { window.sendCount = resolve; });
        }
        return real(address, options);
    };
}"""
"""Holds the request itself, so the node counts the keys only after ``sendCount()``."""


async def open_following(browser: Browser, nodes: FakeNodes, key: str) -> KeysPage:
    """Open a key, and wait until the page follows changes."""
    keys = await KeysPage.open_key(browser, nodes, key)
    await keys.page.until(FOLLOWING)
    return keys


def change(nodes: FakeNodes, key: str, value: bytes) -> None:
    """Store a value, like another client, and tell the pages."""
    nodes.put(key, value)
    nodes.announce(key)


async def until_nobody_watches(nodes: FakeNodes) -> None:
    """A closed connection looks like a half-closed one, until the node has written to it."""
    for _ in range(200):
        if not len(nodes.cluster.watches):
            return
        await deferLater(reactor, 0.05)
    raise AssertionError("the page still watches")


@pytest_twisted.ensureDeferred
async def test_changes_of_others_appear_by_themselves(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put_all("a", "f/1")
    keys = await open_following(browser, nodes, "a")
    change(nodes, "f/2", b"v")
    await keys.page.until(f"{COUNT} === '3 keys'")
    assert await keys.rows() == [["1", "a", "1 B"], ["1", "f/", "2 keys"]]
    change(nodes, "a", b"new")
    await keys.message("This key has changed. This is its new value.")
    assert await keys.value() == "new"
    nodes.delete("a")
    nodes.announce("a", "expire")
    await keys.message("This key has expired.")
    await keys.wait_for("no-value")
    await keys.page.until(f"{COUNT} === '2 keys'")
    assert await keys.names() == ["f/"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_no_change_is_missed_while_the_page_loads(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = KeysPage(await browser.open("about:blank"))
    await keys.page.command("Page.addScriptToEvaluateOnNewDocument", source=HOLD_FIRST_COUNT)
    await keys.page.command("Page.navigate", url=f"{nodes.url()}#keys")
    await keys.page.until("window.sendCount !== undefined")
    await keys.page.until(LIVE)
    change(nodes, "b", b"v")
    await keys.page.evaluate("sendCount()")
    await keys.page.until(f"{COUNT} === '2 keys'")
    assert await keys.names() == ["a", "b"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_change_during_an_edit_keeps_the_text_and_can_be_compared(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("note", b"one", 10)
    keys = await open_following(browser, nodes, "note")
    await keys.begin_edit("mine")
    change(nodes, "note", b"theirs")
    await keys.message("This key has changed. Your text is still here.")
    assert await keys.editor_text() == "mine"
    await keys.page.click("compare")
    await keys.wait_for("conflict")
    assert await keys.page.text("theirs-head") == "Theirs, revision 11"
    await keys.page.click("keep-editing")
    assert await keys.editor_text() == "mine"
    await keys.page.click("cancel")
    await keys.answer("yes")
    await keys.page.until("document.getElementById('value-text').textContent === 'theirs'")


@pytest.mark.always
@pytest.mark.parametrize("button", ["edit", "delete"])
@pytest_twisted.ensureDeferred
async def test_a_change_is_shown_even_if_the_user_clicks_and_cancels_while_it_is_read(
    browser: Browser, nodes: FakeNodes, button: str
) -> None:
    nodes.put("a")
    keys = await open_following(browser, nodes, "a")
    requests = await Requests.intercept(keys)
    await requests.hold("path.startsWith('/kv/a')")
    change(nodes, "a", b"new")
    await requests.until_held()
    await keys.page.click(button)
    await requests.release()
    await keys.page.click({"edit": "cancel", "delete": "answer-no"}[button])
    await keys.page.until("document.getElementById('value-text').textContent === 'new'")


@pytest_twisted.ensureDeferred
async def test_a_hidden_tab_does_not_watch_and_continues_where_it_stopped(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = await open_following(browser, nodes, "a")
    change(nodes, "b", b"v")
    await keys.page.until(f"{COUNT} === '2 keys'")
    await hide(keys.page, True)
    await until_nobody_watches(nodes)
    change(nodes, "c", b"v")
    await hide(keys.page, False)
    await keys.page.until(f"{COUNT} === '3 keys'")
    assert sum("/kv/a" in url for url in keys.page.requests.values()) == 1, "it is not read again"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_everything_is_read_again_if_the_history_does_not_reach_back(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = await open_following(browser, nodes, "a")
    keys.page.expect_errors("status of 410")
    await hide(keys.page, True)
    nodes.put("a", b"new")
    nodes.put("b")
    nodes.cluster.watches.replaced(nodes.cluster.store)  # This empties the watch buffer.
    await hide(keys.page, False)
    await keys.page.until(f"{COUNT} === '2 keys' && document.getElementById('value-text').textContent === 'new'")
    await keys.page.until(FOLLOWING)
    change(nodes, "c", b"v")
    await keys.page.until(f"{COUNT} === '3 keys'")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_after_an_outage_everything_is_read_again_that_could_not_be_read(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    nodes.put("a")
    proxy, url = make_proxy("pass")
    keys = await KeysPage.open_at(browser, url, "a")
    await keys.page.until(FOLLOWING)
    keys.page.expect_errors(GONE)
    port = proxy.port
    proxy.switch_to(CLOSED_PORT)
    await keys.click("refresh", "The node did not respond", element="tree-message")
    await keys.message("The node did not respond")
    proxy.switch_to(port)
    await keys.page.until(f"{FOLLOWING} && {COUNT} === '1 key'")
    await keys.wait_for("value-view")
    assert await keys.page.text("tree-message") == await keys.page.text("value-message") == ""


@pytest_twisted.ensureDeferred
async def test_a_late_failure_is_not_shown_if_the_tree_is_loaded_again(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = await open_following(browser, nodes, "a")
    requests = await Requests.intercept(keys)
    await requests.hold("path.includes('values_up_to')")
    await keys.page.click("refresh")
    await requests.until_held()
    await keys.page.click("refresh")
    await requests.replace("path.includes('values_up_to') && !window.once ? (window.once = Response.error()) : null")
    await requests.release()
    assert len(await requests.sent("values_up_to")) == 2
    assert await keys.page.text("tree-message") == ""


@pytest_twisted.ensureDeferred
async def test_a_key_that_changes_faster_than_it_is_read_is_shown(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = await open_following(browser, nodes, "a")
    requests = await Requests.intercept(keys)
    await requests.hold("path.startsWith('/kv/a')")
    change(nodes, "a", b"one")
    await requests.until_held()
    change(nodes, "a", b"two")
    change(nodes, "b", b"v")
    await keys.page.until(f"{COUNT} === '2 keys'")
    assert len(await requests.sent("/kv/a")) == 1, "another read would replace the first one before it is shown"
    await requests.release()
    await keys.page.until("document.getElementById('value-text').textContent === 'two'")


@pytest_twisted.ensureDeferred
async def test_the_page_follows_changes_with_a_token(browser: Browser, make_nodes: Callable[..., FakeNodes]) -> None:
    nodes = make_nodes(token="secret", auth_reads=True)
    nodes.put("a")
    keys = await KeysPage.open_at(browser, nodes.url())
    keys.page.expect_errors("status of 401")
    await keys.wait_for("sign-in")
    await keys.page.fill("token", "secret")
    await keys.page.press("Enter")
    await keys.page.until(FOLLOWING)


@pytest_twisted.ensureDeferred
async def test_a_flood_of_changes_ends_the_stream(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a")
    keys = await open_following(browser, nodes, "a")
    await keys.page.evaluate("performance.now = ((now) => () => now)(performance.now())")  # All of them in one second.
    for _change in range(3):
        change(nodes, "large", b"v" * 1_000_000)
    await keys.page.until(f"({FOLLOWING}) && {COUNT} === '2 keys'")  # The stream has no values.
    for _change in range(2000):
        change(nodes, "flood" * 200, b"v")
    await keys.page.until(f"!({FOLLOWING}) && {COUNT} === '3 keys'")
    await until_nobody_watches(nodes)


TIME_LEFT = "document.getElementById('expires-in').textContent"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_saving_keeps_the_time_that_a_key_has_left(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("session", b"ann", ttl_ms=30_000)
    keys = await KeysPage.open_key(browser, nodes, "session")
    await keys.page.until(f"/^2\\d s$/.test({TIME_LEFT})")
    started = nodes.record("session").ttl_revision
    await keys.edit("bob")
    assert (nodes.record("session").ttl_ms, nodes.record("session").ttl_revision) == (30_000, started)
    await keys.page.until(f"/^2\\d s$/.test({TIME_LEFT})")
    await keys.page.click("edit")
    await keys.choose_expiry("never")
    assert await keys.page.text("expiry-hint") == "It becomes permanent."
    await keys.click("save", "Saved")
    assert nodes.record("session").ttl_ms == 0
    assert not await keys.page.evaluate("document.getElementById('expires-in').checkVisibility()")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_new_key_can_expire(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await keys.begin_new("session", "ann")
    await keys.choose_expiry("after", "soon")
    await keys.click("save", "Enter the time until the key expires, such as 30s, 5m or 2h.")
    assert await keys.page.focused() == "ttl"
    await keys.choose_expiry("after", "1h30M")
    await keys.click("save", "Write m for minutes, or 30d for a month.")
    for time in ("1000000001h", "9" * 400):
        await keys.choose_expiry("after", time)
        await keys.click("save", f"That time is too long: the limit is {MAX_TTL_S / 3600:,.0f} hours.")
    await keys.choose_expiry("after", "1d5m30S")
    await keys.click("save", "Created")
    assert nodes.record("session").ttl_ms == 86_730_000


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_expired_key_is_not_created_again_as_a_permanent_one(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("session", b"ann", ttl_ms=30_000)
    keys = await KeysPage.open_key(browser, nodes, "session")
    keys.page.expect_errors("status of 412", "status of 404")
    await keys.begin_edit("bob")
    nodes.delete("session")
    await keys.click("save", "Not saved")
    # The watch has not told why the key is gone.
    assert await keys.page.text("conflict-title") == "This key has expired, or was deleted"
    await keys.page.click("keep-editing")
    await skip_time(keys.page, 31, clock="Date")
    await keys.click("save", "Not saved")
    assert await keys.page.text("conflict-title") == "This key has expired"
    await keys.click("overwrite", "Created")
    assert 0 < nodes.record("session").ttl_ms <= 30_000


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_chosen_expiry_is_not_lost_if_another_client_renews_the_key(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("session", b"ann", ttl_ms=30_000)
    keys = await KeysPage.open_key(browser, nodes, "session")
    keys.page.expect_errors("status of 412")
    await keys.page.click("edit")
    await keys.choose_expiry("after", "5m")
    nodes.put("session", b"ann", ttl_ms=30_000)
    await keys.click("save", "Not saved")
    await keys.click("overwrite", "Saved")
    assert nodes.record("session").ttl_ms == 300_000
