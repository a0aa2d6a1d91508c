"""The history of keys, locks and leases, and what a token is offered. One real node with a token serves all tests."""

from __future__ import annotations

import json

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.real_node import (
    MARKUP,
    TOKEN,
    labelled,
    new_token,
    open_view,
    send,
    stored,
    until_diff,
)
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

FLAGS = 2**64 - 1


async def choose_version(page: Page, index: int) -> None:
    await page.click_on(f"document.getElementById('versions').children[{index}]")


async def offered(page: Page, *ids: str) -> list[str]:
    return await page.evaluate(f"{json.dumps(ids)}.filter((id) => document.getElementById(id).checkVisibility())")


@pytest_twisted.ensureDeferred
async def test_a_version_is_compared_and_put_back_unless_the_key_changes_meanwhile(
    browser: Browser, node: Node
) -> None:
    for value in (b"\xff\x00", b"x" * 300_000, b"one"):
        send(node, "PUT", "/kv/db", value)
    keys = await open_view(browser, node, "keys/db")
    page = keys.page
    await keys.begin_edit("two")
    await page.fill("note", MARKUP)
    await keys.click("save", "Saved")
    await page.until_text("last-change", f"“{MARKUP}”")
    assert "by (admin) at" in await page.text("last-change")
    await page.click("to-history")
    await until_diff(page, "version-diff", "one", "two")
    assert await offered(page, "put-back") == []
    await choose_version(page, 2)
    await until_diff(page, "version-diff", "2 bytes", "293.0 KiB (300,000 bytes)")

    await choose_version(page, 3)
    await until_diff(page, "version-diff", "", "2 bytes")
    await page.click("put-back")
    await until_diff(page, "question-diff", "3 bytes", "2 bytes")
    send(node, "PUT", "/kv/db", b"three")
    page.expect_errors("status of 409")
    await keys.answer("yes")
    await page.until("document.getElementById('value-message').dataset.level === 'bad'")
    assert stored(node, "db")["value"] == "three"

    await page.until("document.getElementById('versions').children.length === 5")
    await page.click("put-back")
    await until_diff(page, "question-diff", "5 bytes", "2 bytes")
    await page.fill("question-note", "back")
    await page.press("Enter")
    await keys.message("Restored at revision")
    newest = send(node, "GET", "/history/db")["versions"][0]
    assert (newest["value_base64"], newest["note"]) == ("/wA=", "back")
    await page.click("history-back")
    await page.until_text("value-text", "ff 00")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_putting_back_warns_if_the_key_has_just_stopped_keeping_history(browser: Browser, node: Node) -> None:
    for value in (b"one", b"two"):
        send(node, "PUT", "/kv/seed", value)
    keys = await open_view(browser, node, "keys/seed")
    page = keys.page
    await page.click("to-history")
    await until_diff(page, "version-diff", "one", "two")
    await choose_version(page, 1)
    await until_diff(page, "version-diff", "", "one")
    await page.click("put-back")
    await until_diff(page, "question-diff", "two", "one")
    assert await page.evaluate("document.getElementById('question-warning').textContent") == ""
    await keys.answer("no")

    # The rule erases the earlier version, so it must arrive after the dry run.
    await page.evaluate("""(() => {
        const real = window.fetch;
        window.fetch = async (path, options) => {
            if (String(path).includes("history-rules")) {
                await real("history-rules?prefix=seed&raw_prefix&versions=0", {...options, method: "PUT"});
            }
            return real(path, options);
        };
    })()""")
    await page.click("put-back")
    await page.until_text("question-warning", "No history is kept for seed, so this cannot be undone.")


