"""What the page says about the services that read a key: after a save, and when it is opened later."""

from __future__ import annotations

import json
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import pytest_twisted

from minicloud import Client
from minicloud.client.services.records import InstanceState
from tests.dashboard.support.accessibility import AccessibilityTree
from tests.dashboard.support.browser import SHIFT, Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.injections import MARKER, TEXTS
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.pairs_page import apply, begin, open_keys, preview, values_in
from tests.dashboard.support.real_node import TOKEN, send, stored, until_diff
from tests.dashboard.support.services_page import (
    LONG_TTL_S,
    READ_FAILS,
    READ_HANGS,
    ServicesPage,
    crash,
    keep,
    publish,
    record,
    record_key,
    registration,
    replace_reads,
    skip_time,
)
from tests.support.cluster import Node, wait_for
from tests.support.processes import CLOUDCTL, START_LIMIT_S
from tests.support.processes import begin as begin_process
from tests.support.threaded_server import Reply, ThreadedServer

pytestmark = pytest.mark.takes_turns

REFUSED = {
    "state": InstanceState.REFUSED,
    "has_failed": True,
    "lacks": ("shop/host", "shop/pool"),
    "reason": "'shop/pool' is wrong",
}
BLAMES_POOL = REFUSED | {"refused_keys": ("shop/pool",), "refused_reasons": ("expected int",)}
OLD = record(revision=1, newest_revision=1, checked_revision=1, applied_revision=1)
WAITS = ["none", "Waiting for shop…"]
STILL_SERVES = "Still serves with earlier settings. The newest failed: "
HAS_VANISHED = ["none", "shop: no instance reports any more."]
UNREAD = ["none", "The services cannot be read just now, so their state is unknown."]

SETTLING_S = 6
"""After this time, a record counts as written long enough after the save."""

CUT_OFF_PX = "((list) => list.scrollHeight - list.clientHeight)(document.getElementById('key-remarks'))"

STOP_CLOCKS = "for (const clock of [performance, Date]) { const now = clock.now(); clock.now = () => now; }"

COUNT_PAUSES = """{
    const {setTimeout} = window;
    window.pauses = [];
    window.setTimeout = (act, ms) => {
        if (act.name !== "refresh") return setTimeout(act, ms);
        pauses.push(ms);
        return setTimeout(act, 5);
    };
}"""
"""Records the pauses between the reads of the services, and skips them."""
IDLE_PAUSE_MS = 4000

HOLD_READS = """{
    const {setTimeout} = window;
    window.setTimeout = (act, ms) => (act.name === "refresh" ? 0 : setTimeout(act, ms));
    document.dispatchEvent(new Event("visibilitychange"));
}"""
"""Ends the regular reads of the services, after one more."""

AGE_RECORDS_BY_11_S = """{
    const {fetch} = window;
    window.fetch = async (path, options) => {
        const response = await fetch(path, options);
        if (!path.includes("prefix=rollout")) return response;
        const page = await response.json();
        return Response.json({...page, items: page.items.map((item) => ({...item, expires_in: "49s"}))});
    };
}"""

CUT_PREVIEWS = """{
    const {fetch} = window;
    window.fetch = async (path, options) => {
        const response = await fetch(path, options);
        if (!path.includes("dry_run")) return response;
        const plan = await response.json();
        return Response.json({...plan, changes: plan.changes.slice(0, 1)});
    };
}"""
"""Leaves one change in each dry run. A node cuts that list only after thousands of keys."""


@dataclass
class Shop:
    pool: int
    host: str


@pytest.fixture
def node(shared_node: Node) -> Node:
    for prefix in ("rollout/", "shop/", "staging/"):
        send(shared_node, "DELETE", f"/kv?prefix={prefix}")
    send(shared_node, "PUT", "/history-rules?prefix=")
    apply(shared_node, "shop/", {"pool": "8", "host": "db-1"})
    return shared_node


def lines_of(element: str) -> str:
    return f"[...{element}.children].map((line) => [line.dataset.level, line.textContent])"


