"""No view splits a word for a revision of 15 digits, which follows a restore into a new cluster."""

from collections.abc import Iterator
from io import BytesIO

import pytest
import pytest_twisted

from minicloud import Client
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.real_node import TOKEN, node_with_token, open_view, send
from tests.dashboard.support.services_page import FAILED, publish, record
from tests.support.cluster import Node

pytestmark = pytest.mark.takes_turns

SPLIT_WORDS = r"""(() => {
    const split = [];
    const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        for (const word of texts.currentNode.data.matchAll(/\w+/g)) {
            const range = new Range();
            range.setStart(texts.currentNode, word.index);
            range.setEnd(texts.currentNode, word.index + word[0].length);
            if (new Set([...range.getClientRects()].map(({top}) => top)).size > 1) split.push(word[0]);
        }
    }
    return split;
})()"""


@pytest.fixture(scope="module")
def node(running_browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with node_with_token(tmp_path_factory.mktemp("other")) as other:
        backup = other.ask("GET", "/raft/backup", Authorization=f"Bearer {TOKEN}").body
    with node_with_token(tmp_path_factory.mktemp("node")) as node:
        # After a slow start, a node asks for a restore to be sent again. Our client does that.
        with Client(f"{node.host}:{node.http_port}", token=TOKEN) as kv:
            kv.restore(BytesIO(backup), replace=True)
        yield node


async def assert_words_are_whole(page: Page) -> None:
    for width in (390, 1440):
        await page.resize(width, 844)
        await page.until(f"innerWidth === {width} && document.documentElement.scrollWidth <= {width}")
        assert await page.evaluate(SPLIT_WORDS) == [], width


@pytest.mark.parametrize("view", ["keys", "recent", "services"])
@pytest_twisted.ensureDeferred
async def test_no_word_is_split(node: Node, browser: Browser, view: str) -> None:
    send(node, "PUT", "/kv/shop/pool", b"10")
    revision = send(node, "PUT", "/kv/shop/pool", b"ten", Minicloud_Note="more%20connections")["revision"]
    assert len(str(revision)) >= 15
    revisions = dict.fromkeys(("newest_revision", "checked_revision"), revision + 1)
    publish(
        node,
        "shop",
        "web1",
        record(**FAILED | revisions | {"revision": revision, "passed_read_revision": revision - 1}),
    )
    page = (await open_view(browser, node, "keys/shop/pool" if view == "keys" else view)).page
    await page.until_text(view, f"Revision {revision}" if view == "services" else str(revision))
    await assert_words_are_whole(page)
    if view == "keys":
        await page.click("to-history")
        await page.until_text("version-diff", "ten")
        await assert_words_are_whole(page)
