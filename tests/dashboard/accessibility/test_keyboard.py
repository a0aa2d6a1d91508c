"""The page works with the keyboard alone: Tab follows the reading order, the focus is visible, and dialogs return it."""

import pytest
import pytest_twisted

from tests.dashboard.support.browser import SHIFT, Browser, Page
from tests.dashboard.support.cluster_page import CONFIRMING, changes, open_cluster, open_details
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.services_page import FAILED, ServicesPage, publish_on_fakes, record

pytestmark = pytest.mark.takes_turns

NOWHERE = "body"
FOCUS = """((one) => {
    if (one === document.body) return ["body", true, true];
    const shape = getComputedStyle(one).opacity === "0" ? one.labels[0] : one;
    const box = shape.getBoundingClientRect();
    const top = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
    const {outlineStyle, outlineWidth} = getComputedStyle(shape);
    return [
        one.id || one.getAttribute("aria-label") || one.className || one.localName,
        one.matches(":focus-visible") && outlineStyle !== "none" && parseFloat(outlineWidth) >= 2,
        top !== null && shape.contains(top),
    ];
})(document.activeElement)"""
"""The name of the focused element, whether the focus is visible, and whether the element is. A transparent field counts as its label."""

HEAD = ["skip", "to-cluster", "to-keys", "to-recent", "to-locks", "to-services", "show-secrets", "summary", "to-docs"]
DETAILS = ["Details of node1", "Details of node2", "Details of node3"]
CARDS = [
    DETAILS[0],
    "Remove node1 from the cluster",
    DETAILS[1],
    "Dashboard of node2",
    "Make node2 the leader",
    "Remove node2 from the cluster",
    DETAILS[2],
    "Dashboard of node3",
    "Make node3 the leader",
    "Remove node3 from the cluster",
]
"""node1 serves the page and leads, so it has no link and no button to become the leader."""
CLUSTER = [*HEAD, "add", *DETAILS, "changes-box"]
CLUSTER_WITH_DETAILS = [*HEAD, "add", *CARDS, "changes-box"]
FOLDER_JOBS = ["folder-changes", "folder-copy", "folder-rename", "folder-compare", "delete-folder", "folder-edit"]
KEY_JOBS = ["key-copy", "key-rename", "key-compare"]
TREE = ["new-key", "search", "anywhere", "in-values", "folder-show", "refresh", "k1, v, 1 B"]
VALUE = ["copy-key", "as-text", "copy-value", "download", "value-text", "edit", "delete", "to-history"]
SIZES = [(1280, 900), (390, 700), (320, 700)]
"""In CSS pixels: a desktop, a phone, and the smallest required size (WCAG 2, section 1.4.10)."""


async def visible_focus(page: Page) -> str:
    """Return the name of the focused element. It must be visible, and so must the focus."""
    name, is_shown, is_in_sight = await page.evaluate(FOCUS)
    assert is_shown, f"the focus of {name} is not visible"
    assert is_in_sight, f"{name} has the focus, but something covers it"
    return name


async def tab(page: Page, modifiers: int = 0) -> str:
    await page.press("Tab", modifiers)
    return await visible_focus(page)


async def round_trip(page: Page, modifiers: int = 0) -> list[str]:
    """Press Tab until the end of the page, where some browsers start again, and return the focused elements."""
    names: list[str] = []
    while (name := await tab(page, modifiers)) not in (NOWHERE, *names[:1]):
        assert name not in names, f"{name} again, after {names}: the page has no end"
        names.append(name)
    return names


async def tab_to(page: Page, wanted: str) -> None:
    """Press Tab until this element has the focus."""
    seen: list[str] = []
    while (name := await tab(page)) != wanted:
        assert name == NOWHERE or name not in seen, f"{wanted} is not among {seen}"
        seen.append(name)


@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest_twisted.ensureDeferred
async def test_tab_follows_the_reading_order_of_the_cluster_in_both_directions(
    browser: Browser, nodes: FakeNodes, width: int, height: int
) -> None:
    page = await open_cluster(browser, nodes)
    await page.resize(width, height)
    await page.until(f"innerWidth === {width}")
    assert await round_trip(page) == CLUSTER
    await open_details(page)
    assert await round_trip(page) == CLUSTER_WITH_DETAILS
    assert await round_trip(page, SHIFT) == CLUSTER_WITH_DETAILS[::-1]