async def until_remarks(page: Page, *expected: list[str], element: str = "key-remarks") -> None:
    lines = lines_of(f"document.getElementById('{element}')")
    await page.until(f"JSON.stringify({lines}) === JSON.stringify({json.dumps(expected)})")


async def level_of(page: Page, element: str) -> str:
    return await page.evaluate(f"document.getElementById('{element}').dataset.level")


async def row_marks(page: Page) -> dict[str, str]:
    marks = "[...document.querySelectorAll('.row-marks:not(:empty)')]"
    return dict(await page.evaluate(f"{marks}.map((one) => [one.closest('tr').cells[0].textContent, one.textContent])"))


async def read_services_now(page: Page) -> None:
    await page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")


def up_to_date(instances: int = 1, service: str = "shop", level: str = "ok") -> list[str]:
    return [level, f"{service}: Up to date, {instances} of {instances} instances that report are current."]


async def until_refusal(page: Page, note: str, element: str = "key-remarks") -> None:
    """Wait for the red line of the card, and this note on the saved key."""
    await page.until_text(element, note)
    line, *notes = await page.evaluate(lines_of(f"document.getElementById('{element}')"))
    assert (line[0], line[1].partition(". ")[0], notes) == ("bad", "shop: Failed, 0 of 1 current", [["bad", note]])


async def until_recovered(page: Page, element: str = "key-remarks") -> None:
    await until_remarks(page, up_to_date(), element=element)


async def confirm(page: Page, node: Node, revision: int, instances: str = "a", service: str = "shop") -> None:
    """Let the instances report that they have applied a revision."""
    await skip_time(page, SETTLING_S)
    fields = dict.fromkeys(("revision", "newest_revision", "checked_revision", "applied_revision"), revision)
    for instance in instances:
        publish(node, service, instance, record(**fields))
    await read_services_now(page)


def revision_in(message: str) -> int:
    return int(message.rstrip(".").rpartition(" ")[2])


async def open_pool(browser: Browser, node: Node) -> KeysPage:
    keys = await open_keys(browser, node)
    await keys.select("shop/pool")
    return keys


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_refused_value_is_reported_and_undone_by_keyboard(node: Node, browser: Browser) -> None:
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        keys = await open_pool(browser, node)
        page = keys.page
        assert await (await AccessibilityTree.read(page)).is_live("key-remarks")
        await keys.edit("many")
        await page.until_text("key-remarks", "shop has refused this: expected int")
        assert await level_of(page, "value-message") == "none", "“Saved” is not green"

        later = await open_pool(browser, node)
        await later.page.until_text("key-remarks", "shop has refused this: expected int")
        assert not await later.is_visible("key-undo")
        await later.select("shop/host")
        assert await later.page.text("key-remarks") == ""

        await page.command("Page.bringToFront")
        for _ in range(10):
            if await page.focused() != "key-undo":
                await page.press("Tab", SHIFT)
        await page.press("Enter")
        await keys.answer("yes")
        await until_recovered(page)
        await page.until_text("value-text", "8")
        assert stored(node, "shop/pool")["value"] == "8"
        assert await page.focused() == "edit"
        assert not await keys.is_visible("key-undo")


@pytest_twisted.ensureDeferred
async def test_a_folder_names_its_refused_and_unknown_keys(node: Node, browser: Browser) -> None:
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        table = FolderPage(await open_keys(browser, node))
        page = table.page
        await table.follow_link("shop/")
        await page.click("folder-edit")
        await table.change("pool", "many")
        await table.change("host", "db-2")
        await table.add("colour", "red")
        await table.save()
        await page.until_text("folder-services", "shop has refused “pool”: expected int")
        await page.until_text("folder-services", "No field of shop takes “colour”.")
        assert "host" not in await page.text("folder-services")
        assert await level_of(page, "pair-outcome") == "none"
        await page.until_text("folder-rows", "colour")
        marks = await row_marks(page)
        assert marks.keys() == {"pool", "colour"}
        assert marks["colour"] == "No field of shop takes this key."
        await page.click("folder-edit")
        assert await row_marks(page) == marks
        await page.click("folder-cancel")

        await page.click("pair-undo")
        await table.keys.answer("yes")
        await until_recovered(page, element="folder-services")
        await page.until("!document.getElementById('folder-rows').textContent.includes('colour')")
        assert await row_marks(page) == {}
        assert values_in(node, "shop/") == {"pool": "8", "host": "db-1"}

        await page.click("folder-edit")
        await table.change("pool", "9")
        await table.save()
        await until_remarks(page, up_to_date(), element="folder-services")
        assert await level_of(page, "pair-outcome") == "none"


