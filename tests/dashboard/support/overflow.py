"""Finds the parts of a page that do not fit into their box."""

from tests.dashboard.support.keys_page import KeysPage

OVERFLOWING = """((box) => {
    const {left, right, bottom} = box.getBoundingClientRect();
    const scrolls = (one) => one !== box && (/auto|scroll|hidden/.test(getComputedStyle(one).overflow) || scrolls(one.parentElement));
    return [...box.querySelectorAll("*")].filter((one) => {
        const place = one.getBoundingClientRect();
        const isSeen = one.checkVisibility({opacityProperty: true}) && place.width > 1 && !scrolls(one.parentElement);
        return isSeen && (place.left < left || place.right > right || place.bottom > bottom);
    }).map((one) => one.id || one.className || one.localName);
})"""
"""The visible descendants of an element that extend beyond its sides or its bottom."""


async def overflowing(keys: KeysPage, box: str) -> list[str]:
    return await keys.page.evaluate(f"{OVERFLOWING}(document.querySelector({box!r}))")