@pytest_twisted.ensureDeferred
async def test_tab_follows_the_reading_order_of_the_keys(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("k1")
    keys = await KeysPage.open_key(browser, nodes, "k1")
    assert await round_trip(keys.page) == [*HEAD, *TREE, *VALUE, *KEY_JOBS]


@pytest_twisted.ensureDeferred
async def test_tab_reaches_the_buttons_of_a_folder_before_its_rows(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("shop/host")
    keys = await KeysPage.open(browser, nodes)
    await keys.press_on_row("shop/", "Enter")
    await keys.wait_for("folder-jobs")
    assert [await tab(keys.page) for _ in FOLDER_JOBS] == FOLDER_JOBS


@pytest_twisted.ensureDeferred
async def test_links_change_the_view_and_move_the_focus(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await tab_to(page, "to-keys")
    await page.press("Enter")
    await page.until("document.getElementById('cluster').hidden && !document.getElementById('keys').hidden")
    assert await tab(page) == TREE[0], "Tab continues in the new view"


@pytest_twisted.ensureDeferred
async def test_the_skip_link_leads_to_the_content_of_the_current_view(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("k1")
    keys = await KeysPage.open_key(browser, nodes, "k1")
    page = keys.page
    await tab_to(page, "skip")
    await page.press("Enter")
    await page.until("document.activeElement.id === 'main'")
    assert await page.evaluate("location.hash") == "#keys/k1"
    assert await page.evaluate("document.getElementById('cluster').hidden")
    assert await tab(page) == TREE[0]


@pytest_twisted.ensureDeferred
async def test_a_dialog_keeps_the_focus_and_returns_it(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await open_details(page)
    for opener in ("Make node2 the leader", "Remove node3 from the cluster"):
        await tab_to(page, opener)
        await page.press("Enter")
        await page.until(CONFIRMING)
        assert await visible_focus(page) == "confirm-cancel"
        assert [await tab(page) for _ in range(3)] == ["confirm-apply", NOWHERE, "confirm-cancel"]
        await page.press("Escape")
        await page.until(f"!{CONFIRMING}")
        assert await visible_focus(page) == opener
    assert changes(nodes) == []


@pytest_twisted.ensureDeferred
async def test_a_node_is_added_with_the_keyboard(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    is_open = "document.getElementById('add-dialog').open"
    await tab_to(page, "add")
    await page.press("Enter")
    await page.until(is_open)
    assert await visible_focus(page) == "add-id"
    assert "cloudctl init DIR --add" in await page.text("add-dialog")
    assert [await tab(page) for _ in range(3)] == ["add-raft", "add-http", "add-voter"]
    await page.press("Escape")
    await page.until(f"!{is_open}")
    assert await visible_focus(page) == "add"
    await page.press("Enter")
    await page.until(is_open)
    await page.type("node4")
    await tab(page)
    await page.type("127.0.0.1:9914")
    await page.press("Enter")
    await page.until(CONFIRMING)
    assert await visible_focus(page) == "confirm-cancel"
    assert await tab(page) == "confirm-apply"
    await page.press("Enter")
    await page.until_text("members-message", "node4 is a member now")
    assert await visible_focus(page) == "add"


@pytest_twisted.ensureDeferred
async def test_the_token_is_entered_with_the_keyboard(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    is_open = "document.getElementById('token-box').open"
    await tab_to(page, "summary")
    await page.press("Enter")
    await page.until(is_open)
    assert await tab(page) == "token"
    await page.press("Enter")
    await page.until("document.getElementById('token-hint').textContent.startsWith('Enter your token. If you')")
    assert await visible_focus(page) == "token"
    await page.press("Escape")
    await page.until(f"!{is_open}")
    assert await visible_focus(page) == "summary"
    await page.press("Enter")
    await page.until(is_open)
    await tab(page)
    await page.type("a-token")
    await page.press("Enter")
    await page.until(f"!{is_open}")
    await page.until_text("token-state", "(admin)")
    assert await visible_focus(page) == "summary"


@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest_twisted.ensureDeferred
async def test_a_service_and_its_link_are_reached_by_keyboard(
    browser: Browser, nodes: FakeNodes, width: int, height: int
) -> None:
    publish_on_fakes(nodes, "shop", "web1", record(**FAILED))
    page = (await ServicesPage.open(browser, nodes.url(), width=width, height=height)).page
    await page.until_text("services-list", "web1")
    await page.evaluate("document.getElementById('to-docs').focus()")
    await tab(page)
    for is_open in (False, True):
        await page.press("Enter")
        assert await page.evaluate("document.querySelector('.service details').open") == is_open
    await tab(page)
    assert await page.evaluate("document.activeElement.textContent") == "Changes under shop/"
    await tab(page)
    assert await page.evaluate("document.activeElement.textContent") == "Keys under shop/"


@pytest_twisted.ensureDeferred
async def test_the_link_from_a_service_to_its_changes_keeps_the_focus(browser: Browser, nodes: FakeNodes) -> None:
    nodes.put("shop/pool", b"ten", 14)
    publish_on_fakes(nodes, "shop", "web1", record(**FAILED))
    page = (await ServicesPage.open(browser, nodes.url())).page
    await page.until_text("services-list", "Changes under shop/")
    await tab_to(page, "a")
    await page.press("Enter")
    await page.until("!document.getElementById('recent').hidden")
    assert await visible_focus(page) == "recent-title"
    assert await tab(page) == "recent-prefix"
