"""The card that stands in for a view until there is a token to read it with."""

from collections.abc import Callable, Iterator

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.overflow import overflowing
from tests.dashboard.support.pairs_page import with_two_folders
from tests.dashboard.support.readability import assert_readable
from tests.dashboard.support.real_node import TOKEN, new_token, node_with_token, open_view, send, stored
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

UNAUTHORIZED = "status of 401"
SHOWN = "[...document.querySelectorAll('main > section')].filter((one) => one.checkVisibility()).map((one) => one.id)"
HAS_RED_TEXT = "[...document.querySelectorAll('.message.filled[data-level=bad]')].some((one) => one.checkVisibility())"
SELECTED_ROW = "document.querySelector('#tree [aria-selected=true] .tree-name')?.textContent"


@pytest.fixture(scope="module")
def shared_node(running_browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with node_with_token(tmp_path_factory.mktemp("node"), auth_reads=True) as started:
        yield with_two_folders(started)


async def first_visit(browser: Browser, node: Node, link: str = "keys") -> KeysPage:
    keys = KeysPage(await browser.open(f"{node.url}/dashboard#{link}"))
    keys.page.expect_errors(UNAUTHORIZED)
    await keys.wait_for("sign-in")
    return keys


@pytest.mark.parametrize(
    ("link", "element", "text"),
    [
        ("keys", "tree", "3 keys"),
        ("keys/shop%2Fhost", "value-text", "db-1"),
        ("keys/staging/", "folder-rows", "db-2"),
        ("recent", "recent-log", "shop/host"),
        ("locks", "no-locks", "No lock"),
        ("services", "no-services-title", "No services yet"),
    ],
)
@pytest_twisted.ensureDeferred
async def test_a_link_opens_after_a_sign_in_by_keyboard(
    browser: Browser, node: Node, link: str, element: str, text: str
) -> None:
    page = (await first_visit(browser, node, link)).page
    assert await page.evaluate(SHOWN) == ["sign-in"]
    assert not await page.evaluate("document.getElementById('token-box').open")
    await page.type(TOKEN)
    await page.press("Tab")
    assert await page.evaluate("document.activeElement.textContent") == "Sign in"
    await page.press("Enter")
    await page.until(f"document.getElementById('{element}').checkVisibility()")
    await page.until_text(element, text)
    view = link.partition("/")[0]
    assert await page.evaluate(SHOWN) == [view]
    assert await page.focused() == f"{view}-title"
    assert not await page.evaluate(HAS_RED_TEXT)


@pytest.mark.parametrize("prefixes", [[], ["blog/", "shop/"]], ids=["all keys", "two prefixes"])
@pytest_twisted.ensureDeferred
async def test_the_tree_shows_the_linked_key(browser: Browser, node: Node, prefixes: list[str]) -> None:
    keys = await first_visit(browser, node, "keys/shop%2Fhost")
    if prefixes:
        keys.page.expect_errors("status of 403")
    await keys.enter_token(
        new_token(node, name=f"reader{len(prefixes)}", **({"prefixes": prefixes} if prefixes else {}))
    )
    await keys.page.until_text("value-text", "db-1")
    await keys.page.until(f"{SELECTED_ROW} === 'host'")


@pytest_twisted.ensureDeferred
async def test_a_wrong_token_gets_its_error_in_the_card(browser: Browser, node: Node) -> None:
    keys = await first_visit(browser, node)
    page = keys.page
    await page.resize(320, 568)
    for text, error in (("two words", "A token has no spaces"), ("wrong", "The node rejected this token")):
        await page.type(text)  # This replaces the previous text, which is selected.
        await page.click("token-use")
        await page.until_text("sign-in", error)
    assert await page.evaluate(SHOWN) == ["sign-in"]
    assert await page.evaluate("sessionStorage.length") == 0
    assert await overflowing(keys, "#sign-in") == []
    await assert_readable(page, "Sign in to see the keys")
    await page.type(TOKEN)
    await page.press("Enter")
    await page.until(FOLLOWING)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_token_that_cannot_be_checked_is_not_called_wrong(browser: Browser, node: Node) -> None:
    keys = await first_visit(browser, node)
    requests = await Requests.intercept(keys)
    await requests.replace("new Response('', {status: 502})")
    await keys.enter_token(TOKEN)
    await keys.page.until_text("sign-in", "The token could not be checked. A proxy responded with status 502.")
    await requests.replace("null")
    await keys.page.press("Enter")
    await keys.page.until(FOLLOWING)


@pytest_twisted.ensureDeferred
async def test_the_cluster_view_needs_no_sign_in(browser: Browser, node: Node) -> None:
    keys = await first_visit(browser, node)
    page = keys.page
    await page.click_on("document.querySelector('#token-box summary')")
    assert await page.focused() == "token"
    await page.click("to-cluster")
    await page.until(f"{SHOWN}.join() === 'cluster'")
    await keys.enter_token("wrong")
    await page.until_text("token-state", "(rejected)")
    await page.click("to-keys")
    await page.until(f"{SHOWN}.join() === 'sign-in'")
    await page.until_text("sign-in", "The node rejected this token")
    assert "rotation" in await page.text("sign-in")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_with_open_reads_a_sign_in_for_the_changes_keeps_an_edit(
    browser: Browser, make_nodes: Callable[..., FakeNodes]
) -> None:
    keys = await KeysPage.open(browser, make_nodes(token=TOKEN))
    keys.page.expect_errors(UNAUTHORIZED)
    await keys.begin_new("draft", "typed")
    await keys.page.click("to-recent")
    await keys.wait_for("sign-in")
    await keys.enter_token(TOKEN)
    await keys.page.until(f"{SHOWN}.join() === 'recent'")
    await keys.page.click("to-keys")
    assert await keys.editor_text() == "typed"
    await keys.click("save", "Created")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_edit_stays_in_sight_when_the_token_ends(browser: Browser, node: Node) -> None:
    keys = await open_view(browser, node, "keys", new_token(node, name="brief"))
    keys.page.expect_errors(UNAUTHORIZED)
    await keys.page.until_text("token-state", "brief")
    await keys.begin_new("draft", "typed")
    send(node, "DELETE", "/tokens/brief")
    await keys.click("refresh", "The node rejected this token", "tree-message")
    assert await keys.page.evaluate(SHOWN) == ["keys"]
    await keys.enter_token(TOKEN)
    await keys.click("save", "Created")
    assert stored(node, "draft")["value"] == "typed"


async def open_as(browser: Browser, node: Node, key: str, token: str = TOKEN) -> KeysPage:
    keys = await open_view(browser, node, f"keys/{key}", token)
    await keys.wait_for("value-view")
    await keys.page.until("document.querySelector('.named-token') !== null")
    return keys


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_nothing_that_a_token_has_read_outlasts_it(browser: Browser, node: Node) -> None:
    send(node, "PUT", "/kv/staging/chief-password", b"plum-Tree-4711")
    keys = await open_as(browser, node, "staging%2Fchief-password")
    page = keys.page
    page.expect_errors("status of 403")
    await keys.switch_token(new_token(node, name="successor", prefixes=["shop/"]))
    await page.until_text("tree", "host")
    await page.click("show-secrets")
    everything = await page.evaluate("location.href + document.documentElement.outerHTML")
    assert [word for word in ("chief", "plum-Tree") if word in everything] == []

    await keys.select("shop/host")
    await keys.switch_token(TOKEN)
    await page.until_text("value-text", "db-1")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_token_that_reads_less_needs_the_edits_to_be_discarded(browser: Browser, node: Node) -> None:
    limited = new_token(node, name="lesser", prefixes=["shop/"])
    keys = await open_as(browser, node, "staging%2Fhost")
    page = keys.page
    page.expect_errors("status of 403")
    await keys.begin_edit("typed")
    await keys.enter_token(limited)
    await keys.answer("no")
    await page.until_text("token-hint", "The token is not changed")
    assert (await keys.editor_text(), await page.text("token-state")) == ("typed", "(admin)")

    loaded = page.next_load()
    await keys.enter_token(limited)
    await keys.answer("yes")
    await loaded
    await page.until_text("token-state", "lesser")
    assert await keys.editor_text() == ""


@pytest_twisted.ensureDeferred
async def test_a_limited_token_is_told_what_it_misses_and_that_it_was_revoked(browser: Browser, node: Node) -> None:
    keys = await open_as(browser, node, "shop%2Fpool", new_token(node, name="ended", prefixes=["shop/"]))
    page = keys.page
    page.expect_errors("status of 403", UNAUTHORIZED)
    await keys.edit("11")
    await page.until_text("key-remarks", "Your token may not see all services.")
    await keys.wait_for("keys-scope")
    send(node, "DELETE", "/tokens/ended")
    assert "rotation" in await keys.click("refresh", "The node rejected this token: it was revoked", "tree-message")
    await page.until_text("token-state", "(rejected)")
    assert not await keys.is_visible("keys-scope")


@pytest_twisted.ensureDeferred
async def test_a_mistyped_token_does_not_replace_one_that_works(browser: Browser, node: Node) -> None:
    keys = await open_as(browser, node, "shop%2Fhost")
    keys.page.expect_errors(UNAUTHORIZED)
    await keys.enter_token(TOKEN[:-1])
    await keys.page.until_text("token-hint", "The page keeps its earlier token.")
    assert (await keys.page.text("token-state"), await keys.page.focused()) == ("(admin)", "token")
    await keys.page.press("Escape")
    await keys.edit("still allowed")
