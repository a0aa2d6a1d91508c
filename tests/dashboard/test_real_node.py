"""The dashboard of a single real node."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.support.browser import GONE, Browser
from tests.dashboard.support.keys_page import KeysPage
from tests.support.cluster import Node, nodes_in
from tests.support.load_warnings import BANNER_TITLE


@pytest.mark.medium
@pytest_twisted.ensureDeferred
async def test_a_real_node_serves_the_page_and_stores_a_key(browser: Browser, tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("solo", bootstrap_expect=1).start().wait_ready()
        keys = await KeysPage.open_at(browser, f"http://127.0.0.1:{node.http_port}/dashboard")
        page = keys.page
        await page.until("document.getElementById('live-text').textContent === 'Live'")
        assert await page.text("served-node") == "solo"
        assert await page.evaluate(BANNER_TITLE) == "Healthy · Survives no failure"
        await keys.tree_loaded()
        await keys.create("a/../b", "from the page")
        assert node.get("a%2F..%2Fb") == b"from the page"
        node.kill()
        await page.until("document.getElementById('live-text').textContent.startsWith('Stale since')")
        page.expect_errors(GONE)


@pytest.fixture
def node(running_browser: Browser, tmp_path: Path) -> Iterator[Node]:
    with nodes_in(tmp_path) as nodes:
        yield nodes.add("solo", bootstrap_expect=1).start().wait_ready()


@pytest_twisted.ensureDeferred
async def test_without_tokens_no_lease_is_the_administrators(node: Node, browser: Browser) -> None:
    node.ask("POST", "/leases?ttl=1h&name=web")
    page = await browser.open(f"http://127.0.0.1:{node.http_port}/dashboard#locks")
    await page.until_text("leases-rows", "web")
    assert "(admin)" not in await page.text("locks")
