"""The changes that the card of a failed or crashed service lists, and their undo."""

import json
from datetime import datetime
from math import ceil

import pytest
import pytest_twisted

from minicloud.client.services.records import InstanceState
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import values_in
from tests.dashboard.support.readability import assert_readable
from tests.dashboard.support.real_node import MARKUP, TOKEN, labelled, new_token, open_view, send
from tests.dashboard.support.services_page import EXAMPLES, FAILED, crash, item_of, keep, publish, record, skip_time
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

CHANGES_OF = """Promise.all(["overview", "changes"].map((name) => import(`/static/services/${name}.js`)))
    .then(([{servicesIn}, {listChanges, needsStart, queryOf}]) => {
        const withoutEmpty = (fields) => Object.fromEntries(Object.entries(fields).filter(([, value]) => value && value.length !== 0));
        const rowOf = (row) => ({
            revision: row.revision, prefix: row.prefix, keys: row.shown.map(({key}) => key),
            can_undo: row.canUndo, restorable: row.restorable,
            ...withoutEmpty({more_keys: row.moreKeys, is_cut: row.isCut, later_revision: row.laterRevision, lost: row.lost}),
            ...withoutEmpty({readers: row.readers.map(({name, isUpToDate}) => [name, isUpToDate])}),
            ...(row.beforeCrashS !== null && {before_crash_s: row.beforeCrashS}),
        });
        window.changesOf = (items, {history, page_size: size = Infinity, unreadable = []}) => {
            const {true: [service], false: others = []} = Object.groupBy(servicesIn(items), ({name}) => name === "shop");
            const query = queryOf(service);
            if (query === null) return null;
            const pages = new Map(query.prefixes.filter((prefix) => !unreadable.includes(prefix)).map((prefix) => {
                const found = history.filter(({key, revision}) => key.startsWith(prefix) && revision > query.since).reverse();
                const versions = found.slice(0, size).map((version) => ({kind: "put", previous_kind: "put", time: null, ...version}));
                return [prefix, {versions, next_cursor: found.length > size ? "more" : null, complete_since: 0}];
            }));
            const {rows, hidden, cutPrefixes} = listChanges(service, query, pages, others);
            const remarks = withoutEmpty({hidden: hidden.length, cut_prefixes: cutPrefixes, needs_start: needsStart(service)});
            return {...query, rows: rows.map(rowOf), ...remarks};
        };
    })"""
ROWS = """[...document.querySelectorAll(".service-changes li")]
    .map((row) => [...row.querySelectorAll("p:not(.hint), button")].map((part) => part.textContent))"""
"""The keys, the remarks and the buttons of each row."""
REPLACE_RESPONSES = """{
    const {fetch} = window;
    window.replaced = {};
    window.fetch = (path, options) => replaced[path.split("?")[0]]?.() ?? fetch(path, options);
}"""
"""A test can then set a function such as ``replaced.history``, which responds instead of the node."""


@pytest.fixture
def node(shared_node: Node) -> Node:
    send(shared_node, "DELETE", "/kv?prefix=rollout/")
    return shared_node


def change(node: Node, values: dict[str, str], *deleted: str, **headers: str) -> int:
    body = json.dumps({"values": values, "delete": deleted}).encode()
    path = "/apply?merge&prefix=&raw_prefix"
    return send(node, "POST", path, body, Content_Type="application/json", **headers)["revision"]


def failed(passed: int, newest: int, *prefixes: str, **fields: object) -> bytes:
    revisions = {"passed_read_revision": passed, "newest_revision": newest, "checked_revision": newest}
    return record(**FAILED | revisions | fields, revision=passed, prefixes=prefixes)


async def open_services(browser: Browser, node: Node, token: str = TOKEN) -> Page:
    return (await open_view(browser, node, "services", token)).page


async def until_rows(page: Page, *rows: list[str]) -> None:
    await page.until(f"JSON.stringify({ROWS}) === JSON.stringify({json.dumps(rows)})")


def count_requests(page: Page, part: str) -> int:
    return sum(part in url for url in page.requests.values())