@pytest_twisted.ensureDeferred
async def test_a_copy_and_a_rename_say_what_the_service_made_of_them(node: Node, browser: Browser) -> None:
    apply(node, "staging/", {"pool": "many", "host": "db-2"})
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        keys = await begin(browser, node, "copy")
        page = keys.page
        await page.click("mode-overwrite")
        await preview(keys, "shop/")
        await page.click("pair-write")
        await until_refusal(page, "shop has refused “shop/pool”: expected int", element="folder-services")
        assert await level_of(page, "pair-outcome") == "none", "“Copied” is not green"
        await page.click("pair-undo")
        await keys.answer("yes")
        await until_recovered(page, element="folder-services")
        assert await level_of(page, "pair-outcome") == "none"

        keys = await begin(browser, node, "rename", "shop/pool")
        await preview(keys, "staging/size")
        await keys.page.click("pair-write")
        await keys.page.until_text("folder-services", "shop has refused “shop/pool”")


@pytest_twisted.ensureDeferred
async def test_a_version_that_is_put_back_is_refused_and_undone_by_keyboard(node: Node, browser: Browser) -> None:
    for value in (b"many", b"9"):
        send(node, "PUT", "/kv/shop/pool", value)
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        keys = await open_pool(browser, node)
        page = keys.page
        await page.click("to-history")
        await until_diff(page, "version-diff", "many", "9")
        await page.click_on("document.getElementById('versions').children[1]")
        await until_diff(page, "version-diff", "8", "many")
        await page.click("put-back")
        await keys.answer("yes")
        await until_refusal(page, "shop has refused this: expected int")
        assert await level_of(page, "value-message") == "none", "“Restored” is not green"

        await page.until("document.querySelector('#versions :checked')?.value === '0'")
        assert await page.evaluate(CUT_OFF_PX) == 0, "the versions shrink before a remark is cut"
        for _ in range(2):
            await page.press("Tab")
        assert await page.focused() == "key-undo"
        await page.press("Enter")
        await keys.answer("yes")
        await until_recovered(page)
        assert stored(node, "shop/pool")["value"] == "9"
        assert await page.focused() == "history-back"


@pytest_twisted.ensureDeferred
async def test_deleting_a_folder_says_what_the_service_made_of_it(node: Node, browser: Browser) -> None:
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        keys = await open_keys(browser, node)
        page = keys.page
        await FolderPage(keys).follow_link("shop/")
        await page.click("delete-folder")
        await keys.answer("yes")
        await page.until_text("delete-services", "shop has refused “pool”")
        assert await level_of(page, "folder-message") == "none", "“Deleted” is not green"

        await page.click("undo-folder")
        await keys.answer("yes")
        await until_recovered(page, element="delete-services")
        assert await level_of(page, "folder-message") == "none"


