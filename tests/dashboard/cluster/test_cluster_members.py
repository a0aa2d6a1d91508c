"""Adding and removing members, and transferring the leadership. Each change needs a confirmation, and is sent once."""

from collections.abc import Callable

import pytest
import pytest_twisted
from twisted.internet.defer import Deferred

from minicloud.node.errors import ChangeRejected, ProposalUnresolved, QuorumAtRisk, TransferFailed
from tests.dashboard.support.browser import GONE, Browser, Page
from tests.dashboard.support.cluster_page import (
    CONFIRMING,
    changes,
    click_on_card,
    open_cluster,
    open_details,
    submit_node,
)
from tests.dashboard.support.fake_nodes import FakeNodes

pytestmark = pytest.mark.takes_turns


async def consequences(page: Page) -> str:
    return await page.text("confirm-points")


@pytest_twisted.ensureDeferred
async def test_a_node_is_added_after_a_confirmation(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await submit_node(page, id="node4", raft="127.0.0.1:9914", http="127.0.0.1:9904")
    await page.until(CONFIRMING)
    assert await page.text("confirm-title") == "Add node4 as a voter?"
    assert "The failure tolerance stays at 1." in await consequences(page)
    assert await page.focused() == "confirm-cancel"
    assert changes(nodes) == []
    await page.click("confirm-apply")
    await page.until_text("members-message", "node4 is a member now")
    ((_, member, _timeout),) = changes(nodes)
    assert (member.node_id, member.raft_addr, member.http_addr, member.voter) == (
        "node4",
        "127.0.0.1:9914",
        "127.0.0.1:9904",
        True,
    )
    await page.until("document.querySelectorAll('.node').length === 4")


@pytest_twisted.ensureDeferred
async def test_a_rejected_node_can_be_corrected(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await submit_node(page, "learner", id="node4", raft="0.0.0.0:9914")
    assert "no vote. The failure tolerance stays at 1." in await consequences(page)
    await page.click("confirm-apply")
    await page.until_text("confirm-message", "an address that others can reach")
    message = await page.text("confirm-message")
    assert "The Raft address (raft_addr) is not valid" in message and "`$." not in message
    assert await page.evaluate(CONFIRMING)
    await page.click("confirm-cancel")
    assert await page.evaluate("document.getElementById('add-raft').value") == "0.0.0.0:9914", (
        "the fields keep their text"
    )
    await submit_node(page, raft="127.0.0.1:9914")
    await page.click("confirm-apply")
    await page.until_text("members-message", "node4 is a member now.")
    ((_, member, _timeout),) = changes(nodes)
    assert (member.http_addr, member.voter) == ("127.0.0.1:9904", False)
    page.expect_errors("status of 400")


@pytest_twisted.ensureDeferred
async def test_an_invalid_node_id_is_rejected_in_the_form(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await submit_node(page, id="node 4", raft="127.0.0.1:9914")
    assert await page.evaluate("document.getElementById('add-id').matches(':invalid')")
    assert not await page.evaluate(CONFIRMING)


@pytest_twisted.ensureDeferred
async def test_a_removal_explains_its_consequences_and_is_sent_once(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await click_on_card(page, "Remove node3 from the cluster")
    assert await page.text("confirm-title") == "Remove node3 from the cluster?"
    assert "The failure tolerance falls from 1 to 0." in await consequences(page)
    response: Deferred[None] = Deferred()
    nodes.cluster.nodes["node1"].script.append(response)
    for _ in range(3):
        await page.click("confirm-apply")
    await page.until("document.getElementById('confirm-dialog').ariaBusy === 'true'")
    await page.press("Escape")
    assert await page.evaluate(CONFIRMING), "the dialog waits for the response"
    response.callback(None)
    await page.until_text("members-message", "node3 is not a member any more.")
    assert [call[:3] for call in changes(nodes)] == [("remove", "node3", False)]
    assert not await page.evaluate(CONFIRMING)


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_removal_that_endangers_the_quorum_must_be_forced(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    nodes.cluster.nodes["node1"].script.append(QuorumAtRisk("Without node2, 1 of 2 voters would be healthy."))
    await click_on_card(page, "Remove node2 from the cluster")
    assert await page.evaluate("document.getElementById('confirm-force').hidden")
    await page.click("confirm-apply")
    await page.until_text("confirm-message", "would be healthy. To make the change anyway, press “Force it”.")
    assert "set force" not in await page.text("confirm-message")
    assert await page.focused() == "confirm-cancel"
    assert await page.text("confirm-apply") == "Force it"
    assert "the cluster may lose its quorum" in await page.text("confirm-force")
    await page.click("confirm-apply")
    await page.until_text("members-message", "node2 is not a member any more.")
    assert [call[:3] for call in changes(nodes)] == [("remove", "node2", False), ("remove", "node2", True)]
    await click_on_card(page, "Remove node3 from the cluster")
    assert await page.text("confirm-apply") == "Remove node3", "force applies to one removal only"
    page.expect_errors("status of 409")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_leadership_can_be_transferred_through_a_follower(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes, "node2")
    await click_on_card(page, "Make node3 the leader")
    assert "node1 stops leading once node3 has caught up." in await consequences(page)
    await page.click("confirm-apply")
    await page.until_text("members-message", "node3 leads now.")
    assert [call[:2] for call in changes(nodes)] == [("transfer", "node3")]
    await page.until("document.getElementById('fact-leader').textContent === 'node3'")
    hidden = "[...document.querySelectorAll('.node-foot button:first-of-type')].map((button) => button.hidden)"
    await page.until(f"{hidden}.join() === 'false,false,true'")


ERRORS = [
    (TransferFailed("node2 is too far behind.", False), "node2 is too far behind.", "409"),
    (ChangeRejected("This can't be done."), "This can't be done.", "409"),
    (ProposalUnresolved(), "Check the nodes before you try again.", "504"),
]


@pytest.mark.parametrize(("error", "text", "status"), ERRORS, ids=lambda value: getattr(value, "detail", None))
@pytest_twisted.ensureDeferred
async def test_an_error_is_shown_in_the_words_of_the_node(
    browser: Browser, nodes: FakeNodes, error: Exception, text: str, status: str
) -> None:
    page = await open_cluster(browser, nodes)
    nodes.cluster.nodes["node1"].script.append(error)
    await click_on_card(page, "Make node2 the leader")
    await page.click("confirm-apply")
    await page.until_text("confirm-message", text)
    assert len(changes(nodes)) == 1
    page.expect_errors(f"status of {status}")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_if_the_node_dies_during_a_change_the_outcome_is_unknown(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    nodes.cluster.nodes["node1"].script.append(Deferred())
    await click_on_card(page, "Remove node3 from the cluster")
    await page.click("confirm-apply")
    await page.until("document.getElementById('confirm-dialog').ariaBusy === 'true'")
    await nodes.stop("node1")
    await page.until_text("confirm-message", "The change may have taken effect")
    page.expect_errors(GONE)


@pytest_twisted.ensureDeferred
async def test_the_page_asks_for_a_missing_token(browser: Browser, make_nodes: Callable[..., FakeNodes]) -> None:
    nodes = make_nodes(token="secret")
    page = await open_cluster(browser, nodes)
    await click_on_card(page, "Make node2 the leader")
    await page.click("confirm-apply")
    await page.until_text("members-message", "This needs your token")
    assert await page.evaluate("document.getElementById('token-box').open")
    assert await page.focused() == "token"
    await page.fill("token", "secret")
    await page.click_on("document.querySelector('#token-form [type=submit]')")
    await click_on_card(page, "Make node2 the leader")
    await page.click("confirm-apply")
    await page.until_text("members-message", "node2 leads now.")
    page.expect_errors("status of 401")


@pytest_twisted.ensureDeferred
async def test_a_removal_works_with_the_keyboard_but_not_with_enter_alone(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await open_details(page)
    await page.evaluate("document.querySelector('[aria-label=\"Remove node3 from the cluster\"]').focus()")
    await page.press("Enter")
    await page.until(CONFIRMING)
    await page.press("Enter")
    await page.until(f"!{CONFIRMING}")
    assert changes(nodes) == []
    assert await page.evaluate("document.activeElement.getAttribute('aria-label')") == "Remove node3 from the cluster"
    await page.press("Enter")
    await page.until(CONFIRMING)
    await page.press("Tab")
    assert await page.focused() == "confirm-apply"
    await page.press("Enter")
    await page.until_text("members-message", "node3 is not a member any more.")
    await page.until("document.querySelectorAll('.node').length === 2")
    assert await page.focused() == "add", "the button that had the focus is gone"


@pytest_twisted.ensureDeferred
async def test_without_a_leader_no_transfer_is_offered(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    offered = "[...document.querySelectorAll('[aria-label^=Make]')].filter((one) => !one.hidden).length"
    await page.until(f"{offered} === 2")
    nodes.cluster.leader = None
    await page.until(f"document.getElementById('fact-leader').textContent === 'none' && {offered} === 0")