@pytest_twisted.ensureDeferred
async def test_the_page_lists_the_same_changes_as_cloudctl(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.evaluate(CHANGES_OF)
    for example in EXAMPLES["changes"]:
        arguments = json.dumps([[item_of(key) for key in example["keys"]], example])
        assert await page.evaluate(f"changesOf(...{arguments})") == example["changes"], example["what"]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_one_change_is_undone_and_the_others_stay(node: Node, browser: Browser) -> None:
    passed = change(node, {"shop/pool": "5", "blog/title": "old", "shared/password": "first-secret"})
    bad = change(node, {"shop/pool": "ten", "blog/title": "new"}, Minicloud_Note="%3Cimg%20src=x%3E%20100%25%20%C3%BC")
    good = change(node, {"shared/password": "second-secret"})
    publish(node, "shop", "a", failed(passed, good, "shared/", "shop/"))
    publish(node, "billing", "a", record(prefixes=("shared/",), newest_revision=good, checked_revision=good))
    page = await open_services(browser, node)
    shared = ["shared/password", "Undoing this also affects billing (up to date).", "Undo…"]
    await until_rows(page, ["shop/pool", "Undo…"], shared)
    text = await page.text("services-list")
    assert all(words in text for words in (f"Revision {bad} · ", f"by (admin) · “{MARKUP}”", "revert the commit"))
    assert "-secret" not in text
    assert all("keys_only=true" in url for url in page.requests.values() if "/history?" in url)
    await assert_readable(page, "shop/pool", "Undo…")

    await page.click_on(labelled(f"Undo: revision {bad} under shop/"))
    await page.until_text("question-changes", "shop/pool")
    await KeysPage(page).answer("yes")
    await page.until_text("services-list", "Changes to 1 key undone")
    await page.until_text("services-list", "Changed again in revision")
    values = [values_in(node, prefix) for prefix in ("shop/", "blog/", "shared/")]
    assert values == [{"pool": "5"}, {"title": "new"}, {"password": "second-secret"}]

    publish(node, "shop", "a", record())
    await until_rows(page)
    assert await page.evaluate("document.activeElement.localName") == "summary"
    assert "1 key undone" in await page.text("services-list")
    publish(node, "shop", "a", failed(passed, good, "shop/"))
    await page.until(f"{ROWS}.length > 0")
    assert "1 key undone" not in await page.text("services-list"), "that outcome is not about this failure"


@pytest_twisted.ensureDeferred
async def test_a_row_offers_only_an_undo_that_can_work(node: Node, browser: Browser) -> None:
    passed = change(node, {"mail/host": "a", "mail/port": "25", "old/port": "26"})
    first = change(node, {"mail/host": "b", "mail/new": "x"})
    moved = change(node, {"mail/port": "26"}, "old/port")
    last = change(node, {"mail/host": "c"})
    publish(node, "mail", "a", failed(passed, last, "mail/"))
    page = await open_services(browser, node)
    again = ["mail/host, mail/new (added)", f"Changed again in revision {last}."]
    put_back_host = "Restore mail/host as it was before…"
    await until_rows(page, [*again, put_back_host], ["mail/port", "Undo…"], ["mail/host", "Undo…"])

    page.expect_errors("status of 409")
    await page.click_on(labelled(f"Undo: revision {moved} under mail/"))
    for key, revision in (("mail/port", moved), ("mail/host", first)):
        await page.click_on(labelled(f"Restore {key} as it was before: revision {revision}"))
        await KeysPage(page).answer("yes")
        await page.until_text("services-list", "Restored at revision")
    assert values_in(node, "mail/") == {"host": "a", "port": "25", "new": "x"}

    newest = change(node, {"mail/port": "27"})
    lapsed = {"state": InstanceState.REFUSED, "lapsed_keys": ("mail/port",), "reason": "<b>'mail/port' now expires"}
    publish(node, "mail", "a", failed(newest - 1, newest, "mail/", **lapsed))
    await page.until_text("services-list", "An undo cannot help: <b>'mail/port' now expires")
    await until_rows(page, ["mail/port"])

    publish(node, "mail", "a", failed(newest - 1, newest, "mail/", "vault/"))
    await until_rows(page, ["mail/port", "Undo…"])
    await KeysPage(page).switch_token(new_token(node, name="viewer", prefixes=["mail/", "rollout/"], read_only=True))
    await until_rows(page, ["mail/port"])
    assert "Your token may not read the changes under vault/." in await page.text("services-list")


@pytest_twisted.ensureDeferred
async def test_a_crashed_service_lists_its_last_changes_and_needs_a_start(node: Node, browser: Browser) -> None:
    revisions = [change(node, {f"jobs/{number:02}": "x"}) for number in range(12)]
    (version,) = send(node, "GET", "/history/jobs/06")["versions"]
    began_at = ceil(datetime.fromisoformat(version["time"]).timestamp()) + 90
    keep(node, *crash("jobs", "a", revisions[6], prefixes=("jobs/",), began_at=began_at))
    page = await open_services(browser, node)
    rows = [[f"jobs/{number:02} (added)", "Undo…"] for number in range(12)]
    await until_rows(page, *rows[2:7], ["2 more changes in between. See Changes under jobs/."], *rows[9:])
    text = await page.text("services-list")
    assert all(words in text for words in ("The cause may be none of them.", "start the service again"))
    assert (text.count("before the crash"), "1 min 30 s before the crash" in text) == (5, True)

    await page.click_on("document.querySelector('.service-changes li a[href^=\"#recent\"]')")
    await page.until_text("recent-log", "jobs/08")
    change(node, {"jobs/12": "x"})
    await page.click("to-services")
    await page.until_text("services-list", "jobs/12")


@pytest_twisted.ensureDeferred
async def test_the_history_is_read_only_after_news_and_its_rows_stay(node: Node, browser: Browser) -> None:
    passed, bad = (change(node, {"news/pool": value}) for value in ("5", "ten"))
    publish(node, "news", "a", failed(passed, bad, "news/"))
    page = (await open_view(browser, node, "cluster")).page
    await page.until_text("services-mark", "1")
    assert count_requests(page, "/history?") == 0
    await page.click("to-services")
    undo = labelled(f"Undo: revision {bad} under news/")
    await page.until(undo)
    await page.evaluate(f"{undo}.focus(); {REPLACE_RESPONSES}")
    publish(node, "news", "a", failed(passed, bad, "news/", checked_revision=bad + 1, reason="a later report"))
    await page.until_text("services-list", "a later report")
    assert count_requests(page, "/history?") == 1

    await page.evaluate("replaced.history = () => Promise.reject(new TypeError())")
    publish(node, "news", "a", failed(passed, change(node, {"news/a": "x"}), "news/"))
    await page.until_text("services-list", "The changes under news/ may be out of date. The node did not respond.")
    await until_rows(page, ["news/pool", "Undo…"])
    await page.evaluate("delete replaced.history")
    await skip_time(page, 10)
    await until_rows(page, ["news/pool", "Undo…"], ["news/a (added)", "Undo…"])
    assert await page.evaluate(f"document.activeElement === {undo}")


@pytest_twisted.ensureDeferred
async def test_the_list_says_what_the_history_lacks(node: Node, browser: Browser) -> None:
    passed = change(node, {"big/key": "old"})
    change(node, {"big/key": "new"})
    send(node, "POST", "/forget?key=big/key")
    change(node, {f"many/{number:04}": "x" for number in range(1001)})
    publish(node, "big", "a", failed(passed, passed + 9, "big/", "many/"))
    page = await open_services(browser, node)
    await page.until_text("services-list", "The history has lost the earlier value of big/key.")
    assert (await page.evaluate(ROWS))[0] == ["big/key", "The history has lost the earlier value of big/key."]
    text = await page.text("services-list")
    assert all(words in text for words in ("and at least 997 more", "Older changes under many/ did not fit"))
    assert "is incomplete" not in text

    without_deletes = json.dumps({"versions": [], "next_cursor": None, "complete_since": passed + 1})
    await page.evaluate(f"{REPLACE_RESPONSES}; replaced.history = () => Response.json({without_deletes})")
    publish(node, "big", "a", failed(passed, passed + 9, "big/"))
    await page.until_text("services-list", "No change was found in the history.The history under big/ is incomplete")
