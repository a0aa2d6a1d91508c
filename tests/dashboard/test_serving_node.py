"""The name of the node that serves the page is always visible: in both views, on all screens, live and stale."""

from collections.abc import Callable

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.cluster_page import LIVE, STALE
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.proxy import Proxy

pytestmark = pytest.mark.takes_turns

HEIGHT_PX = 480
"""Low enough that both views scroll."""

TO_THE_END = "scrollTo(0, document.documentElement.scrollHeight)"

VISIBLE = f"""(() => {{
    {TO_THE_END}; // Again, because the page may have grown.
    const name = document.getElementById("served-node");
    const box = name.getBoundingClientRect();
    const found = document.elementFromPoint((box.left + box.right) / 2, (box.top + box.bottom) / 2);
    return {{
        text: name.innerText,
        scrolled: scrollY > 0 && Math.ceil(scrollY + innerHeight) >= document.documentElement.scrollHeight,
        inside: box.width > 0 && box.height > 0 && box.left >= 0 && box.top >= 0
            && box.right <= innerWidth && box.bottom <= innerHeight,
        onTop: found === name,
        shown: name.checkVisibility({{opacityProperty: true, visibilityProperty: true}}),
    }};
}})()"""


async def assert_visible_at_the_end(page: Page, width: int) -> None:
    await page.resize(width, HEIGHT_PX)
    await page.until(f"innerWidth === {width} && innerHeight === {HEIGHT_PX}")
    await page.evaluate(f"{TO_THE_END}, new Promise(requestAnimationFrame)")
    expected = {"text": "node1", "scrolled": True, "inside": True, "onTop": True, "shown": True}
    assert await page.evaluate(VISIBLE) == expected, width


@pytest.mark.parametrize("view", ["cluster", "keys"])
@pytest_twisted.ensureDeferred
async def test_the_serving_node_is_visible_after_scrolling(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]], view: str
) -> None:
    nodes.put("k", b"v", 4)
    proxy, url = make_proxy("pass")
    page = await browser.open(f"{url}#{view}")
    await page.until(LIVE)
    await page.until(f"!document.getElementById({view!r}).hidden")
    for width in (360, 1280):
        await assert_visible_at_the_end(page, width)
    proxy.mute(True)
    await page.until(STALE)
    for width in (360, 1280):
        await assert_visible_at_the_end(page, width)
    assert (await page.text("live-text")).startswith("Stale since ")
