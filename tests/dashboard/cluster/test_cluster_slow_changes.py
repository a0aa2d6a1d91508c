"""Changes of the cluster with a slow response. Its outcome is shown for the right change, even if the user has moved on."""

from collections.abc import Iterator
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.protocols.portforward import ProxyFactory, ProxyServer

from minicloud.http.problems import Code
from minicloud.node.errors import ChangeRejected, QuorumAtRisk
from minicloud.raft.configuration import Configuration
from tests.dashboard.support.browser import Browser, Page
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

AT_RISK = "2 of 3 healthy voters would be left."
FOCUSED_LABEL = "document.activeElement.getAttribute('aria-label')"
MANY_ESCAPES = 10
"""After a few in a row, a browser closes a dialog even if the page prevents it."""


async def begin_change(page: Page, nodes: FakeNodes, label: str) -> "Deferred[None]":
    """Confirm a change, and return its response for the test to complete."""
    response: Deferred[None] = Deferred()
    nodes.cluster.nodes["node1"].script.append(response)
    await click_on_card(page, label)
    await page.click("confirm-apply")
    await page.until("document.getElementById('confirm-dialog').ariaBusy === 'true'")
    return response


async def close_dialog(page: Page) -> None:
    """Press Escape until the browser closes the dialog."""
    for _ in range(MANY_ESCAPES):
        await page.press("Escape")
        if not await page.evaluate(CONFIRMING):
            return
    raise AssertionError("the dialog does not close")


async def begin_in_background(page: Page, nodes: FakeNodes, label: str) -> "Deferred[None]":
    response = await begin_change(page, nodes, label)
    await close_dialog(page)
    await page.until_text("members-message", "waiting for the cluster")
    return response


async def wait_for_response(page: Page) -> None:
    await page.until("document.getElementById('confirm-dialog').ariaBusy === 'false'")


def removals(nodes: FakeNodes) -> list[Any]:
    return [call[1:3] for call in changes(nodes)]


