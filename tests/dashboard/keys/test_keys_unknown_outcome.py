"""Writes with an unknown outcome: their messages, and how they are retried."""

import pytest
import pytest_twisted

from minicloud.node.errors import ProposalUnresolved
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.pairs_page import open_keys
from tests.dashboard.support.real_node import send
from tests.support.cluster import Node

CONFLICT = "status of 412"
MISSING = "status of 404"
UNKNOWN = "status of 504"
BROKEN = """new Response(new ReadableStream({start(stream) {
    stream.enqueue(new TextEncoder().encode('{"revision":')); stream.error(new TypeError("network error")); }}))"""


async def open_note(browser: Browser, nodes: FakeNodes) -> tuple[KeysPage, Requests]:
    nodes.put("note", b"one", 10)
    keys = await KeysPage.open_key(browser, nodes, "note")
    return keys, await Requests.intercept(keys)


@pytest.mark.parametrize(
    ("response", "message"),
    [
        ("new Response('<h1>Bad Gateway</h1>', {status: 502})", "A proxy responded with status 502."),
        ("new Response('<h1>Timeout</h1>', {status: 504})", "A proxy responded with status 504."),
        (BROKEN, "The node's response was incomplete."),
        ("new Response('<h1>Welcome</h1>')", "The node's response was incomplete."),
    ],
    ids=["502", "504", "broken off", "no JSON"],
)
@pytest_twisted.ensureDeferred
async def test_after_a_response_that_is_not_from_the_node_the_outcome_is_unknown(
    browser: Browser, nodes: FakeNodes, response: str, message: str
) -> None:
    keys, requests = await open_note(browser, nodes)
    keys.page.expect_errors(CONFLICT)
    await requests.replace(f"method === 'PUT' ? {response} : null")
    text = await keys.edit("mine", message)
    assert "The change may have taken effect. It is safe to save again" in text
    assert await keys.editor_text() == "mine"
    await requests.replace("null")
    await keys.click("save", "This value is already stored, at revision 11")


@pytest_twisted.ensureDeferred
async def test_without_a_leader_a_refusal_cannot_be_made_final(browser: Browser, nodes: FakeNodes) -> None:
    keys, _requests = await open_note(browser, nodes)
    keys.page.expect_errors("status of 503")
    nodes.cluster.leader = None
    assert "has not confirmed this refusal" in await keys.edit("mine", "No leader")


@pytest.mark.parametrize("by_another", [False, True])
@pytest_twisted.ensureDeferred
async def test_a_missing_key_may_be_the_result_of_an_earlier_delete(
    browser: Browser, nodes: FakeNodes, by_another: bool
) -> None:
    keys, _requests = await open_note(browser, nodes)
    keys.page.expect_errors(CONFLICT, MISSING, *([] if by_another else [UNKNOWN]))
    if not by_another:
        nodes.cluster.nodes["node1"].script.append(ProposalUnresolved())
        text = await keys.delete("The change was proposed")
        assert "safe to delete again" in text
        assert "safe to save again" not in text
    nodes.delete("note")
    deleted_by = "Another client" if by_another else "Your earlier attempt or another client"
    await keys.delete(f"{deleted_by} has already deleted this key.")
    assert await keys.names() == []


@pytest_twisted.ensureDeferred
async def test_a_conflict_may_be_the_result_of_an_earlier_save(browser: Browser, nodes: FakeNodes) -> None:
    keys, _requests = await open_note(browser, nodes)
    keys.page.expect_errors(CONFLICT, UNKNOWN)
    nodes.cluster.nodes["node1"].script.append(ProposalUnresolved())
    await keys.edit("mine", "The change was proposed")
    nodes.put("note", b"mine", 90)
    await keys.page.fill("value", "mine, and more")
    await keys.click("save", "Not saved")
    assert await keys.page.text("conflict-title") == "Your earlier attempt may have succeeded"
    await keys.click("overwrite", "Saved at revision")
    nodes.put("note", b"mine", 99)
    await keys.edit("again", "Not saved")
    assert await keys.page.text("conflict-title") == "Another client changed this key"


@pytest_twisted.ensureDeferred
async def test_after_a_conflict_nothing_was_saved_even_if_their_value_cannot_be_read(
    browser: Browser, nodes: FakeNodes
) -> None:
    keys, requests = await open_note(browser, nodes)
    keys.page.expect_errors(CONFLICT)
    nodes.put("note", b"theirs", 90)
    await requests.replace("method === 'GET' && path.startsWith('/kv/note') ? Response.error() : null")
    text = await keys.edit("mine", "Not saved: the key has changed, and its current value could not be read")
    assert "may have taken effect" not in text
    assert await keys.editor_text() == "mine"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_no_later_message_denies_a_save_whose_response_was_lost(browser: Browser, node: Node) -> None:
    send(node, "PUT", "/kv/note", b"one")
    keys = await open_keys(browser, node)
    await keys.select("note")
    requests = await Requests.intercept(keys)
    page, doubt = keys.page, "Your earlier save may have taken effect."
    await requests.replace(f"method === 'PUT' ? {BROKEN} : null")
    await keys.begin_edit("mine")
    await page.click("save")
    await page.until_text("value-message", f"This key has changed. Your text is still here. {doubt}")
    await page.click("cancel")
    await page.until_text("question-text", f"{doubt} Discarding does not undo it.")
    await keys.answer("yes")
    await page.until_text("value-text", "mine")
    assert await page.text("value-message") == doubt

    await keys.begin_edit("never sent")
    await page.click("cancel")
    await page.until_text("question-text", "They are not saved.")
