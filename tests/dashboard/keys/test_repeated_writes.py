"""A browser may send a write twice, and show the page only the second response."""

import re

import pytest
import pytest_twisted

from minicloud.http.messages import problem_response
from minicloud.node.errors import Overloaded
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import SHOP, begin, open_keys, preview, values_in, with_two_folders
from tests.dashboard.support.real_node import new_token, send
from tests.support.cluster import Node

RECORD_WRITES = """(async () => {
    const real = window.fetch;
    window.api = await import("./static/api.js");
    window.writes = [];
    window.fetch = async (path, options) => {
        if (!options.method || path.includes("dry_run")) return real(path, options);
        const repeat = async () => (await real(path, {...options, signal: null})).status;
        writes.push({key: options.headers["Idempotency-Key"], repeat});
        if (window.sendsTwice) await repeat();
        return real(path, options);
    };
})()"""
OVERLOADED = f"Response.json({problem_response(Overloaded(3)).body.decode()}, {{status: 503}})"
CONFLICT = "status of 409"
UNCONFIRMED = "the change may still take effect"


@pytest.fixture
def node(shared_node: Node) -> Node:
    return with_two_folders(shared_node)


async def preview_rename(browser: Browser, node: Node) -> tuple[KeysPage, Requests]:
    keys = await begin(browser, node, "rename", "shop/host")
    await preview(keys, "shop/server")
    await keys.page.evaluate(RECORD_WRITES)
    return keys, await Requests.intercept(keys)


@pytest_twisted.ensureDeferred
async def test_a_rename_that_was_sent_twice_is_reported_as_done(browser: Browser, node: Node) -> None:
    keys, requests = await preview_rename(browser, node)
    await keys.page.evaluate("window.sendsTwice = true")
    await keys.click("pair-write", "Renamed", "pair-outcome")
    assert await requests.sent("/txn") == []


@pytest_twisted.ensureDeferred
async def test_a_late_attempt_of_a_refused_rename_fails_even_after_a_change_of_token(
    browser: Browser, node: Node
) -> None:
    keys, requests = await preview_rename(browser, node)
    keys.page.expect_errors(CONFLICT, "status of 422")
    send(node, "PUT", "/kv/shop/server", b"theirs")
    await requests.hold("path.startsWith('/copy')")
    await keys.page.click("pair-write")
    await requests.until_held()
    await keys.page.evaluate(f"api.token.set({new_token(node, name='other')!r})")
    await requests.release()
    await keys.message("Nothing was written", "pair-message")
    send(node, "DELETE", "/kv/shop/server")
    assert await keys.page.evaluate("writes[0].repeat()") == 422
    assert values_in(node, "shop/") == SHOP


@pytest.mark.parametrize("recovers", [True, False])
@pytest_twisted.ensureDeferred
async def test_a_refused_repeat_does_not_deny_the_first_attempt(browser: Browser, node: Node, recovers: bool) -> None:
    keys, requests = await preview_rename(browser, node)
    keys.page.expect_errors("status of 422")
    is_refused = "writes.length === 1" if recovers else "true"
    await requests.replace(f"path.startsWith('/copy') && {is_refused} ? {OVERLOADED} : null")
    if recovers:
        await keys.click("pair-write", "Renamed", "pair-outcome")
    else:
        assert UNCONFIRMED in await keys.click("pair-write", "3 proposals are pending. ", "pair-message")


@pytest_twisted.ensureDeferred
async def test_a_refusal_that_is_not_final_has_its_reason_and_no_denial(browser: Browser, node: Node) -> None:
    keys, requests = await preview_rename(browser, node)
    keys.page.expect_errors(CONFLICT)
    send(node, "PUT", "/kv/shop/server", b"theirs")
    await requests.replace(f"path.startsWith('/txn') ? {OVERLOADED} : null")
    await keys.page.click("pair-write")
    await keys.page.until_text("pair-message", UNCONFIRMED)
    text = await keys.page.text("pair-message")
    assert "shop/server" in text
    assert "nothing was" not in text.lower()


@pytest_twisted.ensureDeferred
async def test_a_folder_is_not_called_unsaved_unless_its_refusal_is_final(browser: Browser, node: Node) -> None:
    table = FolderPage(await open_keys(browser, node))
    table.page.expect_errors(CONFLICT)
    await table.follow_link("shop/")
    await table.page.click("folder-edit")
    await table.add("server", "mine")
    await table.review()
    send(node, "PUT", "/kv/shop/server", b"theirs")
    requests = await Requests.intercept(table.keys)
    await requests.replace(f"path.startsWith('/txn') ? {OVERLOADED} : null")
    await table.keys.answer("yes")
    await table.page.until_text("folder-problem", UNCONFIRMED)
    await table.review_fails("Not saved: 1 key changed meanwhile")


