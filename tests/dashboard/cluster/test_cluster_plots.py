"""The plots: their data, their legends, and when they are drawn again."""

import json
import re
from itertools import pairwise

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.simulated_page import SimulatedPage

pytestmark = pytest.mark.takes_turns

DASH = "\u2013"


async def load(page: Page, name: str) -> None:
    await page.evaluate(f"import('/static/cluster/{name}.js').then((module) => {{ window.{name} = module; }})")


async def pixels(page: Page, plot: str) -> str:
    return await page.evaluate(f"document.querySelector('#{plot} canvas').toDataURL()")


@pytest_twisted.ensureDeferred
async def test_samples_are_kept_for_five_minutes(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await load(page, "rates")
    old = json.dumps([{"at": at, "gets_per_s": at} for at in (1, 200, 201)])
    new = json.dumps([{"at": at, "gets_per_s": 7} for at in (201, 202, 310)])
    merged = await page.evaluate(f"rates.merged({old}, {new})")
    assert [(sample["at"], sample["gets_per_s"]) for sample in merged] == [(200, 200), (201, 7), (202, 7), (310, 7)]
    assert await page.evaluate(f"rates.merged({old}, [])") == json.loads(old)
    set_back = await page.evaluate(f"rates.merged({old}, [200, 201, 150, 151].map((at) => ({{at}})))")
    assert [sample["at"] for sample in set_back] == [1, 150, 151], (
        "times always increase, even if the clock is set back"
    )
    assert await page.evaluate("rates.isolated([200, 7, null, 7])") == [3]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_requests_appear_in_the_plots_and_their_legends(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.until("document.querySelectorAll('.plot canvas').length === 4")
    empty = {plot: await pixels(page, plot) for plot in ("plot-requests", "plot-latency")}
    await page.evaluate("window.load = setInterval(() => fetch('/kv/k', {method: 'PUT', body: 'v'}), 40), null")
    shown = "document.querySelectorAll('#plot-requests dd')[1].textContent"
    await page.until(f"![{json.dumps(DASH)}, '0'].includes({shown})")
    await page.until("document.querySelector('#plot-latency dd').textContent.endsWith(' ms')")
    await page.evaluate("clearInterval(window.load)")
    for plot, before in empty.items():
        await page.until(f"document.querySelector('#{plot} canvas').toDataURL() !== {json.dumps(before)}")
        label = await page.evaluate(f"document.querySelector('#{plot} [role=img]').getAttribute('aria-label')")
        assert label.startswith("Plot, last five minutes.")
    names = "[...document.querySelectorAll('.plot dt')].map((name) => name.textContent)"
    latencies = ["PUT p50", "PUT p99", "GET p50", "GET p99"]
    assert await page.evaluate(names) == ["Reads", "Writes", "Deletes", *latencies, "Status 5xx", "Applied"]


@pytest_twisted.ensureDeferred
async def test_only_p99_is_dashed(browser: Browser, nodes: FakeNodes) -> None:
    page = await plot_samples(browser, nodes, samples(1000, 1))
    names = await page.evaluate("[...document.querySelectorAll('.plot dt')].map((name) => name.textContent)")
    dashes = await page.evaluate("charts.flatMap((chart) => chart.series.slice(1).map(({dash}) => dash))")
    assert [name for name, dash in zip(names, dashes, strict=True) if dash] == ["PUT p99", "GET p99"]


@pytest_twisted.ensureDeferred
async def test_plots_adapt_to_the_window_and_the_colour_scheme(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.until("document.querySelectorAll('.plot canvas').length === 4")
    fits = """[...document.querySelectorAll(".plot-picture")].every(
        (picture) => Math.abs(picture.clientWidth - picture.querySelector(".uplot").clientWidth) <= 1)"""
    for width in (1280, 390, 2000):
        await page.resize(width, 900)
        await page.until(f"innerWidth === {width} && {fits}")
    await page.set_colour_scheme("light")
    light = await pixels(page, "plot-writes")
    await page.set_colour_scheme("dark")
    await page.until(f"document.querySelector('#plot-writes canvas').toDataURL() !== {json.dumps(light)}")


@pytest_twisted.ensureDeferred
async def test_the_licence_of_the_plotting_library_is_served_with_it(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    licence = await page.evaluate(
        "fetch('/static/vendor/uplot/LICENSE-uPlot-1.6.32.txt').then((response) => response.text())"
    )
    assert "The MIT License (MIT)" in licence
    assert "uPlot (v1.6.32)" in await page.evaluate(
        "fetch('/static/vendor/uplot/uPlot.iife.min.js').then((response) => response.text())"
    )


CHARTS = """(() => {
    let real;
    window.charts = [];
    Object.defineProperty(window, "uPlot", {
        get: () => real && class { constructor(...parts) { const made = new real(...parts); charts.push(made); return made; } },
        set: (script) => { real = script; },
    });
})();"""
"""Records the charts of the page."""
FRAME = "new Promise((resolve) => requestAnimationFrame(() => resolve(null)))"
"""Waits until the page has drawn its changes."""
PLOTTED = "charts.map((chart) => chart.data[0])"


def samples(begin: float, *values: float) -> list[dict[str, float]]:
    """Return a sample for each second after ``begin``, with these numbers of reads."""
    return [
        {"number": number, "at": begin + number, "gets_per_s": value} for number, value in enumerate(values, start=1)
    ]


async def plot_samples(browser: Browser, nodes: FakeNodes, plotted: list[dict[str, float]], width: int = 900) -> Page:
    """Open a dashboard whose node has these samples."""
    simulated = await SimulatedPage.load(browser, nodes.url(), streams=True, before=CHARTS)
    page = simulated.page
    await page.resize(width, 600)
    await page.evaluate(f"node.state.rates.samples = {json.dumps(plotted)}")
    assert await simulated.advance_until("document.getElementById('live').dataset.state === 'live'", 1000) is not None
    await page.evaluate(f"{FRAME}.then(() => {FRAME})")
    return page


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_point_has_the_mean_rate_and_the_highest_latency_of_five_seconds(
    browser: Browser, nodes: FakeNodes
) -> None:
    comb = samples(1000, *[5, 0, 0, 0, 0] * 3, 5)
    comb[5] |= {"get_p50_ms": 2, "get_p99_ms": 90}
    comb[8] |= {"get_p50_ms": 3, "get_p99_ms": 4}
    page = await plot_samples(browser, nodes, comb)
    times, reads, *_ = await page.evaluate("charts[0].data")
    assert times == [1005, 1010, 1015, 1016]
    assert reads == [1, 1, 1, 1], "the newest point does not jump to its only second"
    *_, medians, p99s = await page.evaluate("charts[1].data")
    assert (medians, p99s) == ([None, 3, None, None], [None, 90, None, None])


@pytest_twisted.ensureDeferred
async def test_latency_continues_through_a_short_pause_but_not_through_an_outage(
    browser: Browser, nodes: FakeNodes
) -> None:
    rows = samples(1000, *[0] * 100) + samples(1105, *[0] * 195)
    for row in rows:
        if row["at"] in (1080, 1090, 1100, 1110, 1120, 1160, 1170):
            row["put_p50_ms"] = 8
    page = await plot_samples(browser, nodes, rows, width=1280)
    is_painted = """(at) => {
        const {ctx, valToPos} = charts[1];
        const {data} = ctx.getImageData(Math.round(valToPos(at, "x", true)), Math.round(valToPos(8, "y", true)) - 2, 1, 5);
        return data.some((alpha, index) => index % 4 === 3 && alpha > 0);
    }"""
    painted = await page.evaluate(f"[1085, 1095, 1105, 1115, 1140, 1165].map({is_painted})")
    assert painted == [True, True, False, True, False, True]
    assert await page.evaluate("charts[1].series[1].points.filter(charts[1], 1, false)") == [], "no value is a dot"


@pytest_twisted.ensureDeferred
async def test_an_outage_stays_a_gap_even_within_one_bucket(browser: Browser, nodes: FakeNodes) -> None:
    page = await plot_samples(browser, nodes, samples(1000, *[2] * 6) + samples(1008, *[8] * 7))
    times, reads, *_ = await page.evaluate("charts[0].data")
    assert times == [1005, 1006, 1007.5, 1010, 1015]
    assert reads == [2, 2, None, 8, 8]


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("width", [390, 1280])
async def test_labels_stand_at_the_ends_of_their_lines_and_do_not_overlap(
    browser: Browser, nodes: FakeNodes, width: int
) -> None:
    crowded = {"put_p50_ms": 0.3, "put_p99_ms": 0.4, "get_p50_ms": 0.1, "get_p99_ms": 0.2}
    rows = [sample | crowded for sample in samples(1000, *[5] * 300)]
    for row in rows[:150]:
        row["puts_per_s"] = 9
    page = await plot_samples(browser, nodes, rows, width)

    async def boxes(selector: str) -> dict[str, dict[str, float]]:
        return await page.evaluate(
            f"""Object.fromEntries([...document.querySelectorAll("{selector}")].map(
                (one) => [one.matches(".line-label") ? one.textContent : "", one.getBoundingClientRect().toJSON()]))"""
        )

    labels = await boxes("#plot-latency .line-label")
    names = sorted(labels, key=lambda name: labels[name]["top"])
    assert names == ["PUT p99", "PUT p50", "GET p99", "GET p50"]
    assert all(labels[upper]["bottom"] <= labels[lower]["top"] for upper, lower in pairwise(names))
    picture = (await boxes("#plot-latency .plot-picture"))[""]
    assert all(box["right"] <= picture["right"] and box["bottom"] <= picture["bottom"] for box in labels.values())

    labels, area = await boxes("#plot-requests .line-label"), (await boxes("#plot-requests .u-over"))[""]
    assert set(labels) == {"Reads", "Writes"}, "a line without values has no label"
    assert labels["Reads"]["left"] == pytest.approx(area["right"], abs=8)
    assert labels["Writes"]["left"] == pytest.approx(area["left"] + area["width"] / 2, abs=8)


@pytest_twisted.ensureDeferred
async def test_the_plots_start_again_if_another_node_responds(browser: Browser, nodes: FakeNodes) -> None:
    simulated = await SimulatedPage.load(browser, nodes.url(), streams=True, before=CHARTS)
    page = simulated.page
    await page.evaluate(f"node.state.rates.samples = {json.dumps(samples(1000, 5, 6, 7))}")
    assert await simulated.advance_until("document.getElementById('live').dataset.state === 'live'", 1000) is not None
    await page.evaluate(FRAME)
    assert await page.evaluate(PLOTTED) == [[1003]] * 4
    other = json.dumps(samples(1010, 8, 9))
    await page.evaluate(
        f"node.state.cluster.status.node_id = 'node2'; node.state.rates.samples = {other}; node.sendEvents()"
    )
    assert await page.text("served-node") == "node2"
    await page.evaluate(FRAME)
    assert await page.evaluate(PLOTTED) == [[1012]] * 4


@pytest_twisted.ensureDeferred
async def test_pointing_at_a_plot_shows_the_values_of_that_time(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url(), 1280, 900)
    unit = "document.querySelector('#plot-latency .plot-unit').textContent"
    await page.until(f"{unit} === 'milliseconds, slowest node'")
    await page.until("document.querySelector('#plot-writes dd').textContent !== '\u2013'")
    x, y = await page.evaluate(
        """(() => {
            const box = document.querySelector("#plot-requests .u-over").getBoundingClientRect();
            return [box.right - 2, box.top + 2];
        })()"""
    )
    # A movement needs two positions.
    await page.command("Input.dispatchMouseEvent", type="mouseMoved", x=x - 9, y=y)
    await page.command("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
    await page.until(f"/^at \\d\\d:\\d\\d:\\d\\d$/.test({unit})")
    await page.command("Input.dispatchMouseEvent", type="mouseMoved", x=5, y=5)
    await page.until(f"{unit} === 'milliseconds, slowest node'")


async def combine(page: Page, own: list[dict[str, float]], *others: list[dict[str, float]]) -> list[dict[str, float]]:
    await load(page, "rates")
    return await page.evaluate(f"rates.combined({json.dumps(own)}, {json.dumps(others)})")


@pytest_twisted.ensureDeferred
async def test_the_samples_of_all_nodes_are_combined(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    follower = {"at": 1, "puts_per_s": 5, "forwarded_puts_per_s": 5, "errors_per_s": 1, "put_p99_ms": 9}
    leader = {"at": 1.3, "puts_per_s": 25, "errors_per_s": 2, "put_p99_ms": 4, "get_p50_ms": 3}
    (row,) = await combine(page, [follower], [leader], [])
    fields = ("puts_per_s", "errors_per_s", "put_p99_ms", "get_p50_ms", "put_p50_ms")
    assert [row[field] for field in fields] == [25, 3, 9, 3, None]
    own = samples(0, *[1] * 7)
    awaited, dead, late = samples(0.2, 10, 20, 30, 40, 50), samples(-0.4, 100, 200), samples(5.1, 1000, 2000)
    rows = await combine(page, own, awaited, dead, late)
    assert [row["gets_per_s"] for row in rows] == [111, 221, 31, 41, 51, 1051, 2051]


@pytest_twisted.ensureDeferred
async def test_a_follower_plots_the_requests_to_the_leader_and_names_a_missing_node(
    browser: Browser, nodes: FakeNodes
) -> None:
    await nodes.stop("node3")
    writer = await browser.open(nodes.url("node1"))
    await writer.evaluate("setInterval(() => fetch('/kv/k', {method: 'PUT', body: 'v'}), 100), null")
    page = await browser.open(nodes.url("node2"))
    await page.until("Number(document.querySelectorAll('#plot-requests dd')[1].textContent) > 0")
    await page.until("document.querySelector('#plot-latency dd').textContent.endsWith(' ms')")
    await page.until("document.getElementById('plots-scope').textContent === 'Without the requests to node3'")


@pytest_twisted.ensureDeferred
async def test_elections_are_marked_but_a_leader_that_was_merely_found_is_not(
    browser: Browser, nodes: FakeNodes
) -> None:
    simulated = await SimulatedPage.open(browser, nodes.url(), streams=True)
    page = simulated.page

    async def show(*leaders: tuple[str, int]) -> tuple[str, list[str]]:
        """Return the picture of a plot, and the elections in its description."""
        items = [
            {"number": 100 + number, "at": 1010 + 20 * number, "kind": "leader", "node_id": node_id, "term": term}
            for number, (node_id, term) in enumerate(leaders)
        ]
        await page.evaluate(f"node.state.changes.items = {json.dumps(items)}; node.endStreams()")
        await simulated.advance(1100)
        await page.evaluate(f"{FRAME}.then(() => {FRAME})")
        label = await page.evaluate("document.querySelector('#plot-errors [role=img]').getAttribute('aria-label')")
        return await pixels(page, "plot-errors"), re.findall(r"(\w+) elected at", label)

    await page.evaluate(f"node.state.rates.samples = {json.dumps(samples(1000, *[1] * 100))}")
    plain = await show()
    assert await show(("node1", 3), ("node1", 3)) == plain
    picture, elected = await show(("node1", 3), ("node2", 4), ("node3", 6))
    assert (picture != plain[0], elected) == (True, ["node2", "node3"])


@pytest_twisted.ensureDeferred
async def test_an_election_is_marked_at_its_own_time_within_a_bucket(browser: Browser, nodes: FakeNodes) -> None:
    page = await plot_samples(browser, nodes, samples(1000, *[1] * 300), width=1280)
    items = [
        {"number": 100 + term, "at": at, "kind": "leader", "node_id": "node2", "term": term}
        for term, at in ((50, 1001), (51, 1152.5))
    ]
    await page.evaluate(f"node.state.changes.items = {json.dumps(items)}; node.sendEvents()")
    await page.evaluate(f"{FRAME}.then(() => {FRAME})")
    painted_at = """[1150, 1152.5, 1155].map((at) => {
        const {ctx, bbox, valToPos} = charts[2];
        const {data} = ctx.getImageData(Math.round(valToPos(at, "x", true)), bbox.top, 1, bbox.height);
        return data.filter((alpha, index) => index % 4 === 3 && alpha > 0).length > bbox.height / 2;
    })"""
    assert await page.evaluate(painted_at) == [False, True, False]