@pytest_twisted.ensureDeferred
async def test_a_history_that_is_not_kept_is_said_to_be_so(browser: Browser, node: Node) -> None:
    send(node, "PUT", "/history-rules?prefix=logs/&versions=0")
    send(node, "PUT", "/kv/logs/a", b"one")
    revision = send(node, "PUT", "/kv/logs/a", b"two")["revision"]
    keys = await open_view(browser, node, "keys/logs/a")
    await keys.page.click("to-history")
    await keys.page.until("/^No .* kept/.test(document.getElementById('history-hint').textContent)")
    await keys.page.click("to-recent")
    keys.page.expect_errors("status of 410")
    await keys.page.click_on(labelled(f"Undo: revision {revision}"))
    await keys.page.until_text("recent-message", "is not known")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_edit_keeps_the_lease_and_the_flags(browser: Browser, node: Node) -> None:
    lease = send(node, "POST", "/leases?ttl=1h&name=web")["id"]
    for key in ("web1", "web2"):
        send(node, "PUT", f"/kv/{key}?lease={lease}", b"old")
    send(node, "PUT", f"/v1/kv/web1?flags={FLAGS}", b"old")
    keys = await open_view(browser, node, "keys/web1")
    page = keys.page
    for value in ("new", "newer"):
        await keys.begin_edit(value)
        assert f"on lease {lease}" in await page.text("editor-warning")
        await keys.click("save", "Saved")
        assert [stored(node, "web1").get(field) for field in ("value", "lease", "flags")] == [value, lease, FLAGS]
    assert await page.text("meta-flags") == str(FLAGS)
    await page.until_text("tree", "leased")
    await page.click("edit")
    await keys.choose_expiry("never")
    await keys.click("save", "Saved")

    await page.click("to-locks")
    await page.click_on(labelled(f"End: lease {lease}"))
    await page.until_text("question-text", "Its keys: web2.")
    await keys.answer("yes")
    await keys.message(f"Lease {lease} has ended", "locks-message")
    assert (stored(node, "web1")["flags"], stored(node, "web2")["code"]) == (FLAGS, "key_not_found")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_lock_is_shown_cannot_be_edited_and_is_released_only_from_its_holder(
    browser: Browser, node: Node
) -> None:
    fence = send(node, "POST", "/locks/job?ttl=1h", MARKUP.encode())["fence"]
    worker = new_token(node, name="worker")
    assert send(node, "POST", "/locks/job?ttl=1h&ticket=a&wait=0", b"bob", worker)["queued"]
    keys = await open_view(browser, node, "keys/job")
    page = keys.page
    await page.until_text("ties", f"held by “{MARKUP}”. Waiting: 1 (worker).")
    await keys.delete("Not deleted", answer="no")
    assert "may still be working. A job of “cloudctl lock” is ended." in await page.text("question-warning")
    assert await page.evaluate("document.getElementById('edit').hidden")
    send(node, "DELETE", "/locks/job?ticket=a")

    await page.click("to-locks")
    await page.click_on(labelled("Release: job"))
    await page.until_text("question-warning", "A job of “cloudctl lock” is ended.")
    assert send(node, "DELETE", f"/kv/job?fence={fence}")["deleted"]
    send(node, "POST", "/locks/job?ttl=1h", b"bob")
    page.expect_errors("status of 412")
    await keys.answer("yes")
    await keys.message("Nothing was changed", "locks-message")
    await page.until_text("locks-rows", "“bob”")
    await page.click_on(labelled("Release: job"))
    await keys.answer("yes")
    await keys.message("The lock was released", "locks-message")
    assert stored(node, "job")["code"] == "key_not_found"


