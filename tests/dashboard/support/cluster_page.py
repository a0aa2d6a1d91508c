"""The Cluster view, as a user reads and changes it."""

from typing import Any

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes

LIVE = "document.getElementById('live-text').textContent === 'Live'"
STALE = "document.getElementById('live').dataset.state === 'stale'"
CONFIRMING = "document.getElementById('confirm-dialog').open"


async def open_cluster(browser: Browser, nodes: FakeNodes, node_id: str = "node1") -> Page:
    """Open the view, and wait for all members."""
    page = await browser.open(nodes.url(node_id))
    await page.until(f"document.querySelectorAll('.node').length === {len(nodes.cluster.configuration.members)}")
    return page


async def open_details(page: Page) -> None:
    """Open the details of all members, with their buttons."""
    await page.evaluate("document.querySelectorAll('.node details').forEach((one) => { one.open = true; })")


async def click_on_card(page: Page, label: str) -> None:
    """Open the details of a member, click a button in them, and wait for the question."""
    button = f"document.querySelector('[aria-label=\"{label}\"]')"
    await page.until(button)
    if await page.evaluate(f"{button}.closest('details')?.open === false"):
        await page.click_on(f"{button}.closest('details').querySelector('summary')")
    await page.click_on(button)
    await page.until(CONFIRMING)


async def submit_node(page: Page, *boxes: str, **fields: str) -> None:
    await page.click("add")
    for name in boxes:
        await page.click(f"add-{name}")
    for name, text in fields.items():
        await page.fill(f"add-{name}", text)
    await page.click_on("document.querySelector('#add-form [type=submit]')")


def changes(nodes: FakeNodes, node_id: str = "node1") -> list[Any]:
    """Return the changes of the cluster that a node received."""
    calls = nodes.cluster.nodes[node_id].calls
    return [call for call in calls if call[0] in ("join", "remove", "transfer")]


async def hide(page: Page, is_hidden: bool) -> None:
    """Hide the tab, or show it again, as if the user had changed to another tab."""
    await page.evaluate(
        f"""Object.defineProperty(document, "hidden", {{value: {str(is_hidden).lower()}, configurable: true}});
        document.dispatchEvent(new Event("visibilitychange"))"""
    )
