"""The manual's search box and sidebar in a browser."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
import pytest_twisted

from minicloud.web.pages.docs import Docs
from minicloud.web.routes import pages
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.proxy import Proxy
from tests.dashboard.support.readability import assert_readable

pytestmark = pytest.mark.takes_turns

FIELD = "document.querySelector('.search input')"
IS_OPEN = "document.querySelector('.search-panel').checkVisibility()"
STATUS = "document.querySelector('.search-status').textContent"
MARKUP = "<img src=x onerror=alert(1)>"

PAGES = {
    "locks.md": f"# Locks\n\nA lock has a fence.\n\n## Fence\n\nIt stops a late writer.\n\n## {MARKUP}\n\nSay {MARKUP}.\n",
    "time.md": "# Time\n\nA clock may be late (or a+b).\n\n```sh\ncloudctl put --dry-run\n```\n",
    "many.md": "# Many\n\n" + "## Again\n\nOnce more.\n\n" * 25,
}


@pytest.fixture
def small_manual(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "README.md").write_text("# Start\n")
    (tmp_path / "docs").mkdir()
    for name, text in PAGES.items():
        (tmp_path / "docs" / name).write_text(text)
    docs = Docs(tmp_path / "docs")
    monkeypatch.setattr(pages, "shipped_docs", lambda: docs)


def docs_url(nodes: FakeNodes, name: str) -> str:
    return f"http://{nodes.address('node1')}/docs/{name}"


def index_requests(page: Page) -> list[str]:
    return [url for url in page.requests.values() if url.endswith(".json")]


async def search(page: Page, query: str) -> list[str]:
    """Type a query in place of the last one, and return the headings of the results."""
    await page.evaluate(f"{FIELD}.focus(), {FIELD}.select()")
    await page.type(query)
    await page.until(f"!['', 'Searching…'].includes({STATUS})")
    return await page.evaluate("[...document.querySelectorAll('.search-results strong')].map((one) => one.textContent)")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_manual_is_searched_behind_a_proxy_with_one_request(
    browser: Browser, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    proxy, url = make_proxy("pass")
    proxy.path = b"/minicloud/"
    base = url.replace("/dashboard", "/minicloud/docs/")
    page = await browser.open(base)
    await page.press("/")
    assert await page.evaluate(f"document.activeElement === {FIELD}")
    assert index_requests(page) == []
    await page.type("l")
    assert (await search(page, "lose a majority"))[0] == "Lose a majority"
    assert index_requests(page) == [f"{base}search.json"]
    loaded = page.next_load()
    await page.press("Enter")
    await loaded
    assert await page.evaluate("location.href") == f"{base}operations.md#lose-a-majority"
    await page.until("document.querySelector(':target')?.textContent === 'Lose a majority'")


@pytest_twisted.ensureDeferred
async def test_headings_rank_first_and_all_text_stays_text(
    browser: Browser, nodes: FakeNodes, small_manual: None
) -> None:
    page = await browser.open(docs_url(nodes, "time.md"))
    assert await search(page, "FENCE") == ["Fence", "Locks"]
    await assert_readable(page, "2 sections", "Fence")
    assert await search(page, "late  lock") == ["Locks", "Fence", MARKUP, "Time"]
    assert await search(page, "--dry-run") == ["Time"]
    assert (await search(page, "(or a+b"))[0] == "Time"
    assert await search(page, ".* [") == []
    assert (await page.evaluate(STATUS)).startswith("Nothing found.")
    assert len(await search(page, "again")) == 20
    assert await page.evaluate(STATUS) == "The best 20 of 25 sections"
    assert await search(page, MARKUP) == [MARKUP]
    assert await page.evaluate("document.querySelector('.search-passage').textContent") == f"Say {MARKUP}."
    assert await page.evaluate("document.querySelector('.search-passage mark').textContent") == MARKUP
    assert await page.evaluate("document.querySelector('.search img')") is None


@pytest_twisted.ensureDeferred
async def test_the_keyboard_chooses_a_result_and_closes_the_list(
    browser: Browser, nodes: FakeNodes, small_manual: None
) -> None:
    page = await browser.open(docs_url(nodes, "locks.md"))
    await search(page, "fence")
    await page.press("Escape")
    assert await page.evaluate(f"[{IS_OPEN}, {FIELD}.value]") == [False, "fence"]
    for key in ("ArrowDown", "ArrowDown", "ArrowDown", "ArrowUp"):
        await page.press(key)
    await page.press("Enter")
    await page.until(f"location.hash === '#fence' && !{IS_OPEN}")
    await page.press("/")
    assert await page.evaluate(IS_OPEN)
    for _ in range(3):
        await page.press("Tab")
    assert await page.evaluate(f"[{IS_OPEN}, document.activeElement.textContent]") == [False, "Dashboard"]


@pytest_twisted.ensureDeferred
async def test_an_index_that_fails_to_load_is_requested_again(
    browser: Browser, make_proxy: Callable[[str], tuple[Proxy, str]], small_manual: None
) -> None:
    proxy, url = make_proxy("pass")
    proxy.refuse = lambda request: b"502 Bad Gateway" if b"search.json" in request else None
    page = await browser.open(url.replace("/dashboard", "/docs/time.md"))
    assert await search(page, "fence") == []
    assert "could not be loaded" in await page.evaluate(STATUS)
    proxy.refuse = lambda request: None
    await page.press("Enter")
    await page.until(f"{STATUS} === '2 sections'")
    page.expect_errors("status of 502")


@pytest_twisted.ensureDeferred
async def test_the_results_fit_a_phone(browser: Browser, nodes: FakeNodes, small_manual: None) -> None:
    page = await browser.open(docs_url(nodes, "locks.md"), 390, 700)
    await search(page, "again")
    box = json.loads(
        await page.evaluate("JSON.stringify(document.querySelector('.search-panel').getBoundingClientRect())")
    )
    assert 0 <= box["left"] < box["right"] <= 390
    assert box["bottom"] <= 700


@pytest_twisted.ensureDeferred
async def test_the_sidebar_shows_the_last_page_in_its_group(browser: Browser, nodes: FakeNodes) -> None:
    title, names = list(pages.shipped_docs().groups.items())[-1]
    page = await browser.open(docs_url(nodes, names[-1]), 1280, 600)
    current = "document.querySelector('nav [aria-current]')"
    assert await page.evaluate(f"{current}.closest('ul').previousElementSibling.textContent") == title
    assert 0 < await page.evaluate(f"{current}.getBoundingClientRect().bottom") < 600
    assert await page.evaluate("scrollY") == 0


@pytest_twisted.ensureDeferred
async def test_the_manual_says_who_changed_a_key(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(docs_url(nodes, "README.md"))
    for query in ("who changed this key", "Who changed a key?"):
        await search(page, query)
        assert "/history.md#" in await page.evaluate("document.querySelector('.search-results a').href")
