"""All text on the page has enough contrast, in light and dark. The browser computes the colours.

The contrast is that of WCAG 2, section 1.4.3. Transparent colours and elements are blended with everything behind them.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest
import pytest_twisted

from tests.dashboard.browser import Browser, Page
from tests.dashboard.cluster_page import LIVE, STALE, click_on_card, open_details
from tests.dashboard.colours import contrast
from tests.dashboard.fake_nodes import FakeNodes
from tests.dashboard.keys_page import KeysPage
from tests.dashboard.proxy import Proxy
from tests.dashboard.services_page import FAILED, WAITING, ServicesPage, publish_on_fakes, record

MIN_CONTRAST = 4.5
MIN_CONTRAST_OF_LARGE_TEXT = 3.0
LARGE_PX = 24.0
LARGE_BOLD_PX = 18.66
"""14 points, for weights from 700."""
MIDDLE_GREY = "#808080"
"""A page with a darker background is dark."""

TEXTS = """(() => {
    const parse = (colour) => {
        const [red, green, blue, alpha = 1] = colour.match(/[\\d.]+/g).map(Number);
        if (!/^rgba?\\(/.test(colour)) throw new Error(`cannot read the colour ${colour}`);
        return [red, green, blue, alpha];
    };
    const over = ([red, green, blue, alpha], below) => [red, green, blue].map((part, at) => alpha * part + (1 - alpha) * below[at]);
    const canvas = document.createElement("span");
    canvas.style.color = "Canvas";
    document.body.append(canvas);
    const base = parse(getComputedStyle(canvas).color).slice(0, 3);
    canvas.remove();
    const chain = (element) => (element === null ? [] : [...chain(element.parentElement), element]);
    const hex = (colour) => `#${colour.map((part) => Math.round(part).toString(16).padStart(2, "0")).join("")}`;

    const grey = ([red, green, blue]) => Array(3).fill(0.2126 * red + 0.7152 * green + 0.0722 * blue);
    const brighter = (factor) => (colour) => colour.map((part) => Math.min(255, part * factor));

    /** The visible colours of a text. `faded` is the opacity of the text alone. */
    const seen = (element, style, faded, text) => {
        let [back, opacity, filter] = [base, 1, (colour) => colour];
        for (const one of chain(element)) {
            const {backgroundColor, opacity: own, filter: named} = getComputedStyle(one);
            if (named === "grayscale(1)") filter = grey;
            else if (named.startsWith("brightness(")) filter = brighter(parseFloat(named.slice("brightness(".length)));
            else if (named !== "none") throw new Error(`cannot tell what the filter ${named} does`);
            opacity *= Number(own);
            const [red, green, blue, alpha] = parse(backgroundColor);
            back = over([red, green, blue, alpha * opacity], back);
        }
        const [red, green, blue, alpha] = parse(style.color);
        const front = over([red, green, blue, alpha * opacity * faded], back);
        return {name: String(element.id || element.className || element.localName), text: text.trim().slice(0, 40),
            front: hex(filter(front)), back: hex(filter(back)), size: parseFloat(style.fontSize), weight: Number(style.fontWeight)};
    };
    const shown = (element, text) => seen(element, getComputedStyle(element), 1, text);
    const placeholder = (field) => {
        const style = getComputedStyle(field, "::placeholder");
        return seen(field, style, Number(style.opacity), field.placeholder);
    };
    /** Disabled controls and their labels may have less contrast (section 1.4.3). */
    const inactive = (element) =>
        element.closest(":disabled, [aria-disabled=true]") !== null || element.previousElementSibling?.matches("input:disabled");
    const visible = (element) => element.checkVisibility({visibilityProperty: true}) && element.getClientRects().length > 0
        && !inactive(element) && element.closest(".visually-hidden") === null;
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    const found = [];
    while (texts.nextNode()) {
        const element = texts.currentNode.parentElement;
        if (texts.currentNode.data.trim() === "" || element.closest("noscript") !== null || !visible(element)) continue;
        found.push(shown(element, texts.currentNode.data));
    }
    for (const field of document.querySelectorAll("input:not([type=radio]), textarea")) {
        if (!visible(field)) continue;
        if (field.value) found.push(shown(field, field.value));
        else if (field.placeholder) found.push(placeholder(field));
    }
    return {page: hex(parse(getComputedStyle(document.body).backgroundColor).slice(0, 3)), found};
})()"""


async def assert_readable(page: Page, *expected: str) -> None:
    """Assert that all texts have enough contrast in both colour schemes, and that the expected texts are among them."""
    for scheme in ("light", "dark"):
        await page.set_colour_scheme(scheme)
        await page.until("document.getAnimations().length === 0")  # Colours change gradually.
        result = await page.evaluate(TEXTS)
        is_dark = contrast(result["page"], "#000000") < contrast(MIDDLE_GREY, "#000000")
        assert is_dark == (scheme == "dark"), result["page"]
        texts = [one["text"] for one in result["found"]]
        assert set(expected) <= set(texts), texts
        pale = [one for one in result["found"] if contrast(one["front"], one["back"]) < min_contrast(one)]
        assert pale == [], scheme


def min_contrast(text: dict[str, float]) -> float:
    """Return the contrast that a text of this size and weight needs."""
    is_large = text["size"] >= LARGE_PX or (text["size"] >= LARGE_BOLD_PX and text["weight"] >= 700)
    return MIN_CONTRAST_OF_LARGE_TEXT if is_large else MIN_CONTRAST


@pytest.fixture
def degraded(nodes: FakeNodes) -> FakeNodes:
    """A degraded cluster with keys."""
    nodes.down.add("node3")
    nodes.lag.update(node2=3, node3=1200)
    values = {"config/a": b'{"limits": 7}', "greeting": b"Hello", "pay\u200bpal": b"\x00\xff"}
    for key, value in values.items():
        nodes.put(key, value, revision=4)
    return nodes


@pytest_twisted.ensureDeferred
async def test_the_cluster_and_its_dialogs_are_readable(
    browser: Browser, degraded: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    proxy, url = make_proxy("pass")
    page = await browser.open(url)
    await page.until(f"{LIVE} && document.querySelectorAll('.node').length === 3")
    await page.until("document.querySelector('#changes li') !== null")
    await open_details(page)
    await page.evaluate("document.getElementById('token-box').open = true")
    await assert_readable(page, "At risk · Survives no further failure", "node1", "1,200", "Make leader…", "Your token")
    degraded.down.add("node2")
    await page.until("document.getElementById('banner-title').textContent === 'Quorum lost'")
    await assert_readable(page, "Quorum lost", "cloudctl recover")
    await click_on_card(page, "Remove node3 from the cluster")
    await assert_readable(page, "Remove node3 from the cluster?", "Remove node3", "Cancel")
    await page.click("confirm-cancel")
    await page.click("add")
    await assert_readable(page, "Add a node", "node4", "Continue…")
    await page.click("add-cancel")
    proxy.mute(True)
    await page.until(STALE)
    await assert_readable(page, "State unknown", "node1", "Does not respond")


@pytest_twisted.ensureDeferred
async def test_keys_values_and_the_editor_are_readable(browser: Browser, degraded: FakeNodes) -> None:
    keys = await KeysPage.open(browser, degraded)
    page = keys.page
    await assert_readable(page, "3 keys", "config/", "greeting", "No key selected", "Press / to search")
    await keys.select("pay\u200bpal")
    await assert_readable(page, "U+200B", "Hex", "Replace…")
    await keys.select("greeting")
    await keys.begin_edit("Hello\nyou")
    await assert_readable(page, "Hello\nyou", "Save")
    degraded.put("greeting", b"Hello\nall", 9)
    page.expect_errors("status of 412")
    await keys.click("save", "Not saved")
    await assert_readable(page, "you", "all", "Overwrite theirs")
    await keys.click("overwrite", "Saved")
    await page.click("delete")
    await assert_readable(page, "Delete this key?", "Cancel", "Delete")
    await keys.answer("no")
    await keys.begin_new("", "")
    await assert_readable(page, "users/ann", "Text, stored as UTF-8")


@pytest_twisted.ensureDeferred
async def test_an_empty_tree_is_readable(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    await assert_readable(keys.page, "No keys yet", "Create a key")


@pytest_twisted.ensureDeferred
async def test_services_are_readable(browser: Browser, nodes: FakeNodes) -> None:
    page = (await ServicesPage.open(browser, nodes.url())).page
    await page.until_text("no-services-title", "No services yet")
    await assert_readable(page, "No services yet", "Read about rollouts")
    for service, fields in (("blog", {}), ("mail", WAITING), ("shop", FAILED)):
        publish_on_fakes(nodes, service, "web1", record(**fields))
    await page.until_text("services-count", "1 of 3")
    await assert_readable(page, "Up to date", "Not up to date", "Failed", "waiting", "POOL", "1")