@pytest.mark.parametrize("button", ["undo", "go-back"])
@pytest_twisted.ensureDeferred
async def test_changes_says_what_the_service_made_of_an_undo(node: Node, browser: Browser, button: str) -> None:
    broken = send(node, "PUT", "/kv/shop/pool", b"many")["revision"]
    repaired = send(node, "PUT", "/kv/shop/pool", b"9")["revision"]
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        keys = await open_keys(browser, node)
        page = keys.page
        await FolderPage(keys).follow_link("shop/")
        await page.click("folder-changes")
        await page.until_text("recent-hint", "As of")
        await page.click(f"undo-{repaired}" if button == "undo" else f"go-back-{broken}")
        await keys.answer("yes")
        await until_refusal(page, "shop has refused “shop/pool”: expected int", element="recent-services")
        assert await level_of(page, "recent-message") == "none", "the outcome is not green"

        newest = f"undo-{stored(node, 'shop/pool')['revision']}"
        await page.until(f"document.getElementById('{newest}') !== null")
        await page.click(newest)
        await page.until("document.getElementById('question').open")
        assert await page.text("recent-services") == "", "the remarks disappear with their message"
        await keys.answer("yes")
        await until_recovered(page, element="recent-services")
        assert await level_of(page, "recent-message") == "none"


@pytest_twisted.ensureDeferred
async def test_a_large_undo_reports_a_service_beyond_its_preview(node: Node, browser: Browser) -> None:
    apply(node, "staging/", {"blog/title": "News", "shop/pool": "8"})
    revision = stored(node, "staging/shop/pool")["revision"]
    publish(node, "shop", "a", record(prefixes=("staging/shop/",), revision=1, newest_revision=1, checked_revision=1))
    keys = await open_keys(browser, node)
    page = keys.page
    await page.evaluate(CUT_PREVIEWS)
    await page.click("to-recent")
    await page.until_text("recent-hint", "As of")
    await page.click(f"undo-{revision}")
    await page.until_text("question-changes", "staging/blog/title")
    assert "pool" not in await page.text("question-changes")
    await keys.answer("yes")
    await until_remarks(page, WAITS, element="recent-services")


@pytest_twisted.ensureDeferred
async def test_a_copy_that_skips_a_key_stays_a_warning(node: Node, browser: Browser) -> None:
    apply(node, "staging/", {"banner": "hello"})
    send(node, "PUT", "/kv/staging/session?ttl=1h", b"1")
    publish(node, "shop", "a", OLD)
    keys = await begin(browser, node, "copy")
    await preview(keys, "shop/")
    await keys.page.click("pair-write")
    await until_remarks(keys.page, WAITS, element="folder-services")
    assert await level_of(keys.page, "pair-outcome") == "warn"


@pytest_twisted.ensureDeferred
async def test_only_a_report_after_the_save_counts(node: Node, browser: Browser) -> None:
    publish(node, "shop", "a", OLD)
    keys = await open_pool(browser, node)
    page = keys.page
    for write in (lambda: keys.edit("9"), keys.delete):
        revision = revision_in(await write())
        await until_remarks(page, WAITS)
        await confirm(page, node, revision)
        await until_remarks(page, up_to_date())
        assert await level_of(page, "value-message") == "none"

    await page.click("key-undo")
    await keys.answer("yes")
    await page.until("document.activeElement.id === 'edit'")
    await until_remarks(page, WAITS)
    assert await keys.value() == "9"
    await keys.delete()

    await keys.begin_new("shop/pool", "10")
    assert await page.text("key-remarks") == ""
    await keys.choose_expiry("after", "1h")
    await keys.click("save", "Created")
    await until_remarks(page, ["warn", "shop ignores this key, because it expires."], WAITS)
    assert not await keys.is_visible("key-undo")

    await keys.create("blog/title", "News")
    assert await page.text("key-remarks") == ""
    assert await level_of(page, "value-message") == "none"
    assert not await keys.is_visible("key-undo")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_service_that_vanishes_is_named_and_the_save_can_be_undone(node: Node, browser: Browser) -> None:
    keys = await open_pool(browser, node)
    page = keys.page
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        await keys.edit("many")
        await until_refusal(page, "shop has refused this: expected int")
    await read_services_now(page)
    await until_remarks(page, HAS_VANISHED)
    await page.click("key-undo")
    await keys.answer("yes")
    await page.until_text("value-text", "8")


