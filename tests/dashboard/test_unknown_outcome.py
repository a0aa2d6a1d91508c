"""The rule for which errors leave the outcome of a change unknown. Both views follow it."""

import pytest
import pytest_twisted

from minicloud.common.durations import DEFAULT_TIMEOUT_S
from minicloud.http.messages import problem_response
from minicloud.http.problems import Code
from minicloud.node import errors
from minicloud.web.limits import FORWARD_MARGIN_S
from tests.dashboard.support.browser import GONE, Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import HeldCall
from tests.dashboard.support.keys_page import KeysPage

OUTCOME_UNKNOWN = {
    "new api.NoResponse('The node did not respond.')": True,
    "new DOMException('Cancelled.', 'AbortError')": True,
    "new TypeError('a fault of the page itself')": True,
    "new api.ErrorResponse(504, {})": True,
    "new api.ErrorResponse(504, {code: 'outcome_unknown', retryable: false})": True,
    "new api.ErrorResponse(504, {code: 'outcome_unknown', retryable: true})": True,
    "new api.ErrorResponse(504, {code: 'read_timeout', retryable: true})": False,
    "new api.ErrorResponse(504, {code: 'transfer_failed', retryable: true})": False,
    "new api.ErrorResponse(503, {code: 'no_leader', retryable: true})": False,
    "new api.ErrorResponse(503, {code: 'out_of_order', retryable: false})": True,
    "new api.ErrorResponse(503, {code: 'out_of_order', retryable: 'yes'})": True,
    "new api.ErrorResponse(503, {code: 'out_of_order'})": True,
    "new api.ErrorResponse(503, {retryable: true})": True,
    "new api.ErrorResponse(502, {})": True,
    "new api.ErrorResponse(500, {code: 'internal_error', retryable: false})": True,
    "new api.ErrorResponse(412, {code: 'precondition_failed', retryable: false})": False,
    "new api.ErrorResponse(409, {code: 'change_in_progress', retryable: true})": False,
    "new api.ErrorResponse(401, {code: 'unauthorized'})": False,
    "new api.ErrorResponse(403, {})": False,
}
"""Errors, and whether the outcome is unknown."""

WITHOUT_EFFECT = [
    errors.TokenGone("shop"),
    errors.RightLost("The token may no longer write this key."),
    errors.NotLeader(None),
    errors.ProposalLost(None),
    errors.CheckFailed("k", 7),
    errors.Overloaded(3),
    errors.OutcomesFull(),
    errors.ResultsFull(9000),
    errors.StoreFull(9000, 9000, "n"),
    errors.DiskShort("n"),
    errors.DiskBusy("n1"),
    errors.ShareTaken(9000, "leases"),
    errors.UpgradeNeeded(),
    errors.ReadTimeout("late"),
    errors.ChangesCompacted(3),
    errors.ChangeInProgress(),
    errors.UnknownMember("n"),
    errors.UnknownCluster("c"),
    errors.QuorumAtRisk("few"),
    errors.ChangeRejected("no"),
    errors.TransferFailed("slow", has_begun=True),
    errors.TransferFailed("slow", has_begun=False),
    errors.NodeStarting(),
    errors.NodeStopping(),
    errors.Suspended("another cluster"),
]
"""Errors of the node after which nothing was changed."""


async def open_with_modules(browser: Browser, nodes: FakeNodes) -> Page:
    page = await browser.open(nodes.url())
    for name, path in {"api": "api.js", "messages": "keys/messages.js"}.items():
        await page.evaluate(f"import('/static/{path}').then((module) => {{ window.{name} = module; }})")
    return page


NETWORK_S = 1.0
"""For the request and the response, on a slow connection."""


@pytest_twisted.ensureDeferred
async def test_the_outcome_is_unknown_unless_the_error_rules_out_the_change(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_with_modules(browser, nodes)
    assert {
        error: await page.evaluate(f"api.isOutcomeUnknown({error})") for error in OUTCOME_UNKNOWN
    } == OUTCOME_UNKNOWN


@pytest_twisted.ensureDeferred
async def test_the_rule_fits_all_errors_of_the_node(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_with_modules(browser, nodes)
    assert {type(error) for error in [*WITHOUT_EFFECT, errors.ProposalUnresolved()]} == set(
        errors.NodeError.__subclasses__()
    )
    for error in WITHOUT_EFFECT:
        assert await _is_unknown(page, error.status, problem_response(error).body) is False, error
    for problem in (errors.ProposalUnresolved(), Code.INTERNAL_ERROR("a bug")):
        assert await _is_unknown(page, problem.status, problem_response(problem).body) is True, problem.code


async def _is_unknown(page: Page, status: int, body: bytes) -> bool:
    return await page.evaluate(f"api.isOutcomeUnknown(new api.ErrorResponse({status}, {body.decode()}))")


@pytest_twisted.ensureDeferred
async def test_both_views_follow_the_rule(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_with_modules(browser, nodes)
    for error, is_unknown in OUTCOME_UNKNOWN.items():
        if "(401" in error:
            continue  # The page asks for the token instead.
        of_members = await page.evaluate(f"api.changeFailure({error}, 'Look.')")
        of_keys = await page.evaluate(f"messages.writeFailure({error}, 'Look.', () => {{}})")
        for message in (of_members, of_keys):
            assert ("The change may have taken effect. Look." in message) is is_unknown, error


@pytest.mark.parametrize("is_applied", [False, True])
@pytest_twisted.ensureDeferred
async def test_if_the_node_dies_during_a_write_the_outcome_is_unknown(
    browser: Browser, nodes: FakeNodes, is_applied: bool
) -> None:
    nodes.put("note", b"one", 10)
    nodes.cluster.store.applied_index = 10
    keys = await KeysPage.open_key(browser, nodes, "note")
    held = HeldCall(nodes)
    await keys.begin_edit("mine")
    await keys.page.click("save")
    await held.called
    await nodes.stop("node1")
    keys.page.expect_errors(GONE)
    text = await keys.message("The node did not respond")
    assert "The change may have taken effect. It is safe to save again" in text
    assert await keys.editor_text() == "mine"
    if is_applied:
        held.finish_write()
        assert nodes.record("note").value == b"mine", "the write may indeed take effect"


@pytest_twisted.ensureDeferred
async def test_a_bug_in_the_page_appears_in_the_console_too(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    keys.page.expect_errors("a fault")
    await keys.begin_new("k", "v")
    await keys.page.evaluate("window.fetch = () => ({get ok() { throw new Error('a fault'); }})")
    assert "may have taken effect" in await keys.click("save", "a fault")


@pytest_twisted.ensureDeferred
async def test_the_page_waits_longer_than_the_node_so_that_it_gets_the_error_of_the_node(
    browser: Browser, nodes: FakeNodes
) -> None:
    """A follower begins to wait later than the page, and also waits for the leader."""
    keys = await KeysPage.open(browser, nodes, "node2")
    await keys.page.evaluate("""(() => {
        const real = AbortSignal.timeout.bind(AbortSignal);
        window.waits = [];
        AbortSignal.timeout = (ms) => (waits.push(ms / 1000), real(ms));
    })()""")
    await keys.create("k", "v")
    await keys.edit("w")
    await keys.delete()
    waits = sorted(await keys.page.evaluate("waits"))
    assert waits[0] >= DEFAULT_TIMEOUT_S + NETWORK_S
    assert waits[-3] >= DEFAULT_TIMEOUT_S + FORWARD_MARGIN_S + NETWORK_S, "the three writes"
