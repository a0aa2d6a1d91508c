"""Each line of the plots is drawn in its colour, in light and dark."""

from __future__ import annotations

import json

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes

pytestmark = pytest.mark.takes_turns

SAMPLES = 300
"""One for each second: the full width of a plot."""
VALUE = 6
"""In the middle: the axes go up to 10 or more."""
LEAST_PIXELS = 60
"""Plots are at least 300 pixels wide. The line with the most gaps covers two fifths of that."""

LINES = {
    "plot-errors": ["errors_per_s"],
    "plot-writes": ["writes_applied_per_s"],
    "plot-requests": ["gets_per_s", "puts_per_s", "deletes_per_s"],
    "plot-latency": ["put_p50_ms", "put_p99_ms", "get_p50_ms", "get_p99_ms"],
}
"""The lines of each plot, in the order of its legend."""

NEW_PLOTS = """import("/static/cluster/plots.js").then(({startPlots}) => {
    for (const root of document.querySelectorAll(".plot")) root.replaceChildren();
    window.plots = startPlots();
})"""
"""Replaces the plots of the page by new ones, which only the test fills."""

HELPERS = """(() => {
    /** The computed colour of a line in the legend: [red, green, blue], or null. */
    window.colourOf = (plot, line) => {
        const stroke = getComputedStyle(document.querySelectorAll(`#${plot} .swatch`)[line]).stroke;
        return /^rgb\\((\\d+), (\\d+), (\\d+)\\)$/.exec(stroke)?.slice(1).map(Number) ?? null;
    };
    /** The number of pixels in this colour, or nearly. Text, grid and areas have other colours. */
    window.pixelsOf = (plot, colour) => {
        const {width, height} = document.querySelector(`#${plot} canvas`);
        const {data} = document.querySelector(`#${plot} canvas`).getContext("2d").getImageData(0, 0, width, height);
        let number = 0;
        for (let at = 0; at < data.length; at += 4) {
            const near = colour.every((wanted, part) => Math.abs(data[at + part] - wanted) <= 4);
            if (near && data[at + 3] >= 128) number += 1;
        }
        return number;
    };
    /** Shows only one line, or none. */
    window.showOnly = async (field) => {
        plots.clear();
        if (field !== null) plots.add(Array.from({length: %d}, (_, second) => ({at: 1_764_000_000 + second, [field]: %d})));
        for (let frame = 0; frame < 3; frame += 1) await new Promise(requestAnimationFrame);
    };
})()"""


async def open_plots(browser: Browser, nodes: FakeNodes, scheme: str) -> Page:
    page = await browser.open(nodes.url())
    await page.set_colour_scheme(scheme)
    await page.until("document.querySelectorAll('.plot canvas').length === 4")
    await page.evaluate(NEW_PLOTS)
    await page.evaluate(HELPERS % (SAMPLES, VALUE))
    return page


async def colour(page: Page, plot: str, line: int) -> list[int]:
    found = await page.evaluate(f"colourOf({plot!r}, {line})")
    assert found is not None, f"line {line} of {plot} has no opaque colour"
    return found


async def pixels(page: Page, plot: str, wanted: list[int]) -> int:
    return await page.evaluate(f"pixelsOf({plot!r}, {json.dumps(wanted)})")


async def assert_each_line_is_drawn(page: Page) -> None:
    for plot, fields in LINES.items():
        for line, field in enumerate(fields):
            wanted = await colour(page, plot, line)
            await page.evaluate("showOnly(null)")
            assert await pixels(page, plot, wanted) == 0, field
            await page.evaluate(f"showOnly({field!r})")
            assert await pixels(page, plot, wanted) > LEAST_PIXELS, field


@pytest_twisted.ensureDeferred
async def test_each_line_is_drawn_in_its_colour_in_light_and_in_dark(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_plots(browser, nodes, "light")
    light = await colour(page, "plot-writes", 0)
    await assert_each_line_is_drawn(page)
    await page.set_colour_scheme("dark")
    assert await colour(page, "plot-writes", 0) != light
    await assert_each_line_is_drawn(page)


@pytest_twisted.ensureDeferred
async def test_plots_change_their_colours_with_the_colour_scheme(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_plots(browser, nodes, "dark")
    for plot, (field, *_) in LINES.items():
        await page.set_colour_scheme("dark")
        await page.evaluate(f"showOnly({field!r})")
        dark = await colour(page, plot, 0)
        assert await pixels(page, plot, dark) > LEAST_PIXELS
        await page.set_colour_scheme("light")
        light = await colour(page, plot, 0)
        await page.until(f"pixelsOf({plot!r}, {light}) > {LEAST_PIXELS}")
        assert await pixels(page, plot, dark) == 0


@pytest_twisted.ensureDeferred
async def test_isolated_values_are_dots(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_plots(browser, nodes, "light")
    wanted = await colour(page, "plot-writes", 0)
    isolated = [{"at": 1_764_000_000 + second, "writes_applied_per_s": VALUE} for second in (0, 100, 200)]
    await page.evaluate(f"plots.clear(); plots.add({json.dumps(isolated)})")
    await page.until(f"pixelsOf('plot-writes', {wanted}) >= {3 * len(isolated)}")
