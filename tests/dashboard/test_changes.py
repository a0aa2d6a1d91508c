"""The Changes view, and forgetting the token. One real node that needs a token for reads serves all tests."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from urllib.parse import quote

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.real_node import (
    MARKUP,
    TOKEN,
    labelled,
    new_token,
    node_with_token,
    open_view,
    send,
    stored,
    until_diff,
)
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

UNAUTHORIZED = "status of 401"
ENTRIES = "[...document.querySelectorAll('#recent-log > li')]"


@pytest.fixture(scope="module")
def node(running_browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with node_with_token(tmp_path_factory.mktemp("node"), auth_reads=True) as node:
        yield node


def apply(node: Node, prefix: str, values: dict[str, str], token: str = TOKEN, note: str = "a note") -> int:
    """Make the prefix equal to the values, and return the revision."""
    body = json.dumps({"values": values}).encode()
    headers = {"Content_Type": "application/json", "Minicloud_Note": quote(note)}
    return send(node, "POST", f"/apply?prefix={prefix}", body, token, **headers)["revision"]


async def open_log(browser: Browser, node: Node, prefix: str, *revisions: int) -> Page:
    page = (await open_view(browser, node, "recent")).page
    await page.until(f"{ENTRIES}.length > 0")
    await page.fill("recent-prefix", prefix)
    await page.press("Enter")
    await until_revisions(page, *revisions)
    return page


async def until_revisions(page: Page, *revisions: int) -> None:
    """Wait until the log has exactly these entries."""
    titles = ";".join(f"Revision {revision}" for revision in revisions)
    await page.until(f"{ENTRIES}.map((entry) => entry.querySelector('h3').textContent).join(';') === '{titles}'")


async def texts(page: Page, selector: str) -> list[str]:
    return await page.evaluate(f"[...document.querySelectorAll('{selector}')].map((one) => one.textContent)")


@pytest_twisted.ensureDeferred
async def test_the_changes_need_a_token_and_bring_a_deleted_key_back(browser: Browser, node: Node) -> None:
    path = f"/kv/{quote(MARKUP)}"
    send(node, "PUT", path, MARKUP.encode())
    revision = send(node, "DELETE", path, Minicloud_Note=quote(f"by mistake {MARKUP}"))["revision"]
    keys = await open_view(browser, node, "recent", token="")
    page = keys.page
    page.expect_errors(UNAUTHORIZED)
    await keys.wait_for("sign-in")
    await keys.enter_token(TOKEN)
    await page.until_text("recent-log", f"by mistake {MARKUP}{MARKUP}deleted")
    await page.click_on(labelled(f"Undo: revision {revision}"))
    await until_diff(page, "question-changes", "", MARKUP)
    await keys.answer("yes")
    await keys.message("Changes to 1 key undone", "recent-message")
    assert stored(node, quote(MARKUP))["value"] == MARKUP


@pytest_twisted.ensureDeferred
async def test_late_rights_do_not_erase_a_prefix_that_is_being_typed(browser: Browser, node: Node) -> None:
    revision = apply(node, "typed/", {"host": "db1"})
    apply(node, "other/", {"host": "db2"})
    keys = await open_view(browser, node, "recent")
    page = keys.page
    await page.until(f"{ENTRIES}.length > 0")
    requests = await Requests.intercept(keys)
    await requests.hold("path.endsWith('/rights')")
    await keys.enter_token(TOKEN)
    await requests.until_held()
    await page.fill("recent-prefix", "typed/")
    await requests.release()
    assert await page.evaluate("document.getElementById('recent-prefix').value") == "typed/"
    await page.press("Enter")
    await until_revisions(page, revision)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_revision_is_one_entry_with_old_and_new_values_and_is_undone_whole(
    browser: Browser, node: Node
) -> None:
    first = apply(node, "site/", {"host": "db1 in Paris", "port": "5432"})
    script = new_token(node, name="script")
    second = apply(node, "site/", {"host": "db2 in Paris", "pool": "10"}, script, "db1 is full")
    page = await open_log(browser, node, "site/", second, first)
    newest = "#recent-log > :first-child"
    (head,) = await texts(page, f"{newest} .log-head")
    assert "script" in head
    assert "3 keys" in head
    assert await texts(page, f"{newest} > p") == ["db1 is full"]
    assert sorted(await texts(page, f"{newest} .change > p")) == [
        "site/hostchanged",
        "site/poolwritten; had no permanent value",
        "site/portdeleted",
    ]
    assert sorted(await texts(page, f"{newest} .line.removed")) == ["5432", "db1 in Paris"]
    assert sorted(await texts(page, f"{newest} .line.added")) == ["10", "db2 in Paris"]
    assert await texts(page, f"{newest} mark") == ["db1", "db2"]

    await page.click_on(f"document.querySelector('{newest} .log-head button')")
    await until_revisions(page, second)
    await page.click_on(labelled(f"Undo: revision {second}"))
    await page.until_text("question-text", "This changes 3 keys: it restores 2 and deletes 1.")
    await page.click("answer-yes")
    await page.until_text("recent-message", "Changes to 3 keys undone")
    items = send(node, "GET", "/kv?prefix=site/")["items"]
    assert {item["key"]: item["value"] for item in items} == {"site/host": "db1 in Paris", "site/port": "5432"}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_undo_leaves_out_a_key_that_has_changed_since_and_says_so_first(browser: Browser, node: Node) -> None:
    first = apply(node, "part/", {"a": "1", "b": "1"})
    wrong = apply(node, "part/", {"a": "2", "b": "2"})
    later = apply(node, "part/", {"a": "2", "b": "3"})
    page = await open_log(browser, node, "part/", later, wrong, first)
    page.expect_errors("status of 409")
    await page.click_on(labelled(f"Undo: revision {wrong}"))
    await page.until_text("question-warning", "Left out: part/b (changed since).")
    assert await page.text("answer-yes") == "Undo the rest"
    await page.click("answer-yes")
    await page.until_text("recent-message", "Changes to 1 key undone")
    assert (stored(node, "part/a")["value"], stored(node, "part/b")["value"]) == ("1", "3")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_undo_names_a_key_that_changes_during_the_question(browser: Browser, node: Node) -> None:
    wrong = apply(node, "race/", {"a": "1", "b": "1"})
    later = apply(node, "race/", {"a": "1", "b": "2"})
    page = await open_log(browser, node, "race/", later, wrong)
    page.expect_errors("status of 409")
    await page.click_on(labelled(f"Undo: revision {wrong}"))
    await page.until_text("question-warning", "Left out: race/b (changed since).")
    send(node, "PUT", "/kv/race/a?ttl=1h", b"brief")
    await page.click("answer-yes")
    await page.until_text("recent-message", "Nothing was undone. Left out: race/a (expires), race/b")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_large_revision_hides_neither_its_keys_nor_older_revisions(browser: Browser, node: Node) -> None:
    oldest = apply(node, "many/", {"first": "1"})
    large = apply(node, "many/large/", {f"{number:02}": "v" for number in range(70)})
    newest = send(node, "PUT", "/kv/many/first", b"2")["revision"]
    page = await open_log(browser, node, "many/", newest, large, oldest)
    links = "#recent-log > :nth-child(2) .key-link"
    assert len(await texts(page, links)) == 5
    assert await texts(page, ".more-keys") == ["65 more"]

    await page.click_on(labelled(f"Undo: revision {large}"))
    await page.until_text("question-text", "This changes 70 keys.")
    assert len(await texts(page, "#question-changes .change")) == 70
    await page.click("answer-no")

    await page.evaluate(f"{ENTRIES}[1].lastChild.focus()")
    await page.press("Enter")
    await page.until(f"{ENTRIES}[1].lastChild.hidden")
    shown = await texts(page, links)
    assert sorted(shown) == [f"many/large/{number:02}" for number in range(70)]
    assert await page.evaluate("document.activeElement.textContent") == shown[5]


@pytest.mark.parametrize(
    ("changed", "deleted", "text"),
    [
        (5, 1, "1 more, deleted"),
        (5, 6, "6 more, all deleted"),
        (60, 2, "57 more, 2 deleted"),
        (1060, 1, "Over 1,045 more, perhaps some deleted"),
        (5, 1060, "Over 1,045 more, at least 1,045 deleted"),
    ],
)
@pytest_twisted.ensureDeferred
async def test_folded_keys_name_their_deletes(
    browser: Browser, node: Node, changed: int, deleted: int, text: str
) -> None:
    prefix = f"folded/{changed}-{deleted}/"
    kept = [f"a{number}" for number in range(changed)]
    first = apply(node, prefix, dict.fromkeys([*kept, *(f"b{number}" for number in range(deleted))], "1"))
    second = apply(node, prefix, dict.fromkeys(kept, "2"))
    page = await open_log(browser, node, prefix, second, first)
    assert (await texts(page, ".more-keys"))[0] == text


@pytest_twisted.ensureDeferred
async def test_the_log_loads_ten_large_revisions_at_a_time(browser: Browser, node: Node) -> None:
    # With 50 keys, a revision ends exactly where the node's page does.
    written = [apply(node, f"ten/{run}/", {str(number): "v" for number in range(50)}) for run in range(12)]
    revisions = written[::-1]
    page = await open_log(browser, node, "ten/", *revisions[:10])
    await page.until_text("recent-hint", "As of")
    assert await texts(page, ".more-keys") == ["45 more"] * 10
    await page.click("recent-older")
    await until_revisions(page, *revisions)
    await page.until("document.getElementById('recent-older').hidden")


@pytest_twisted.ensureDeferred
async def test_the_count_of_further_keys_follows_the_prefix_and_the_clicks(browser: Browser, node: Node) -> None:
    sizes = {"in": 130, "out": 40}
    values = {f"{part}/{number}": "v" for part, size in sizes.items() for number in range(size)}
    revision = apply(node, "counted/", values)
    page = await open_log(browser, node, "counted/in/", revision)
    for remaining in (125, 30):
        await page.click_on(labelled(f"{remaining} more: revision {revision}"))
    await page.until(f"{ENTRIES}[0].lastChild.hidden")
    assert len(set(await texts(page, "#recent-log .key-link"))) == 130


@pytest_twisted.ensureDeferred
async def test_a_change_deep_in_a_long_line_is_shown_and_stacked_on_a_narrow_screen(
    browser: Browser, node: Node
) -> None:
    first = apply(node, "long/", {"a": "word " * 1000 + "old"})
    second = apply(node, "long/", {"a": "word " * 1000 + "new"})
    page = await open_log(browser, node, "long/", second, first)
    (line,) = await texts(page, "#recent-log > :first-child .line.added")
    assert line == "word " * 24 + "4,760 equal characters" + "word " * 24 + "new"
    old, new = (f"{ENTRIES}[0].querySelector('.line.{kind}').getBoundingClientRect()" for kind in ("removed", "added"))
    assert await page.evaluate(f"{old}.top === {new}.top && {old}.right <= {new}.left")
    await page.resize(390, 700)
    await page.until(f"{old}.left === {new}.left && {old}.bottom <= {new}.top")
    assert await page.evaluate("document.documentElement.scrollWidth") <= 390


@pytest_twisted.ensureDeferred
async def test_a_short_change_takes_one_line(browser: Browser, node: Node) -> None:
    first = apply(node, "short/", {"a": "db1", "b": "one\ntwo"})
    second = apply(node, "short/", {"a": "db2", "b": "one\nthree"})
    page = await open_log(browser, node, "short/", second, first)
    is_beside = """(change) => [change.querySelector('.key-link').textContent,
        change.querySelector('.line').getBoundingClientRect().top < change.firstChild.getBoundingClientRect().bottom - 2]"""
    beside = await page.evaluate(f"[...{ENTRIES}[0].querySelectorAll('.change')].map({is_beside})")
    assert dict(beside) == {"short/a": True, "short/b": False}


@pytest_twisted.ensureDeferred
async def test_a_button_appears_for_new_changes_that_the_log_would_list(browser: Browser, node: Node) -> None:
    first = apply(node, "news/", {"a": "1"})
    page = await open_log(browser, node, "news/", first)
    requests = await Requests.intercept(KeysPage(page))
    await requests.replace("void (requests.checked = JSON.parse(new TextDecoder().decode(body)).revision)")
    send(node, "PUT", "/kv/elsewhere", b"1")
    unlisted = send(node, "PUT", "/kv/news/session?ttl=1h", b"1")["revision"]
    await page.until(f"requests.checked >= {unlisted}")
    await requests.until_finished()
    assert await page.evaluate("document.getElementById('recent-new').hidden")

    second = apply(node, "news/", {"a": "2"})
    await page.until("!document.getElementById('recent-new').hidden")
    await until_revisions(page, first)
    await page.click("recent-new")
    await until_revisions(page, second, first)
    assert await page.evaluate("document.getElementById('recent-new').hidden")


@pytest_twisted.ensureDeferred
async def test_the_header_names_the_token(browser: Browser, node: Node) -> None:
    keys = await open_view(browser, node, "cluster", new_token(node, name="deploy"))
    await keys.page.until_text("token-state", "deploy")
    await keys.switch_token(TOKEN)
    await keys.page.until_text("token-state", "(admin)")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_forgetting_the_token_clears_the_page_but_asks_before_it_loses_an_edit(
    browser: Browser, node: Node
) -> None:
    send(node, "PUT", "/kv/password", b"first-secret")
    keys = await open_view(browser, node, "recent")
    page = keys.page
    page.expect_errors(UNAUTHORIZED)
    await page.click("show-secrets")
    await page.until_text("recent-log", "first-secret")
    await keys.select("password")
    await keys.begin_edit("unsaved")
    await page.click_on("document.querySelector('#token-box summary')")
    await page.click("token-forget")
    await keys.answer("no")
    assert await keys.editor_text() == "unsaved"
    assert await page.text("token-state") == "(admin)"

    await page.fill("value", "first-secret")
    await keys.forget_token()
    await keys.wait_for("sign-in")
    assert "first-secret" not in await page.evaluate("document.body.textContent")
    assert await page.evaluate("sessionStorage.length") == 0
    assert not await page.evaluate("document.getElementById('edit').checkVisibility()")


@pytest_twisted.ensureDeferred
async def test_a_stray_line_break_is_shown_and_its_undo_keeps_the_focus(browser: Browser, node: Node) -> None:
    first = apply(node, "stray/", {"host": "db1"})
    second = apply(node, "stray/", {"host": "db1\n"})
    page = await open_log(browser, node, "stray/", second, first)
    await until_diff(page, "recent-log > :first-child", "db1", "db1↵")
    button = labelled(f"Undo: revision {second}")
    await page.evaluate(f"{button}.focus()")
    await page.press("Enter")
    await page.fill("question-note", "a slip")
    await page.press("Enter")
    await page.until(f"{ENTRIES}.length === 3 && document.activeElement === {button}")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_revisions_have_no_separators_so_that_cloudctl_takes_them(browser: Browser, node: Node) -> None:
    for _ in range(1000):
        send(node, "PUT", "/kv/filler", b"v")
    page = await open_log(browser, node, "high/", apply(node, "high/", {"a": "1"}))
    keys = KeysPage(page)
    await keys.select("high/a")
    await keys.edit("2")
    revision = stored(node, "high/a")["revision"]
    assert await page.text("value-message") == f"Saved at revision {revision}."
    await page.click("to-history")
    await page.until_text("version-diff", f"Revision {revision}")
    await page.click("to-recent")
    await page.click_on(labelled(f"Undo: revision {revision}"))
    await keys.answer("yes")
    await keys.message("Changes to 1 key undone", "recent-message")
    for part in ("key-panel", "recent", "question"):
        assert not re.search(r"\d,\d{3}", await page.text(part))
