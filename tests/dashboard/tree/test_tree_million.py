"""The tree of a million keys: it appears quickly, and scrolling does not fill the memory."""

import itertools
from collections.abc import Iterator

import pytest
import pytest_twisted

from minicloud.kv.builder import StoreBuilder
from minicloud.kv.records import Record
from minicloud.kv.store import Store
from minicloud.node.watches import Watches
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage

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
WARM_UP_PAGES = 15
"""More than the ten pages above the screen that keep their rows."""
MEASURED_PAGES = 30
"""The warm-up and these pages must total less than 50, because the tree of ``in_folders`` ends there."""
KEPT_BYTES_PER_PAGE = 4000
"""The limit for a page that is out of sight. Its position takes a few hundred bytes, and its rows about 13,000."""
IGNORED_TYPES = ("code", "native")
"""Compiled code and the browser's own objects. They vary by hundreds of kilobytes, even if no page loads."""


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


async def data_bytes(page: Page) -> int:
    """Return the size of the objects, arrays and strings that the page's scripts still hold."""
    heap = await page.heap_snapshot()
    # "nodes" is a flat list of numbers, with one number for each field of each object.
    meta = heap["snapshot"]["meta"]
    fields = meta["node_fields"]
    type_names = meta["node_types"][fields.index("type")]
    types = heap["nodes"][fields.index("type") :: len(fields)]
    sizes = heap["nodes"][fields.index("self_size") :: len(fields)]
    return sum(size for kind, size in zip(types, sizes, strict=True) if type_names[kind] not in IGNORED_TYPES)


async def scroll(keys: KeysPage, pages: int) -> None:
    """Scroll down by this many pages, and wait for each."""
    for _page in range(pages):
        await keys.page.evaluate(
            "(() => { const tree = document.getElementById('tree'); tree.scrollTop = tree.scrollHeight; })()"
        )
        await keys.page.evaluate("new Promise(requestAnimationFrame)")
        await keys.tree_loaded()


@pytest.mark.takes_turns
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


@pytest.mark.takes_turns
@pytest_twisted.ensureDeferred
async def test_scrolling_keeps_only_the_positions_of_pages(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await scroll(keys, WARM_UP_PAGES)
    requests_before = len(keys.requests())
    bytes_before = await data_bytes(keys.page)
    await scroll(keys, MEASURED_PAGES)
    grown = await data_bytes(keys.page) - bytes_before
    print(f"{MEASURED_PAGES * PAGE_ROWS} more rows took {grown} bytes")
    assert len(keys.requests()) - requests_before >= MEASURED_PAGES
    assert grown < MEASURED_PAGES * KEPT_BYTES_PER_PAGE
    assert await keys.page.evaluate("document.querySelectorAll('#tree *').length") < 5 * MAX_ROWS
    last = await keys.names()
    await keys.page.evaluate("document.getElementById('tree').scrollTop = 0")
    await keys.page.evaluate("new Promise(requestAnimationFrame)")
    first = await keys.names()
    assert first[0].endswith(("-0000000", "-00000/"))
    assert last[-1] > first[-1]
