"""A token with prefixes on a node without ``auth_reads``, where anybody may read all keys."""

from __future__ import annotations

from uuid import uuid4

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import apply, open_keys, preview
from tests.dashboard.support.real_node import new_token, open_view, send
from tests.dashboard.support.services_page import FAILED, ServicesPage, publish, record
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

NOTE = "An undo works only if a history rule covers these keys. Your token may not read the rules."


@pytest.fixture
def token(node: Node) -> str:
    send(node, "PUT", "/history-rules?prefix=")
    apply(node, "prod/shop/", {"old/pool": "8", "new/pool": "9"})
    apply(node, "prod/blog/", {"title": "News"})
    return new_token(node, name=f"dev-{uuid4().hex[:6]}", prefixes=["prod/shop/"])


async def enter(keys: KeysPage, token: str) -> None:
    await keys.enter_token(token)
    await keys.page.until("document.querySelector('.named-token') !== null")


@pytest_twisted.ensureDeferred
async def test_entering_a_token_hides_no_failed_service(node: Node, browser: Browser, token: str) -> None:
    publish(node, "shop", "a", record(**FAILED))
    keys = await open_view(browser, node, "services", token="")
    await keys.page.until_text("services-alert", "Failed or down: shop")
    await enter(keys, token)
    publish(node, "blog", "a", record(**FAILED))
    await ServicesPage(keys.page).until_heads(
        ["blog", "Failed", "0 of 1 current"], ["shop", "Failed", "0 of 1 current"]
    )
    assert await keys.page.text("services-mark") == "2"
    # The history always needs a token with the prefix.
    assert "your token may not read them" in await keys.page.text("services-list")


@pytest_twisted.ensureDeferred
async def test_entering_a_token_hides_no_lock_or_folder(node: Node, browser: Browser, token: str) -> None:
    send(node, "POST", "/locks/jobs/backup?ttl=1h", b"bob")
    keys = await open_view(browser, node, "locks", token="")
    page = keys.page
    await page.until_text("locks-rows", "jobs/backup")
    await enter(keys, token)
    assert await page.evaluate("document.getElementById('locks-prefix').value") == ""

    await FolderPage(keys).follow_link("prod/shop/")
    assert await page.evaluate("document.querySelector('#folder-title a')?.textContent") == "prod/"
    await page.click("folder-compare")
    await page.fill("pair-target", "prod/")
    await page.until(
        "[...document.getElementById('pair-suggestions').options].some((one) => one.value === 'prod/blog/')"
    )


@pytest_twisted.ensureDeferred
async def test_only_a_change_that_loses_values_has_a_note_on_the_rules(
    node: Node, browser: Browser, token: str
) -> None:
    keys = await open_keys(browser, node, token)
    page, table = keys.page, FolderPage(keys)

    async def notices(dialog: str) -> tuple[str, str]:
        return await page.text(f"{dialog}-warning"), await page.text(f"{dialog}-remark")

    await table.follow_link("prod/shop/old/")
    await page.click("folder-rename")
    await page.fill("pair-source", "prod/shop/old/")
    await preview(keys, "prod/shop/older/")
    assert await notices("pair") == ("", "")
    await page.click("mode-overwrite")
    await preview(keys, "prod/shop/new/", "1 to overwrite")
    assert await notices("pair") == ("", NOTE)
    await page.click("pair-close")

    await page.click("folder-edit")
    await table.add("size", "1")
    await table.review()
    assert await notices("question") == ("", "")
    await keys.answer("no")
    await table.change("pool", "10")
    await table.review()
    assert await notices("question") == ("", NOTE)
    await keys.answer("yes")
    await keys.message("Saved 2 keys", "pair-outcome")