@pytest_twisted.ensureDeferred
async def test_a_second_change_must_wait_for_the_first(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    response = await begin_in_background(page, nodes, "Remove node2 from the cluster")
    assert (await page.text("members-message")).startswith("Remove node2: ")
    await click_on_card(page, "Remove node3 from the cluster")
    assert await page.text("confirm-title") == "Remove node2 from the cluster?"
    assert "Then you can start the next change" in await page.text("confirm-message")
    assert await page.text("members-message") == "", "the dialog shows the outcome now"
    await page.click("confirm-apply")
    await page.click("confirm-cancel")
    assert await page.evaluate(CONFIRMING)
    response.callback(None)
    await page.until_text("members-message", "node2 is not a member any more.")
    assert not await page.evaluate(CONFIRMING)
    assert removals(nodes) == [("node2", False)]
    await click_on_card(page, "Remove node3 from the cluster")
    assert await page.text("confirm-title") == "Remove node3 from the cluster?"


@pytest_twisted.ensureDeferred
async def test_force_is_not_offered_after_the_dialog_was_closed(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    response = await begin_in_background(page, nodes, "Remove node2 from the cluster")
    response.errback(QuorumAtRisk(AT_RISK))
    await page.until_text("members-message", f"Remove node2: {AT_RISK}")
    assert "Nothing was changed." in await page.text("members-message")
    await click_on_card(page, "Remove node3 from the cluster")
    assert await page.text("confirm-apply") == "Remove node3"
    assert await page.evaluate("document.getElementById('confirm-force').hidden")
    await page.click("confirm-apply")
    await page.until_text("members-message", "node3 is not a member any more.")
    assert removals(nodes) == [("node2", False), ("node3", False)]
    page.expect_errors("status of 409")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_reopened_dialog_offers_to_force_the_change_that_it_names(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    response = await begin_in_background(page, nodes, "Remove node2 from the cluster")
    await click_on_card(page, "Remove node3 from the cluster")
    response.errback(QuorumAtRisk(AT_RISK))
    await page.until_text("confirm-message", AT_RISK)
    assert await page.text("confirm-title") == "Remove node2 from the cluster?"
    assert await page.text("confirm-apply") == "Force it"
    await page.click("confirm-apply")
    await page.until_text("members-message", "node2 is not a member any more.")
    assert removals(nodes) == [("node2", False), ("node2", True)]
    page.expect_errors("status of 409")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_double_click_does_not_force_a_change(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    response = await begin_change(page, nodes, "Remove node2 from the cluster")
    response.errback(QuorumAtRisk(AT_RISK))
    await wait_for_response(page)
    assert await page.text("confirm-apply") == "Force it"
    await page.click_on("document.getElementById('confirm-apply')", count=2)
    assert await page.evaluate("document.getElementById('confirm-dialog').ariaBusy") == "false"
    await page.click("confirm-apply")
    await page.until_text("members-message", "node2 is not a member any more.")
    assert removals(nodes) == [("node2", False), ("node2", True)]
    page.expect_errors("status of 409")


@pytest_twisted.ensureDeferred
async def test_after_the_dialog_was_closed_an_error_appears_on_the_page(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    response = await begin_in_background(page, nodes, "Make node2 the leader")
    response.errback(ChangeRejected("This can't be done."))
    await page.until_text("members-message", "Make node2 the leader: This can't be done.")
    assert await page.evaluate("document.getElementById('members-message').dataset.level") == "bad"
    page.expect_errors("status of 409")


@pytest_twisted.ensureDeferred
async def test_a_late_request_for_the_token_does_not_move_the_focus(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    response = await begin_in_background(page, nodes, "Remove node2 from the cluster")
    await page.evaluate("document.getElementById('to-keys').focus()")
    response.errback(Code.UNAUTHORIZED("A token is needed."))
    await page.until_text("members-message", "Remove node2: This needs your token")
    assert await page.focused() == "to-keys"
    page.expect_errors("status of 401")


@pytest_twisted.ensureDeferred
async def test_the_next_node_can_be_entered_only_after_the_response_for_this_one(
    browser: Browser, nodes: FakeNodes
) -> None:
    page = await open_cluster(browser, nodes)
    response: Deferred[None] = Deferred()
    nodes.cluster.nodes["node1"].script.append(response)
    await submit_node(page, id="node4", raft="127.0.0.1:9914")
    await page.until(CONFIRMING)
    await page.click("confirm-apply")
    await close_dialog(page)
    await page.click("add")
    assert not await page.evaluate("document.getElementById('add-dialog').open"), "the response would clear its fields"
    assert await page.text("confirm-title") == "Add node4 as a voter?"
    response.callback(None)
    await page.until_text("members-message", "node4 is a member now")
    await page.click("add")
    assert await page.evaluate("document.getElementById('add-dialog').open")


# The focus


@pytest_twisted.ensureDeferred
async def test_the_focus_stays_on_the_card_of_a_new_leader(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_cluster(browser, nodes)
    await open_details(page)
    await page.evaluate("document.querySelector('[aria-label=\"Make node2 the leader\"]').focus()")
    await page.press("Enter")
    await page.until(CONFIRMING)
    await page.press("Tab")
    await page.press("Enter")
    await page.until_text("members-message", "node2 leads now.")
    await page.until("document.querySelector('[aria-label=\"Make node2 the leader\"]').hidden")
    assert await page.evaluate(FOCUSED_LABEL) == "Remove node2 from the cluster"


@pytest_twisted.ensureDeferred
async def test_the_focus_moves_on_if_its_button_disappeared_behind_the_dialog(
    browser: Browser, nodes: FakeNodes
) -> None:
    page = await open_cluster(browser, nodes)
    await open_details(page)
    await page.evaluate("document.querySelector('[aria-label=\"Make node2 the leader\"]').focus()")
    response = await begin_change(page, nodes, "Make node2 the leader")
    nodes.cluster.leader = nodes.cluster.members[1]
    await page.until("document.querySelector('[aria-label=\"Make node2 the leader\"]').hidden")
    response.callback(None)
    await page.until_text("members-message", "node2 leads now.")
    await page.until(f"{FOCUSED_LABEL} === 'Remove node2 from the cluster'")
    response = await begin_change(page, nodes, "Remove node2 from the cluster")
    nodes.cluster.configuration = Configuration((nodes.cluster.members[0], nodes.cluster.members[2]))
    await page.until("document.querySelectorAll('.node').length === 2")
    response.callback(None)
    await page.until_text("members-message", "node2 is not a member any more.")
    await page.until("document.activeElement.id === 'add'")


# Proxies


class BadGateway(ProxyServer):
    """Responds to changes with status 502."""

    def dataReceived(self, data: bytes) -> None:
        if data.startswith(b"POST "):
            head = b"HTTP/1.1 502 Bad Gateway\r\nContent-Type: text/html\r\nContent-Length: 14\r\n\r\n"
            self.transport.write(head + b"<h1>Sorry</h1>")
        else:
            super().dataReceived(data)


@pytest.fixture
def proxy_url(nodes: FakeNodes) -> Iterator[str]:
    factory = ProxyFactory("127.0.0.1", nodes.ports["node1"].getHost().port)
    factory.protocol, factory.noisy = BadGateway, False
    port = reactor.listenTCP(0, factory, interface="127.0.0.1")
    yield f"http://127.0.0.1:{port.getHost().port}/dashboard"
    port.stopListening()


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_after_an_error_of_a_proxy_the_outcome_is_unknown(browser: Browser, proxy_url: str) -> None:
    page = await browser.open(proxy_url)
    await page.until("document.querySelectorAll('.node').length === 3")
    await click_on_card(page, "Remove node3 from the cluster")
    await page.click("confirm-apply")
    await page.until_text("confirm-message", "A proxy responded with status 502.")
    assert "Check the nodes before you try again." in await page.text("confirm-message")
    page.expect_errors("status of 502")