@pytest_twisted.ensureDeferred
async def test_a_token_is_offered_only_what_it_may_do(browser: Browser, node: Node) -> None:
    shop, audit = new_token(node, name="shop", prefixes=["shop/"]), new_token(node, name="audit", read_only=True)
    revision = send(node, "PUT", "/kv/shop/a", b"v")["revision"]
    send(node, "PUT", "/kv/bank/a", b"v")
    own, other = (send(node, "POST", "/leases?ttl=1h", token=token)["id"] for token in (shop, TOKEN))
    keys = await open_view(browser, node, "cluster", shop)
    page, actions = keys.page, ("new-key", "edit", "delete", "to-history")
    await page.until("!document.getElementById('add').checkVisibility()")
    await keys.select("shop/a")
    assert await offered(page, *actions) == list(actions)
    await keys.select("bank/a")
    assert await offered(page, *actions) == ["new-key"]
    await page.click("to-recent")
    await page.until(labelled(f"Undo: revision {revision}"))
    assert "bank/a" not in await page.text("recent-log")
    await page.click("to-locks")
    await page.until(labelled(f"End: lease {own}"))
    assert f"{other}(admin)" in await page.text("leases-rows")
    assert await page.evaluate("document.querySelectorAll('#leases-rows button').length") == 1

    await keys.switch_token(audit)
    await page.until_text("leases-rows", str(other))
    await page.until("document.querySelector('#leases-rows button') === null")
    await page.click("to-recent")
    await page.until_text("recent-log", "bank/a")
    assert await page.evaluate("document.querySelector('#recent-log .undo')") is None
    await keys.select("shop/a")
    assert await offered(page, *actions) == ["to-history"]


@pytest_twisted.ensureDeferred
async def test_a_report_below_a_lock_is_an_ordinary_key(browser: Browser, node: Node) -> None:
    report = "the check failed: exit status 1"
    send(node, "POST", "/locks/rollout/shop/lock?ttl=1h", b"web2")
    send(node, "PUT", "/kv/rollout/shop/lock/failed/web1-1a2b?ttl=1h", report.encode())
    keys = await open_view(browser, node, "keys/rollout%2Fshop%2Flock%2Ffailed%2Fweb1-1a2b")
    for part in ("tree", "value-text"):
        await keys.page.until_text(part, report)
    await keys.click_row("lock")
    await keys.page.until_text("ties", "held by “web2”")


async def press_put_back(browser: Browser, node: Node, key: str) -> KeysPage:
    keys = await open_view(browser, node, f"keys/{key}")
    keys.page.expect_errors("status of 409")
    await keys.page.click("to-history")
    await choose_version(keys.page, 1)
    await keys.page.click("put-back")
    return keys


@pytest_twisted.ensureDeferred
async def test_a_version_is_put_back_over_a_ttl_unless_the_key_changes_meanwhile(browser: Browser, node: Node) -> None:
    send(node, "PUT", "/kv/level", b"info")
    send(node, "PUT", "/kv/level?ttl=1h", b"debug")
    keys = await press_put_back(browser, node, "level")
    page = keys.page
    await until_diff(page, "question-diff", "debug", "info")
    assert "becomes permanent" in await page.text("question-warning")
    send(node, "PUT", "/kv/level?ttl=1h", b"trace")
    page.expect_errors("status of 412")
    await keys.answer("yes")
    await keys.message("Nothing was written")
    assert stored(node, "level")["value"] == "trace"

    await page.click("put-back")
    await until_diff(page, "question-diff", "trace", "info")
    await keys.answer("yes")
    await keys.message("Restored at revision")
    assert [stored(node, "level")[field] for field in ("value", "expires_in")] == ["info", None]


@pytest.mark.parametrize("key", ["leased", "locked"])
@pytest_twisted.ensureDeferred
async def test_no_version_is_offered_over_a_lease_or_a_lock(browser: Browser, node: Node, key: str) -> None:
    send(node, "PUT", f"/kv/{key}", b"earlier")
    if key == "leased":
        send(node, "PUT", f"/kv/leased?lease={send(node, 'POST', '/leases?ttl=1h')['id']}", b"holder")
    else:
        send(node, "DELETE", "/kv/locked")
        send(node, "POST", "/locks/locked?ttl=1h", b"holder")
    keys = await open_view(browser, node, f"keys/{key}")
    await keys.page.click("to-history")
    await choose_version(keys.page, 1)
    await keys.wait_for("download-version")
    assert not await keys.is_visible("put-back")
    assert "no version can be restored" in await keys.page.text("history-hint")
    send(node, "DELETE", f"/kv/{key}")
    await keys.wait_for("put-back")