@pytest_twisted.ensureDeferred
async def test_the_line_follows_the_card_through_a_deploy(node: Node, browser: Browser) -> None:
    keys = await open_pool(browser, node)
    page = keys.page
    for instance in "abc":
        publish(node, "<b>shop", instance, OLD)
    revision = revision_in(await keys.edit("9"))
    await confirm(page, node, revision, "abc", "<b>shop")
    await until_remarks(page, up_to_date(3, "<b>shop"))

    for instance in "ab":
        send(node, "DELETE", f"/kv/{record_key('<b>shop', instance)}")
    publish(node, "<b>shop", "d", record(state=InstanceState.STARTING, checked_revision=revision))
    await until_remarks(page, ["warn", "<b>shop: Not up to date, 1 of 2 instances that report are current."])
    await confirm(page, node, revision, "cd", "<b>shop")
    await until_remarks(page, up_to_date(2, "<b>shop"))
    assert await level_of(page, "key-services") == "ok"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_service_with_only_a_crash_left_is_red_beside_a_green_one(node: Node, browser: Browser) -> None:
    keep(node, *crash("worker", "a", 1))
    publish(node, "shop", "a", OLD)
    keys = await open_pool(browser, node)
    await confirm(keys.page, node, revision_in(await keys.edit("9")))
    crashed = ["bad", "worker: Crashed, no instance runs. Crashed: the program ended with status 1"]
    await until_remarks(keys.page, crashed, up_to_date())
    assert await level_of(keys.page, "key-services") == "bad"


@pytest_twisted.ensureDeferred
async def test_a_save_waits_for_no_read_of_the_records(node: Node, browser: Browser) -> None:
    keys = await open_pool(browser, node)
    await keys.page.evaluate(HOLD_READS)
    await keys.begin_edit("9")
    known = set(keys.page.requests)
    await keys.click("save", "Saved")
    sent = [url for number, url in keys.page.requests.items() if number not in known]
    write = next(index for index, url in enumerate(sent) if "?forward" in url)
    assert [url for url in sent[:write] if "prefix=rollout" in url] == []


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_exception_with_the_saved_value_is_red_although_another_instance_serves(
    node: Node, browser: Browser
) -> None:
    keys = await open_pool(browser, node)
    with Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv, kv.settings(Shop, "shop/", service="shop"):
        with pytest.raises(ZeroDivisionError), kv.settings(Shop, "shop/", service="shop") as live:
            wait_for(lambda: kv.count("rollout/") == 2, "both records")
            await keys.edit("0")
            live.sync()
            divmod(1, live.current.pool)
        text = "shop: Crashed, 1 of 1 instances that report are current."
        await until_remarks(keys.page, ["bad", f"{text} Crashed: the program ended with ZeroDivisionError"])


@pytest_twisted.ensureDeferred
async def test_a_lost_instance_keeps_a_save_amber_until_it_is_forgotten(node: Node, browser: Browser) -> None:
    keys = await open_pool(browser, node)
    publish(node, "shop", "a", OLD)
    key, value = registration("shop", "b", revision=1)
    keep(node, key, value)
    revision = revision_in(await keys.edit("9"))
    await confirm(keys.page, node, revision)
    await keys.page.until_text("key-remarks", "shop: Not up to date, 1 of 2 instances that report are current, 1 lost")
    assert "Revision 1 may still run there." in await keys.page.text("key-remarks")
    assert await level_of(keys.page, "key-services") == "warn"
    send(node, "DELETE", f"/kv/{key}")
    await confirm(keys.page, node, revision)
    await until_remarks(keys.page, up_to_date())


@pytest_twisted.ensureDeferred
async def test_a_value_that_was_already_stored_is_followed_too(node: Node, browser: Browser) -> None:
    publish(node, "shop", "a", OLD)
    keys = await open_pool(browser, node)
    keys.page.expect_errors("status of 412")
    await keys.begin_edit("9")
    revision = send(node, "PUT", "/kv/shop/pool", b"9")["revision"]
    await keys.click("save", "This value is already stored")
    await confirm(keys.page, node, revision)
    await until_remarks(keys.page, up_to_date())


