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
    await keys.click("overwrite", "Saved at revision")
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
