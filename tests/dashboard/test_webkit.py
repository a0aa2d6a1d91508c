"""Where WebKit differs from Chromium. Only the stage ``browsers`` has the real WebKit."""

import re

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.support.processes import TOP

STATIC = TOP / "static"

LIKE_WEBKIT = """async (stalls, send) => {
    const api = await import("./static/api.js");
    const [realFetch, realTimeout] = [window.fetch, AbortSignal.timeout];
    AbortSignal.timeout = () => realTimeout.call(AbortSignal, 1);
    window.fetch = async (path, options) => {
        if (!path.includes("stalled")) return realFetch(path, options);
        const stall = async () => {
            while (!options.signal.aborted) await new Promise((resolve) => setTimeout(resolve));
            throw new DOMException("Fetch is aborted", "AbortError");
        };
        return stalls === "head" ? stall() : {ok: true, text: stall};
    };
    const error = await send(api).catch((thrown) => thrown);
    [window.fetch, AbortSignal.timeout] = [realFetch, realTimeout];
    return api.isRequestError(error) ? error.message : error.name;
}"""
"""Sends a request whose head or body never arrives, and returns its error. WebKit's ``fetch``
rejects with an AbortError, whatever the reason of the signal is."""

TIMED_OUT = "The node did not respond in time."
OUTCOMES = {
    "api.getJson('stalled', AbortSignal.timeout(1))": TIMED_OUT,
    "api.listValues({prefix: 'stalled'}, new AbortController().signal)": TIMED_OUT,
    "api.readVersion('stalled', 1)": TIMED_OUT,
    "api.deletePrefix('stalled')": TIMED_OUT,
    "api.listValues({prefix: 'stalled'}, AbortSignal.abort())": "AbortError",
}


def test_no_style_depends_on_empty_within_has() -> None:
    """WebKit does not match such a selector again when the element's text changes."""
    styles = [path for path in STATIC.rglob("*.css") if "vendor" not in path.parts]
    assert styles
    assert [path.name for path in styles if re.search(r":has\([^{]*:empty", path.read_text(encoding="utf-8"))] == []


@pytest.mark.parametrize("stalls", ["head", "body"])
@pytest_twisted.ensureDeferred
async def test_a_timeout_is_a_failed_request(browser: Browser, nodes: FakeNodes, stalls: str) -> None:
    page = await browser.open(nodes.url())
    await page.until_text("live-text", "Live")
    found = {call: await page.evaluate(f"({LIKE_WEBKIT})('{stalls}', (api) => {call})") for call in OUTCOMES}
    assert found == OUTCOMES