@pytest_twisted.ensureDeferred
async def test_an_error_in_on_change_is_red_until_a_call_succeeds(node: Node, browser: Browser) -> None:
    with (
        Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv,
        kv.settings(Shop, "shop/", service="shop", on_change=lambda shop: 1 / shop.pool),
    ):
        keys = await open_pool(browser, node)
        await keys.edit("0")
        revision = stored(node, "shop/pool")["revision"]
        reason = f"on_change has raised ZeroDivisionError for revision {revision}"
        await until_remarks(keys.page, ["bad", f"shop: Failed, 0 of 1 current. {STILL_SERVES}{reason}"])
        await keys.edit("9")
        await until_recovered(keys.page)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_names_and_reasons_stay_text(browser: Browser, nodes: FakeNodes) -> None:
    hostile = " ".join(text for text in TEXTS if text.isascii() and text.isprintable() and "<" in text)[:500]
    key = "shop/<img src=x>"
    nodes.put(key)
    fields = {"refused_keys": (key,), "refused_reasons": (hostile,), "checked_revision": 10**6, "reason": hostile}
    nodes.put(record_key("<b>shop", "a"), record(**REFUSED | fields), ttl_ms=LONG_TTL_S * 1000)
    keys = await KeysPage.open_key(browser, nodes, key)
    page, expected = keys.page, f"<b>shop has refused this: {hostile}"
    await until_remarks(page, ["bad", expected])
    await keys.edit("other")
    reason = f"Still serves with earlier settings. The newest are invalid: {hostile}"
    await until_remarks(page, ["bad", f"<b>shop: Failed, 0 of 1 current. {reason}"], ["bad", expected])
    nodes.put(record_key("<b>shop", "a"), record(**REFUSED | fields, warning=repr(key)), ttl_ms=LONG_TTL_S * 1000)
    await read_services_now(page)
    warning = f"<b>shop warns: {key!r}"
    await page.until_text("key-remarks", warning)
    await FolderPage(keys).follow_link("shop/")
    assert await row_marks(page) == {"<img src=x>": expected + warning}
    assert await page.evaluate("document.querySelectorAll('.remarks :not(p, span)').length") == 0
    assert await page.evaluate(f"window.{MARKER}") is None


@pytest_twisted.ensureDeferred
async def test_an_idle_view_sends_only_the_reads_of_the_header(node: Node, browser: Browser) -> None:
    before = stored(node, "shop/pool")["revision"]
    publish(node, "shop", "a", record(**BLAMES_POOL, revision=1, newest_revision=before, checked_revision=before))
    keys = await open_pool(browser, node)
    page = keys.page
    await page.until(f"{FOLLOWING} && document.getElementById('last-change').textContent !== ''")
    await page.until_text("key-remarks", "has refused")
    await keys.tree_loaded()
    await page.evaluate(f"{COUNT_PAUSES}; document.dispatchEvent(new Event('visibilitychange'))")

    async def assert_idle() -> None:
        await page.evaluate("pauses.length = 0")
        known = set(page.requests)
        await page.until("pauses.length >= 10")
        assert set(await page.evaluate("pauses")) == {IDLE_PAUSE_MS}
        sent = {url for number, url in page.requests.items() if number not in known}
        assert len(sent) == 1
        assert sent.pop().endswith("kv?prefix=rollout%2F&contains=%2Flock%2F&limit=1000&stale=true")

    await assert_idle()
    # The instance never responds to this save, so the quick reads must end by themselves.
    await keys.edit("9")
    await page.until_text("key-remarks", "shop: Failed")
    await page.until(f"pauses.includes(1000) && pauses.at(-1) === {IDLE_PAUSE_MS}")
    await keys.tree_loaded()
    await assert_idle()


async def open_green(browser: Browser, node: Node) -> tuple[Page, int]:
    """Return a page whose save is green, and the revision of that save."""
    publish(node, "shop", "a", OLD)
    keys = await open_pool(browser, node)
    revision = revision_in(await keys.edit("9"))
    await confirm(keys.page, node, revision)
    await until_remarks(keys.page, up_to_date())
    return keys.page, revision


