"""The page on small screens: nothing overflows its box, or covers other text."""

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.overflow import OVERFLOWING, overflowing
from tests.dashboard.support.services_page import FAILED, ServicesPage, publish_on_fakes, record

pytestmark = pytest.mark.takes_turns

SIZES = [(360, 740), (345, 640), (320, 568)]
"""In CSS pixels: phones, one with a scroll bar, and the smallest required size (WCAG 2, section 1.4.10)."""
OVERLAP = """((one, other) => {
    const [a, b] = [one, other].map((element) => element.getBoundingClientRect());
    return a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
})"""


async def open_long_value(browser: Browser, nodes: FakeNodes, width: int, height: int) -> KeysPage:
    value = '{"name": "Ada Lovelace", "roles": [' + ", ".join(f'"role {number}"' for number in range(40)) + "]}"
    nodes.put("users/ada", value.encode(), 12345)
    nodes.cluster.store.applied_index = 12345
    keys = await KeysPage.open_at(browser, nodes.url(), "users/ada", width=width, height=height)
    await keys.wait_for("value-view")
    return keys


@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest_twisted.ensureDeferred
async def test_a_key_stays_in_its_panel(browser: Browser, nodes: FakeNodes, width: int, height: int) -> None:
    keys = await open_long_value(browser, nodes, width, height)
    assert await overflowing(keys, "#key-panel") == []
    keys.page.expect_errors("status of 412")
    await keys.begin_edit("mine\nand more")
    assert await overflowing(keys, "#key-panel") == []
    nodes.put("users/ada", b"theirs\n" * 40, 20000)
    await keys.page.click("save")
    await keys.answer("yes")  # It is no longer JSON.
    await keys.message("Not saved")
    assert await overflowing(keys, "#key-panel") == []
    await keys.use_theirs()
    assert await overflowing(keys, "#key-panel") == []
    assert await keys.page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest_twisted.ensureDeferred
async def test_the_figures_stay_in_their_banner(browser: Browser, nodes: FakeNodes, width: int, height: int) -> None:
    page = await browser.open(nodes.url(), width=width, height=height)
    await page.until("document.querySelectorAll('.node').length === 3")
    assert await page.evaluate(f"{OVERFLOWING}(document.getElementById('facts'))") == []
    assert await page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest_twisted.ensureDeferred
async def test_the_token_field_does_not_cover_the_header(
    browser: Browser, nodes: FakeNodes, width: int, height: int
) -> None:
    page = await browser.open(nodes.url(), width=width, height=height)
    await page.evaluate("document.getElementById('token-box').open = true")
    for part in (".served", "#live", "#verdict", ".switch", "#token-box summary", ".views"):
        assert not await page.evaluate(
            f"{OVERLAP}(document.getElementById('token-form'), document.querySelector({part!r}))"
        ), part
    assert await page.evaluate(f"{OVERFLOWING}(document.getElementById('token-form'))") == []


@pytest.mark.parametrize(("width", "height"), SIZES)
@pytest_twisted.ensureDeferred
async def test_long_names_stay_in_the_card_of_their_service(
    browser: Browser, nodes: FakeNodes, width: int, height: int
) -> None:
    long = "x" * 100
    publish_on_fakes(nodes, long, long, record(**FAILED | {"lacks": (long,), "reason": long, "prefixes": (long,)}))
    page = (await ServicesPage.open(browser, nodes.url(), width=width, height=height)).page
    await page.until_text("services-list", long)
    assert await page.evaluate(f"{OVERFLOWING}(document.querySelector('.service'))") == []
    assert await page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize("width", [320, 390, 700, 850, 1280])
@pytest_twisted.ensureDeferred
async def test_the_buttons_of_a_folder_fit_into_its_panel(browser: Browser, nodes: FakeNodes, width: int) -> None:
    folder = "long" * 30 + "/"
    nodes.put_all("a", f"{folder}key")
    keys = await KeysPage.open(browser, nodes, width=width)
    await keys.open_folder(folder)
    await keys.page.click("folder-show")
    await keys.wait_for("folder-jobs")
    buttons = "[...document.querySelectorAll('#key-panel #folder-jobs button')]"
    assert await keys.page.evaluate(f"{buttons}.filter((one) => one.checkVisibility()).length") == 6
    assert await keys.page.evaluate(f"{OVERFLOWING}(document.getElementById('key-panel'))") == []
    assert await keys.page.evaluate("document.documentElement.scrollWidth") <= width
