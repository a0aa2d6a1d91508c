"""The header, which all views share."""

import pytest
import pytest_twisted

from tests.dashboard.support.browser import GONE, Browser
from tests.dashboard.support.cluster_page import STALE, open_cluster
from tests.dashboard.support.fake_nodes import FakeNodes

pytestmark = pytest.mark.takes_turns

VERDICT = "document.getElementById('verdict')"


@pytest_twisted.ensureDeferred
async def test_every_view_shows_the_verdict_while_it_is_current(browser: Browser, nodes: FakeNodes) -> None:
    nodes.down.add("node3")
    page = await open_cluster(browser, nodes)
    for view in ("keys", "cluster"):
        await page.click(f"to-{view}")
        await page.until(f"!document.getElementById('{view}').hidden && {VERDICT}.checkVisibility()")
        await page.until(f"{VERDICT}.innerText.trim() === 'At risk' && {VERDICT}.dataset.level === 'warn'")
    page.expect_errors(GONE)
    await nodes.stop("node1")
    await page.until(f"{STALE} && !{VERDICT}.checkVisibility()")


@pytest_twisted.ensureDeferred
async def test_long_names_fit_into_one_line_at_1200_pixels(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await page.resize(1200, 600)
    await page.until("innerWidth === 1200")
    height, right = await page.evaluate(
        """(() => {
            document.getElementById("served-node").textContent = "kv-1.frankfurt.example.org";
            document.getElementById("verdict-title").textContent = "Data unreachable";
            document.getElementById("token-state").textContent = "set for this tab";
            document.getElementById("polling").hidden = false;
            return [document.querySelector(".top").offsetHeight, document.getElementById("to-docs").getBoundingClientRect().right];
        })()"""
    )
    assert height < 60
    assert right <= 1200


@pytest_twisted.ensureDeferred
async def test_a_phone_has_two_rows_even_with_long_names(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await page.resize(390, 844)
    await page.until("innerWidth === 390")
    for state in ("live", "stale"):
        height, width = await page.evaluate(
            f"""(() => {{
                for (const id of ["served-node", "live-text", "token-state"]) {{
                    document.getElementById(id).textContent = "a text that is much too long";
                }}
                document.getElementById("verdict-title").textContent = "Data unreachable";
                document.getElementById("live").dataset.state = "{state}";
                document.getElementById("polling").hidden = false;
                return [document.querySelector(".top").offsetHeight, document.documentElement.scrollWidth];
            }})()"""
        )
        assert height < 85
        assert width <= 390


@pytest_twisted.ensureDeferred
async def test_the_polling_notice_moves_neither_the_verdict_nor_a_control(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    for width in (1280, 1100, 900, 600, 390):
        await page.resize(width, 600)
        await page.until(f"innerWidth === {width}")
        without_notice, with_notice = await page.evaluate(
            """[true, false].map((isHidden) => {
                document.getElementById("polling").hidden = isHidden;
                const parts = document.querySelectorAll(".views, #verdict, .switch, #token-box, #to-docs");
                return [...parts].map((part) => part.getBoundingClientRect().toJSON());
            })"""
        )
        assert with_notice == without_notice, width


@pytest.mark.parametrize("verdict", ["At risk", "Too many waiters for locks"])
@pytest_twisted.ensureDeferred
async def test_big_text_leaves_the_verdict_whole(browser: Browser, nodes: FakeNodes, verdict: str) -> None:
    page = await open_cluster(browser, nodes)
    for size in (16, 20, 24, 32):
        await page.command("Page.setFontSizes", fontSizes={"standard": size})
        for width in (1400, 1280, 1200, 900, 560, 390):
            await page.resize(width, 600)
            await page.until(f"innerWidth === {width}")
            shown, needed, right = await page.evaluate(
                f"""((title) => {{
                    title.textContent = "{verdict}";
                    return [title.clientWidth, title.scrollWidth, title.getBoundingClientRect().right];
                }})(document.getElementById("verdict-title"))"""
            )
            assert 0 < needed <= shown and right <= width, (size, width)