async def redrawn_remarks(page: Page) -> list[list[str]]:
    await read_services_now(page)
    return await page.evaluate(lines_of("document.getElementById('key-remarks')"))


@pytest.mark.parametrize("response", [READ_FAILS, READ_HANGS], ids=["fails", "hangs"])
@pytest_twisted.ensureDeferred
async def test_green_ends_if_the_records_cannot_be_read(node: Node, browser: Browser, response: str) -> None:
    page, _ = await open_green(browser, node)
    await replace_reads(page, response)
    await skip_time(page, SETTLING_S)
    await until_remarks(page, UNREAD)


@pytest_twisted.ensureDeferred
async def test_green_does_not_outlast_a_sleep_of_the_machine(node: Node, browser: Browser) -> None:
    page, _ = await open_green(browser, node)
    await replace_reads(page, READ_HANGS)
    await skip_time(page, 60, "Date")
    assert await redrawn_remarks(page) == [UNREAD]


@pytest_twisted.ensureDeferred
async def test_a_report_that_grows_old_is_read_again_soon_and_ends_green_without_a_read(
    node: Node, browser: Browser
) -> None:
    page, revision = await open_green(browser, node)
    await page.evaluate(f"{STOP_CLOCKS}; {COUNT_PAUSES}")

    async def next_pauses() -> set[int]:
        await read_services_now(page)
        await page.evaluate("pauses.length = 0")
        await page.until("pauses.length >= 3")
        return set(await page.evaluate("pauses"))

    await confirm(page, node, revision)
    await next_pauses()
    assert await next_pauses() == {IDLE_PAUSE_MS}
    await skip_time(page, 11)
    await page.evaluate(AGE_RECORDS_BY_11_S)
    assert await next_pauses() == {1000}, "after the usual pause, a healthy instance would lose its green"
    assert await redrawn_remarks(page) == [up_to_date()]
    await replace_reads(page, READ_HANGS)
    await skip_time(page, 4)
    silent = "shop: Not up to date, 0 of 1 current. No report has arrived for 15 s or longer."
    assert await redrawn_remarks(page) == [["warn", silent]]


@pytest_twisted.ensureDeferred
async def test_in_a_low_window_the_value_shrinks_before_a_remark_is_cut(node: Node, browser: Browser) -> None:
    page, revision = await open_green(browser, node)
    await page.resize(1280, 620)
    publish(
        node, "shop", "a", record(newest_revision=revision, checked_revision=revision, ineffective_keys=("shop/pool",))
    )
    await page.until_text("key-remarks", "This change has no effect on shop.")
    assert await page.evaluate(CUT_OFF_PX) == 0


@pytest_twisted.ensureDeferred
async def test_neither_view_is_green_while_on_change_hangs(node: Node, browser: Browser) -> None:
    may_return = threading.Event()
    with (
        Client(f"http://127.0.0.1:{node.http_port}", token=TOKEN) as kv,
        kv.settings(Shop, "shop/", service="shop", on_change=lambda shop: shop.pool == 8 or may_return.wait(120)),
    ):
        keys = await open_pool(browser, node)
        page, services = keys.page, ServicesPage(keys.page)
        revision = revision_in(await keys.edit("9"))
        reason = f"on_change has not applied revision {revision}"
        await until_remarks(page, ["warn", f"shop: Not up to date, 0 of 1 current. {reason}"])
        await page.click("to-services")
        await services.until_heads(["shop", "Not up to date", "0 of 1 current"])
        await page.until_text("services-list", reason)
        may_return.set()
        await services.until_heads(["shop", "Up to date", "1 of 1 instances that report are current"])
        await until_remarks(page, up_to_date())


