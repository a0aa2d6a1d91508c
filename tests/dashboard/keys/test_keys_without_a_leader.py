"""The Keys view while the cluster has no leader."""

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.task import deferLater

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage

pytestmark = pytest.mark.takes_turns

STALE_LABEL = "(document.getElementById('keys-stale').hidden ? '' : document.getElementById('keys-stale').innerText)"


def shown(element: str) -> str:
    """Return an expression for the text of an element, without its hidden parts."""
    return f"document.getElementById('{element}').innerText"


@pytest_twisted.ensureDeferred
async def test_without_a_leader_keys_are_read_stale_and_labelled(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("a", b"one")
    nodes.put("b", b"two")
    keys = await KeysPage.open_key(browser, nodes, "a")
    assert await keys.page.evaluate(STALE_LABEL) == ""
    leader, nodes.cluster.leader = nodes.cluster.leader, None
    await keys.page.until(f"{STALE_LABEL}.startsWith('Stale')")
    assert "node1 shows its own copy" in await keys.page.evaluate(STALE_LABEL)
    await keys.select("b")
    assert await keys.value() == "two"
    assert await keys.names() == ["a", "b"]
    nodes.put("b", b"three")
    await keys.page.resize(390, 844)
    await keys.page.click("to-tree")
    nodes.cluster.leader = leader
    await keys.page.until(f"{STALE_LABEL} === ''")
    await keys.page.until("document.getElementById('value-text').textContent === 'three'")
    assert await keys.page.evaluate("document.getElementById('keys-layout').dataset.shows") == "tree", (
        "the page does not leave the tree"
    )
    reads = [url for url in keys.page.requests.values() if "/kv/" in url]
    assert ["stale" in url for url in reads] == [False, True, True, False], "reads are stale only without a leader"


@pytest_twisted.ensureDeferred
async def test_the_message_about_a_write_stays_when_the_leader_changes(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await keys.create("k", "one")
    written = await keys.page.text("value-message")
    assert written.startswith("Created at revision")
    await keys.page.until(f"{FOLLOWING} && document.getElementById('tree-count').textContent === '1 key'")
    await keys.tree_loaded()  # A listing that is under way would fail without a leader.
    leader = nodes.cluster.leader
    for now, text in ((None, "two"), (leader, "three")):
        nodes.cluster.leader = now
        nodes.put("k", text.encode(), 20)
        await keys.page.until(f"document.getElementById('value-text').textContent === '{text}'")
        assert await keys.page.text("value-message") == written


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_page_stops_following_while_its_node_has_lost_the_leader(browser: Browser, nodes: FakeNodes) -> None:
    def count_requests(path: str) -> int:
        return sum(path in url for url in keys.page.requests.values())

    nodes.put("a", b"one")
    keys = await KeysPage.open_key(browser, nodes, "a")
    await keys.page.until(FOLLOWING)
    node = nodes.cluster.nodes["node1"]
    node.begin_read = lambda timeout_s, on_readable: None  # No heartbeat is confirmed.
    node.has_lost_leader = True
    node.hears_leader = False
    for callback in node.on_leader_lost:
        callback()
    await keys.page.until(f"!({FOLLOWING})")
    reads = keys.requests()
    watches = count_requests("/watch")
    for _ in range(400):
        if count_requests("/watch") >= watches + 2:
            break
        await deferLater(reactor, 0.05)
        assert not await keys.page.evaluate(FOLLOWING)
    assert count_requests("/watch") >= watches + 2
    assert keys.requests() == reads, "a stream that soon ends causes no reload"
    nodes.put("a", b"two")
    del node.begin_read
    node.has_lost_leader = False
    await keys.page.until(f"{FOLLOWING} && document.getElementById('value-text').textContent === 'two'")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_node_that_has_restarted_alone_does_not_claim_to_be_empty(browser: Browser, nodes: FakeNodes) -> None:
    leader, nodes.cluster.leader = nodes.cluster.leader, None
    nodes.cluster.nodes["node1"].last_contact_ms = None
    nodes.cluster.nodes["node1"].may_lack_applied = True
    await nodes.stop("node2")
    await nodes.stop("node3")
    keys = KeysPage(await browser.open(f"{nodes.url()}#keys/color"))
    page = keys.page
    page.expect_errors("404|503")
    await page.until_text("tree-message", "This node may lack keys")
    await page.until_text("value-message", "This node may lack keys")
    text = await page.evaluate(shown("keys"))
    assert "keys may be missing" in text
    assert not any(claim in text for claim in ("No keys yet", "0 keys", "does not exist"))

    await page.evaluate("location.hash = '#cluster'")
    # Until the view is displayed, innerText includes its hidden parts.
    await page.until("document.getElementById('missing').checkVisibility()")
    await page.until(f"{shown('missing')}.includes('keep this node')")
    assert "--stale" not in await page.evaluate(shown("missing"))
    assert await page.text("fact-keys") == "unknown"

    await page.evaluate("location.hash = '#keys'")
    nodes.cluster.nodes["node1"].may_lack_applied = False
    nodes.cluster.leader = leader
    await page.until(f"{shown('keys')}.includes('No keys yet')")
