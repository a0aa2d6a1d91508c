"""The tree of a million keys: it appears quickly, and scrolling does not fill the memory."""

import itertools
import statistics
from collections.abc import Iterator
from typing import Any

import pytest
import pytest_twisted

from minicloud.kv.builder import StoreBuilder
from minicloud.kv.records import Record
from minicloud.kv.store import Store
from minicloud.node.watches import Watches
from tests.dashboard.browser import Browser, Page
from tests.dashboard.fake_nodes import FakeNodes
from tests.dashboard.keys_page import KeysPage

KEYS = 1_000_000
SLICE = 10_000
FOLDERS = 10_000
FIRST_PAGE_MS = 1000
"""On an idle machine."""
BUSY_FACTOR = 5
"""A busy machine may take this many times as long."""
MAX_ROWS = 150
"""A screen of rows, and a margin."""
PAGE_ROWS = 200
STRETCH_PAGES = 20
"""Between two measurements of the memory."""
STRETCHES = 7
"""Several, because the browser itself sometimes needs more memory, for example to compile a function again."""
KEPT_BYTES_PER_PAGE = 4000
"""For a page that is out of sight: its position, and noise of the browser. Its rows would take several times that."""


def flat() -> Iterator[str]:
    return (f"key-{number:07}" for number in range(KEYS))


def in_folders() -> Iterator[str]:
    return (f"folder-{number // (KEYS // FOLDERS):05}/{number:07}" for number in range(KEYS))


@pytest.fixture(scope="module", params=[flat, in_folders])
def million(request: pytest.FixtureRequest) -> Store:
    builder, record = StoreBuilder(), Record(b"value", 1, 1, 1)
    names = request.param()
    while part := dict.fromkeys(itertools.islice(names, SLICE), record):
        builder.add(part)
    return builder.finish(KEYS)


@pytest.fixture
def nodes(nodes: FakeNodes, million: Store) -> FakeNodes:
    nodes.cluster.store, nodes.cluster.watches = million, Watches(million)
    return nodes


async def heap_bytes(page: Page) -> int:
    """Return the memory that the page's scripts use, after a garbage collection."""
    await page.command("HeapProfiler.enable")
    await page.command("HeapProfiler.collectGarbage")
    used: dict[str, Any] = await page.command("Runtime.getHeapUsage")
    return used["usedSize"]


async def scroll(keys: KeysPage, pages: int) -> None:
    """Scroll down by this many pages, and wait for each."""
    for _page in range(pages):
        await keys.page.evaluate(
            "(() => { const tree = document.getElementById('tree'); tree.scrollTop = tree.scrollHeight; })()"
        )
        await keys.page.evaluate("new Promise(requestAnimationFrame)")
        await keys.tree_loaded()


@pytest_twisted.ensureDeferred
async def test_the_first_page_appears_within_a_second(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    took_ms = await page.evaluate(
        """(async () => {
            const start = performance.now();
            location.hash = "#keys";
            while (document.querySelectorAll("#tree [role=treeitem]").length < 20) await new Promise(requestAnimationFrame);
            return performance.now() - start;
        })()"""
    )
    print(f"the first page of {KEYS} keys took {took_ms:.0f} ms")
    assert took_ms < BUSY_FACTOR * FIRST_PAGE_MS
    keys = KeysPage(page)
    await page.until("document.getElementById('tree-count').textContent === '1,000,000 keys'")
    assert len(await keys.names()) < MAX_ROWS


@pytest_twisted.ensureDeferred
async def test_scrolling_keeps_only_the_positions_of_pages(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    used = []
    for _stretch in range(1 + STRETCHES):
        await scroll(keys, STRETCH_PAGES)
        used.append(await heap_bytes(keys.page))
    grown = [after - before for before, after in itertools.pairwise(used)]
    print(f"{STRETCH_PAGES * PAGE_ROWS} more keys took {grown} bytes")
    assert statistics.median(grown) < STRETCH_PAGES * KEPT_BYTES_PER_PAGE
    assert await keys.page.evaluate("document.querySelectorAll('#tree *').length") < 5 * MAX_ROWS
    last = await keys.names()
    await keys.page.evaluate("document.getElementById('tree').scrollTop = 0")
    await keys.page.evaluate("new Promise(requestAnimationFrame)")
    first = await keys.names()
    assert first[0].endswith(("-0000000", "-00000/"))
    assert last[-1] > first[-1]