@contextmanager
def running_instance(node: Node, folder: Path, *options: str) -> Iterator[None]:
    program = [sys.executable, "-c", "import time; time.sleep(600)"]
    run = ["run", "shop/", *options, "--service", "shop", "--rollback", "100ms", "--", *program]
    messages = folder / "messages"
    messages.touch()
    instance = begin_process([*CLOUDCTL, "-s", node.address, *run], folder, messages, messages, AUTH_TOKEN=TOKEN)
    try:
        yield
    finally:
        instance.terminate()
        instance.wait(START_LIMIT_S)


@pytest_twisted.ensureDeferred
async def test_a_save_with_an_overridden_key_is_grey(node: Node, browser: Browser, tmp_path: Path) -> None:
    apply(node, "staging/", {"pool": "7"})
    with running_instance(node, tmp_path, "--override", "staging/"):
        table = FolderPage(await open_keys(browser, node))
        page = table.page
        await page.click("to-services")
        await ServicesPage(page).until_heads(["shop", "Up to date", "1 of 1 current, health not checked"])
        await table.follow_link("shop/")
        await page.click("folder-edit")
        await table.change("pool", "9")
        await table.change("host", "db-2")
        await table.save()
        await page.until_text("folder-services", "The change of “pool” has no effect on shop.")
        assert await page.evaluate("document.querySelector('#folder-services [data-level=ok]')") is None


@pytest_twisted.ensureDeferred
async def test_both_views_follow_the_health_after_the_trial(node: Node, browser: Browser, tmp_path: Path) -> None:
    statuses = [200]
    with (
        ThreadedServer(lambda _request: Reply(statuses[-1])) as server,
        running_instance(node, tmp_path, "--health", server.url),
    ):
        keys = await open_keys(browser, node)
        page, services = keys.page, ServicesPage(keys.page)
        await page.click("to-services")
        await services.until_heads(["shop", "Up to date", "1 of 1 current"])
        await keys.select("shop/pool")
        await keys.edit("9")
        green = ["ok", "shop: Up to date, 1 of 1 current."]
        await until_remarks(page, green)

        statuses.append(503)
        await page.click("to-services")
        await services.until_heads(["shop", "Unhealthy", "0 of 1 current"])
        reason = "the program is not healthy (HTTP status 503)"
        await until_remarks(page, ["bad", f"shop: Unhealthy, 0 of 1 current. Runs, but may not serve: {reason}"])
        statuses.append(200)
        await services.until_heads(["shop", "Up to date", "1 of 1 current"])
        await until_remarks(page, green)


@pytest_twisted.ensureDeferred
async def test_a_silent_instance_keeps_a_save_amber_and_then_grey(node: Node, browser: Browser) -> None:
    keys = await open_pool(browser, node)
    publish(node, "shop", "a", OLD)
    publish(node, "shop", "b", OLD, ttl_s=44)
    revision = revision_in(await keys.edit("9"))
    await until_remarks(keys.page, WAITS)
    await confirm(keys.page, node, revision)
    text = "shop: Not up to date, 1 of 2 instances that report are current. No report has arrived for 15 s or longer."
    await until_remarks(keys.page, ["warn", text])
    assert await level_of(keys.page, "key-services") == "warn"

    publish(node, "shop", "b", OLD, ttl_s=1)
    await skip_time(keys.page, 44)
    await keys.page.until_text("key-remarks", "shop: b stopped reporting without confirming this save.")
    assert await level_of(keys.page, "key-services") == "none"
    await confirm(keys.page, node, revision, "ab")
    await until_remarks(keys.page, up_to_date(2))


@pytest_twisted.ensureDeferred
async def test_a_saved_key_that_no_service_reads_is_named(node: Node, browser: Browser) -> None:
    publish(node, "shop", "a", OLD)
    table = FolderPage(await open_keys(browser, node))
    await table.page.click("folder-show")
    await table.page.click("folder-edit")
    await table.change("shop/pool", "9")
    await table.add("shp/mode", "fast")
    revision = revision_in(await table.save())
    await confirm(table.page, node, revision)
    unread = ["none", "No service that this page sees reads shp/mode."]
    await until_remarks(table.page, up_to_date(level="none"), unread, element="folder-services")
    send(node, "DELETE", "/kv/shp/mode")
