"""Values that expire, or have no history: which expiry an overwrite gets, and what is lost for good."""

from __future__ import annotations

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import open_keys
from tests.dashboard.support.real_node import send, stored
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

HOUR_S = 3600


async def open_new(browser: Browser, node: Node, key: str, query: str) -> KeysPage:
    send(node, "PUT", f"/kv/{key}?{query}", b"old")
    keys = await open_keys(browser, node)
    await keys.select(key)
    return keys


def hours_left(node: Node, key: str) -> int | None:
    left = stored(node, key)["expires_in"]
    return left and round(float(left.rstrip("s")) / HOUR_S)


@pytest.mark.parametrize(
    ("before", "theirs", "value", "shown", "hours"),
    [
        ("", "ttl=1h", "theirs", "Theirs expires in ", None),
        ("", "ttl=1h", "mine", "Mine never expires.", None),
        ("ttl=10h", "ttl=1h", "theirs", "Mine expires in ", 10),
        ("ttl=10h", "", "mine", "Theirs never expires.", 10),
        ("ttl=10h", "keep=all", "theirs", "Mine expires in ", 10),
    ],
)
@pytest_twisted.ensureDeferred
async def test_an_overwrite_has_the_expiry_of_the_form(
    browser: Browser, node: Node, before: str, theirs: str, value: str, shown: str, hours: int | None
) -> None:
    keys = await open_new(browser, node, "banner", before)
    keys.page.expect_errors("status of 412")
    await keys.begin_edit("mine")
    send(node, "PUT", f"/kv/banner?{theirs}", value.encode())
    await keys.page.click("save")
    await keys.wait_for("conflict")
    assert shown in await keys.page.text("conflict-expiry")
    await keys.page.click("overwrite")
    if not theirs:  # Their key is permanent.
        await keys.answer("yes")
    await keys.message("Saved at revision")
    assert (stored(node, "banner")["value"], hours_left(node, "banner")) == ("mine", hours)


@pytest_twisted.ensureDeferred
async def test_an_overwrite_keeps_the_lease_of_the_form(browser: Browser, node: Node) -> None:
    lease = send(node, "POST", "/leases?ttl=1h")["id"]
    keys = await open_new(browser, node, "leased", f"lease={lease}")
    keys.page.expect_errors("status of 412")
    await keys.begin_edit("mine")
    send(node, "PUT", "/kv/leased?ttl=1m", b"theirs")
    await keys.page.click("save")
    await keys.page.until_text("conflict-expiry", f"Mine expires with lease {lease}.")
    await keys.click("overwrite", "Saved at revision")
    assert stored(node, "leased")["lease"] == lease


@pytest.mark.parametrize(
    ("key", "query", "warning"),
    [
        ("licence", "ttl=30d", "The history keeps no value that expires, so the stored one would be lost for good."),
        ("unkept/pin", "", "No history is kept for this key, so its stored value would be lost for good."),
        ("pool", "", ""),
    ],
    ids=["expires", "no history", "ordinary"],
)
@pytest_twisted.ensureDeferred
async def test_the_page_warns_before_a_value_is_lost_for_good(
    browser: Browser, node: Node, key: str, query: str, warning: str
) -> None:
    send(node, "PUT", "/history-rules?prefix=")
    send(node, "PUT", "/history-rules?prefix=unkept/&versions=0")
    keys = await open_new(browser, node, key, query)
    page = keys.page
    await page.click("edit")
    await page.until(f"document.getElementById('editor-warning').textContent === {warning!r}")
    await page.click("cancel")
    await page.click("delete")
    await page.until_text("question-title", "Delete this key?")
    assert await page.text("question-warning") == warning


@pytest_twisted.ensureDeferred
async def test_changes_does_not_call_a_key_new_that_had_a_ttl(browser: Browser, node: Node) -> None:
    send(node, "PUT", "/history-rules?prefix=")
    keys = await open_new(browser, node, "timed/banner", "ttl=1h")
    revision = send(node, "PUT", "/kv/timed/banner", b"permanent")["revision"]
    await keys.page.evaluate("location.hash = '#recent/prefix=timed%2F'")
    await keys.page.until_text("recent-log", "written; had no permanent value")
    await keys.page.click(f"undo-{revision}")
    await keys.page.until_text("question-changes", "is deleted; had no permanent value before")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_key_that_expires_during_an_edit_is_created_again_with_one_click(browser: Browser, node: Node) -> None:
    keys = await open_new(browser, node, "notice", "ttl=2h")
    keys.page.expect_errors("status of 412", "status of 404")
    await keys.begin_edit("mine")
    send(node, "PUT", "/kv/notice?ttl=100ms", b"old")
    await keys.message("This key has expired.")
    await keys.click("save", "Not saved")
    assert await keys.page.text("conflict-title") == "This key has expired"
    assert await keys.page.text("theirs-head") == "Theirs: expired"
    assert (await keys.page.text("conflict-expiry")).startswith("Created again, it expires after ")
    await keys.click("overwrite", "Created at revision")
    assert (stored(node, "notice")["value"], hours_left(node, "notice")) == ("mine", 2)


@pytest_twisted.ensureDeferred
async def test_a_key_whose_lease_has_ended_is_created_as_soon_as_it_has_an_expiry(browser: Browser, node: Node) -> None:
    lease = send(node, "POST", "/leases?ttl=1h")["id"]
    keys = await open_new(browser, node, "orphan", f"lease={lease}")
    keys.page.expect_errors("status of 412", "status of 404")
    await keys.begin_edit("mine")
    send(node, "DELETE", f"/leases/{lease}")
    await keys.message("This key ")
    await keys.click("save", "Not saved")
    await keys.click("overwrite", "This key is gone, so it has no expiry to keep.")
    await keys.click("save", "Enter the time until the key expires")
    await keys.page.fill("ttl", "3h")
    await keys.click("save", "Created at revision")
    assert (stored(node, "orphan")["value"], hours_left(node, "orphan")) == ("mine", 3)


@pytest_twisted.ensureDeferred
async def test_the_editor_asks_before_a_permanent_key_gets_a_ttl(browser: Browser, node: Node) -> None:
    keys = await open_new(browser, node, "max_refund", "")
    await keys.begin_edit("0")
    await keys.choose_expiry("after", "1h")
    await keys.page.click("save")
    await keys.page.until_text("question-warning", "without a cache starts without it. Every program loses it")
    await keys.answer("no")
    assert (await keys.editor_text(), stored(node, "max_refund")["value"]) == ("0", "old")
    await keys.page.click("save")
    await keys.answer("yes")
    await keys.message("Saved at revision")
    assert hours_left(node, "max_refund") == 1

    await keys.begin_edit("1")
    await keys.choose_expiry("after", "2h")
    await keys.click("save", "Saved at revision")
    assert hours_left(node, "max_refund") == 2
