"""The dashboard behind a reverse proxy: under a path, behind a login, and with changed requests."""

import json
import re
from collections.abc import Callable

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.cluster_page import LIVE
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.proxy import Proxy

pytestmark = pytest.mark.takes_turns


@pytest_twisted.ensureDeferred
async def test_the_dashboard_works_behind_a_proxy_under_a_sub_path(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    proxy, url = make_proxy("pass")
    proxy.path = b"/minicloud/"
    page = await browser.open(url.replace("/dashboard", "/minicloud/"))
    assert await page.evaluate("location.pathname") == "/minicloud/dashboard", "/ redirects to the dashboard"
    await page.until(LIVE)
    await page.evaluate("location.hash = '#keys'")
    keys = KeysPage(page)
    await keys.tree_loaded()
    assert "/minicloud/kv/greeting?forward" in await page.text("create-command")
    await keys.create("users/ann", "1")
    assert nodes.record("users/ann").value == b"1"
    await page.until(FOLLOWING)
    paths = {url.split("/", 3)[3] for url in page.requests.values() if url.startswith("http")}
    assert {path for path in paths if not path.startswith("minicloud/")} == set()


@pytest_twisted.ensureDeferred
async def test_keys_with_slashes_pass_a_proxy_that_refuses_encoded_ones_and_changes_the_host(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    nodes.put("app/db/host", b"db1")
    proxy, url = make_proxy("pass")
    proxy.refuse = lambda request: b"404 Not Found" if re.match(rb"\S+ [^ ?]*%2F", request) else None
    proxy.change = lambda request: re.sub(rb"\nHost: \S+", b"\nHost: " + nodes.address("node1").encode(), request)
    keys = await KeysPage.open_at(browser, url, "app/db/host")
    await keys.wait_for("value-view")
    await keys.edit("db2")
    assert nodes.record("app/db/host").value == b"db2"
    await keys.delete()
    assert nodes.record("app/db/host") is None


@pytest.mark.always
@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("refusal", [b"401 Unauthorized", b"302 Found\r\nLocation: /login"], ids=["401", "redirect"])
async def test_the_page_sends_the_cookie_of_a_login_and_keeps_an_edit_when_the_login_ends(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]], refusal: bytes
) -> None:
    nodes.put("colour", b"red")
    proxy, url = make_proxy("pass")
    keys = await KeysPage.open_at(browser, url)
    await keys.page.evaluate("document.cookie = 'login=ann'")
    proxy.refuse = lambda request: None if b"login=ann" in request or b" /kv/" not in request else refusal
    await keys.select("colour")
    await keys.begin_edit("green")

    await keys.page.evaluate("document.cookie = 'login=; max-age=0'")
    if refusal.startswith(b"401"):
        keys.page.expect_errors("status of 401")
    assert "may have taken effect" not in await keys.click("save", "A proxy asks you to log in.")
    assert not await keys.page.evaluate("document.getElementById('token-box').open")

    await keys.page.evaluate("document.cookie = 'login=ann'")
    await keys.click("save", "Saved at revision")
    await keys.page.evaluate("document.cookie = 'login=; max-age=0'")
    assert nodes.record("colour").value == b"green"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_key_that_the_proxy_changes_is_neither_shown_nor_written(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    nodes.put_all("/host", "host")
    proxy, url = make_proxy("pass")
    proxy.change = lambda request: request.replace(b" /kv/%2F", b" /kv/", 1)
    keys = await KeysPage.open_at(browser, url, "/host")
    keys.page.expect_errors("status of 400")
    await keys.page.until_text("value-message", "proxy")
    assert not await keys.is_visible("value-view")
    await keys.begin_new("/port", "1")
    await keys.page.click("save")
    await keys.page.until_text("value-message", "port")
    assert "proxy" in await keys.page.text("value-message")
    assert (nodes.record("port"), nodes.record("/port")) == (None, None)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_key_whose_dots_lead_out_of_the_path_is_not_requested(
    browser: Browser, nodes: FakeNodes, make_proxy: Callable[[str], tuple[Proxy, str]]
) -> None:
    key = "a/../../../other/x"
    nodes.put(key, b"1")
    proxy, url = make_proxy("pass")
    proxy.path = b"/minicloud/"
    keys = await KeysPage.open_at(browser, url.replace("/dashboard", "/minicloud/dashboard"), key)
    await keys.page.until_text("value-message", "would resolve the dots")
    assert [url for url in keys.page.requests.values() if "other" in re.split("[?#]", url)[0]] == []


BROKEN_BODY = "new ReadableStream({start: (stream) => stream.error(new TypeError('lost'))})"
AS_PROBLEM = {"Content-Type": "application/problem+json"}


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize(
    ("status", "headers", "body", "expected"),
    [
        (401, AS_PROBLEM, BROKEN_BODY, "This needs your token"),
        (401, AS_PROBLEM, """'{"status": 4'""", "This needs your token"),
        (401, {}, BROKEN_BODY, "The response had the status 401, but was incomplete."),
        (503, AS_PROBLEM, BROKEN_BODY, "The response had the status 503, but was incomplete."),
    ],
    ids=["broken", "cut off", "without headers", "503"],
)
async def test_an_error_whose_body_is_lost_is_not_blamed_on_a_proxy(
    browser: Browser, nodes: FakeNodes, status: int, headers: dict[str, str], body: str, expected: str
) -> None:
    nodes.put("colour", b"red")
    keys = await KeysPage.open(browser, nodes)
    requests = await Requests.intercept(keys)
    options = json.dumps({"status": status, "headers": headers})
    await requests.replace(f"path.startsWith('/kv/colour') ? new Response({body}, {options}) : null")
    await keys.click_row("colour")
    assert "proxy" not in await keys.message(expected)
