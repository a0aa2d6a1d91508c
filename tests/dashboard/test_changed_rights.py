"""The page follows a token that is revoked or edited while it is in use."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import open_keys
from tests.dashboard.support.real_node import labelled, new_token, node_with_token, open_view, send
from tests.dashboard.support.services_page import FAILED, ServicesPage, publish, record, skip_time
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

PAUSE_S = 5
UNKNOWN = "State unknown, because the token may no longer read it: shop"

HOLD_READS_OF_RIGHTS = """{
    const {setTimeout} = window;
    window.held = [];
    window.setTimeout = (act, ms) => (act.name === "load" ? -held.push({act, ms}) : setTimeout(act, ms));
}"""
HOLD_CHECKS_OF_RIGHTS = """{
    const {fetch} = window;
    window.fetch = (path, options) => (path === "rights?uncounted" ? new Promise(() => {}) : fetch(path, options));
}"""
"""The page then learns of an edit only from a refusal."""
BE_REFUSED = """import(new URL("api.js", document.querySelector("script[type=module]").src))
    .then(({getJson}) => getJson("kv/other"))
    .catch(({status}) => status)"""
STOP_CLOCK = "{ const now = Math.ceil(performance.now()); performance.now = () => now; }"


@pytest.fixture
def node(running_browser: Browser, tmp_path: Path) -> Iterator[Node]:
    with node_with_token(tmp_path, auth_reads=True) as node:
        send(node, "PUT", "/kv/shop/pool", b"5")
        yield node


@pytest.fixture
def token(node: Node) -> str:
    return new_token(node, name="dev", prefixes=["shop/"], read_prefixes=["rollout/shop/", "rollout/blog/"])


async def edit_token(page: Page, node: Node, **changes: object) -> None:
    response = send(node, "PATCH", "/tokens/dev", json.dumps(changes).encode(), Content_Type="application/json")
    assert response["name"] == "dev"
    await skip_time(page, PAUSE_S)


async def open_keys_of(browser: Browser, node: Node, token: str) -> KeysPage:
    keys = await open_keys(browser, node, token)
    keys.page.expect_errors("status of 403")
    await keys.page.until_text("keys-scope-text", "may read and write keys")
    return keys


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_revocation_makes_a_failed_service_unknown(node: Node, browser: Browser, token: str) -> None:
    publish(node, "shop", "a", record(**FAILED))
    page = (await open_view(browser, node, "cluster", token)).page
    page.expect_errors("status of 401")
    await page.until_text("services-mark", "1")
    send(node, "DELETE", "/tokens/dev")
    await page.until_text("token-state", "(rejected)")
    assert (await page.text("services-mark"), await page.text("services-alert")) == ("?", UNKNOWN)

    await KeysPage(page).switch_token(new_token(node, name="next"))
    await page.until_text("services-mark", "1")


@pytest_twisted.ensureDeferred
async def test_only_the_service_whose_right_is_lost_is_unknown(node: Node, browser: Browser, token: str) -> None:
    for service in ("blog", "shop"):
        publish(node, service, "a", record(**FAILED))
    page = (await open_view(browser, node, "services", token)).page
    page.expect_errors("status of 403")
    await page.until_text("services-mark", "2")
    await page.evaluate(HOLD_CHECKS_OF_RIGHTS)
    await edit_token(page, node, remove_prefixes=["rollout/shop/"])
    await page.until_text("services-mark", "1?")
    await ServicesPage(page).until_heads(["blog", "Failed", "0 of 1 current"])
    assert await page.text("services-message") == UNKNOWN


@pytest_twisted.ensureDeferred
async def test_services_and_cluster_notice_a_changed_token_without_a_refusal(node: Node, browser: Browser) -> None:
    publish(node, "shop", "a", record())
    page = (await open_view(browser, node, "cluster", new_token(node, name="old", prefixes=["shop/"]))).page
    page.expect_errors("status of 401")
    await page.until_text("token-state", "old")
    send(node, "DELETE", "/tokens/old")
    await skip_time(page, PAUSE_S)
    await page.until_text("token-state", "(rejected)")

    await KeysPage(page).switch_token(new_token(node, name="dev", prefixes=["shop/"]))
    await page.click("to-services")
    await page.until_text("no-services-title", "Your token may not read any service")
    await edit_token(page, node, add_prefixes=["rollout/"])
    await page.until_text("services-count", "1 of 1 up to date")


@pytest_twisted.ensureDeferred
async def test_a_lost_right_is_not_taken_for_a_dead_instance(node: Node, browser: Browser, token: str) -> None:
    publish(node, "shop", "a", record(revision=1, newest_revision=1, checked_revision=1))
    keys = await open_keys_of(browser, node, token)
    await keys.select("shop/pool")
    await keys.edit("6")
    await keys.page.until_text("key-remarks", "Waiting for shop")
    publish(node, "blog", "a", record(**FAILED, prefixes=("blog/",)))
    await edit_token(keys.page, node, remove_prefixes=["rollout/shop/"])
    await keys.page.until_text("services-mark", "1?")
    assert (await keys.page.text("key-remarks")).startswith("The services cannot be read just now")


@pytest_twisted.ensureDeferred
async def test_the_banner_follows_a_refusal_and_refresh(node: Node, browser: Browser, token: str) -> None:
    keys = await open_keys_of(browser, node, token)
    page = keys.page
    await keys.select("shop/pool")
    await keys.begin_edit("6")
    await edit_token(page, node, read_only=True)
    await keys.click("save", "The token 'dev' may not write")
    await page.until("document.body.dataset.may === 'read'")
    assert "write" not in await page.text("keys-scope-text")
    assert await keys.editor_text() == "6"

    await edit_token(page, node, read_only=False, add_prefixes=["news/"])
    await page.click("refresh")
    await page.until_text("keys-prefix", "news/")
    assert "may read and write keys" in await page.text("keys-scope-text")


@pytest_twisted.ensureDeferred
async def test_changes_keeps_the_refusal_and_withdraws_its_buttons(node: Node, browser: Browser, token: str) -> None:
    revision = send(node, "PUT", "/kv/shop/pool", b"6")["revision"]
    keys = await open_view(browser, node, "recent", token)
    page, undo = keys.page, labelled(f"Undo: revision {revision}")
    page.expect_errors("status of 403")
    await page.click_on(undo)
    await page.until("document.getElementById('question').open")
    await edit_token(page, node, read_only=True)
    await keys.click("answer-yes", "The token 'dev' may not write", "recent-message")
    await page.until(f"!{undo}")
    assert "may not write" in await page.text("recent-message")

    await edit_token(page, node, read_only=False)
    await page.click("recent-show")
    await page.until(undo)


@pytest_twisted.ensureDeferred
async def test_the_rights_are_read_once_in_five_seconds_and_not_for_their_own_refusal(
    node: Node, browser: Browser, token: str
) -> None:
    keys = await open_view(browser, node, "cluster", token="")
    page = keys.page
    page.expect_errors("status of 403")
    await page.until("document.body.dataset.may")
    await page.evaluate(HOLD_READS_OF_RIGHTS)
    await page.evaluate(STOP_CLOCK)
    await keys.enter_token(token)
    await page.until_text("token-state", "dev")
    await page.evaluate("held.length = 0")  # A request without the token may have been refused.
    assert [await page.evaluate(BE_REFUSED) for _ in range(3)] == [403] * 3
    assert await page.evaluate("held.map(({ms}) => ms)") == [PAUSE_S * 1000]
    await page.evaluate("held.pop().act()")  # Its probe of all keys is refused.
    assert await page.evaluate("held.length") == 0