@pytest.mark.parametrize("partial", ["true", "false"])
@pytest_twisted.ensureDeferred
async def test_the_refusal_of_an_undo_is_final_unless_it_is_partial(browser: Browser, node: Node, partial: str) -> None:
    first, second = (send(node, "PUT", f"/kv/shop/{name}", b"new")["revision"] for name in ("host", "pool"))
    other_plan = send(node, "POST", f"/undo?revision={second}&partial={partial}&dry_run")["plan"]
    page = (await open_keys(browser, node)).page
    page.expect_errors(CONFLICT)
    await page.evaluate(RECORD_WRITES)
    undo = f"api.undo({{revision: {first}, partial: {partial}, if_plan: {other_plan!r}}})"
    assert await page.evaluate(f"{undo}.catch(api.isOutcomeUnknown).then(String)") == partial


@pytest_twisted.ensureDeferred
async def test_a_lease_that_was_ended_twice_is_reported_as_ended(browser: Browser, node: Node) -> None:
    token = new_token(node, name="worker")
    lease = send(node, "POST", "/leases?ttl=1h", token=token)["id"]
    page = (await open_keys(browser, node, token)).page
    await page.evaluate(RECORD_WRITES)
    await page.evaluate("window.sendsTwice = true")
    assert await page.evaluate(f"api.endLease({lease}).then(() => 'ended', (error) => error.message)") == "ended"


@pytest_twisted.ensureDeferred
async def test_writes_are_numbered_and_concurrent_ones_share_no_series(browser: Browser, node: Node) -> None:
    page = (await open_keys(browser, node)).page
    await page.evaluate(RECORD_WRITES)
    await page.evaluate("api.putKey('shop/new', 'value', null, {})")
    await page.evaluate("Promise.all([api.deletePrefix('shop/'), api.deletePrefix('staging/')])")
    sent = " ".join(await page.evaluate("writes.map(({key}) => key)"))
    names, numbers = zip(*re.findall(r"minicloud:([0-9a-f]{32}):0{23}(\d)\b", sent), strict=True)
    assert names[0] == names[1] != names[2]
    assert numbers == ("1", "2", "1")


SUSPENDED = "Response.json({code: 'suspended', retryable: true}, {status: 503})"
PARTLY_DONE = "Response.json({code: 'suspended', retryable: true, revisions: [7]}, {status: 503})"
PROXY_TIMEOUT = "new Response('', {status: 504})"
RATE_LIMIT = "new Response('', {status: 429})"


@pytest.mark.parametrize(
    ("responses", "methods", "outcome"),
    [
        pytest.param([SUSPENDED] * 2, ["PUT"] * 3, "saved", id="short pause"),
        pytest.param([SUSPENDED] * 5, ["PUT"] * 5 + ["POST"], "refused", id="lasting suspension"),
        pytest.param([OVERLOADED], ["PUT", "POST"], "refused", id="other refusal"),
        pytest.param([PARTLY_DONE], ["PUT"], "unknown", id="partly done"),
        pytest.param([PROXY_TIMEOUT], ["PUT"], "unknown", id="unknown outcome"),
        pytest.param([SUSPENDED, PROXY_TIMEOUT], ["PUT"] * 2, "unknown", id="unknown outcome of a repeat"),
        pytest.param([SUSPENDED, RATE_LIMIT, RATE_LIMIT], ["PUT", "PUT", "POST"], "unknown", id="proxy refuses"),
    ],
)
@pytest_twisted.ensureDeferred
async def test_a_write_is_repeated_with_its_key_only_while_the_node_is_suspended(
    browser: Browser, node: Node, responses: list[str], methods: list[str], outcome: str
) -> None:
    page = (await open_keys(browser, node)).page
    result = await page.evaluate(f"""(async () => {{
        const api = await import("./static/api.js");
        const real = window.fetch;
        const responses = [{", ".join(responses)}];
        window.writes = [];
        performance.now = () => 1000 * writes.length; // Each attempt seems to take a second.
        window.fetch = (path, options) => {{
            if (!options.method) return real(path, options);
            writes.push(options);
            return responses.shift() ?? real(path, options);
        }};
        const failed = (error) => (api.isOutcomeUnknown(error) ? "unknown" : "refused");
        return api.putKey("shop/new", "value", null, {{}}).then(() => "saved", failed);
    }})()""")
    assert result == outcome
    assert await page.evaluate("writes.map(({method}) => method)") == methods
    assert await page.evaluate("new Set(writes.map(({headers}) => headers['Idempotency-Key'])).size") == 1
