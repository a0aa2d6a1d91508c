"""Checks the contrast of all text on a page. The browser computes the colours.

The contrast is that of WCAG 2, section 1.4.3. Transparent colours and elements are blended with everything behind them.
"""

from __future__ import annotations

from tests.dashboard.support.browser import Page
from tests.dashboard.support.colours import contrast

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
