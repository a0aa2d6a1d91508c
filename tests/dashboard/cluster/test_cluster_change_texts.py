"""Messages before a change of the cluster, and after a failed one. The tests call the page's own functions in the browser."""

import json
from typing import Any

import pytest_twisted

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes

UNKNOWN = " The change may have taken effect. Look."

TOLERANCE = {
    0: "The failure tolerance stays at 0.",
    1: "The failure tolerance stays at 0.",
    2: "The failure tolerance rises from 0 to 1.",
    3: "The failure tolerance stays at 1.",
    4: "The failure tolerance rises from 1 to 2.",
}
"""Before adding a voter, by the number of voters."""

REMOVING = {
    1: "It is the only voter, so the cluster will reject this.",
    2: "The failure tolerance stays at 0.",
    3: "The failure tolerance falls from 1 to 0.",
    4: "The failure tolerance stays at 1.",
    5: "The failure tolerance falls from 2 to 1.",
}
"""Before removing a voter, by the number of voters."""

FAILURES = {
    "new api.NoResponse('The node did not respond.')": "The node did not respond." + UNKNOWN,
    "new api.ErrorResponse(502, {})": "A proxy responded with status 502." + UNKNOWN,
    "new api.ErrorResponse(504, {title: 'Gateway Timeout'})": "Gateway Timeout" + UNKNOWN,
    "new api.ErrorResponse(503, {detail: 'Try later.', retryable: true})": "Try later." + UNKNOWN,
    "new api.ErrorResponse(504, {code: 'gateway_timeout', detail: 'Late.'})": "Late." + UNKNOWN,
    "new api.ErrorResponse(504, {code: 'outcome_unknown', detail: 'Late.', retryable: false})": "Late." + UNKNOWN,
    "new api.ErrorResponse(500, {code: 'internal_error', detail: 'Oh.', retryable: false})": "Oh." + UNKNOWN,
    "new api.ErrorResponse(504, {code: 'transfer_failed', detail: 'node2 is slow.', retryable: true})": "node2 is slow.",
    "new api.ErrorResponse(503, {code: 'no_leader', detail: 'None.', retryable: true})": "None.",
    "new DOMException('Cancelled.', 'AbortError')": "Cancelled." + UNKNOWN,
    "new api.ErrorResponse(409, {code: 'change_refused', detail: 'No.', retryable: false})": "No.",
    "new api.ErrorResponse(403, {})": "A proxy responded with status 403.",
}
"""Errors, and their messages."""


async def load(page: Page, **modules: str) -> None:
    for name, path in modules.items():
        await page.evaluate(f"import('/static/{path}').then((module) => {{ window.{name} = module; }})")


def cluster_of(voters: int, learners: int = 0) -> dict[str, Any]:
    names = [f"n{number}" for number in range(1, voters + learners + 1)]
    suffrages = ["Voter"] * voters + ["Learner"] * learners
    members = [{"node_id": name, "suffrage": suffrage} for name, suffrage in zip(names, suffrages, strict=True)]
    return {"members": members, "status": {"node_id": "n9", "leader_id": "n8"}}


async def adding_text(page: Page, cluster: dict[str, Any], node_id: str = "new", voter: bool = True) -> str:
    node = {"node_id": node_id, "raft_addr": "10.0.0.4:9011", "voter": voter}
    return " ".join(await page.evaluate(f"texts.consequencesOfAdding({json.dumps(node)}, {json.dumps(cluster)})"))


async def removing_texts(page: Page, cluster: dict[str, Any], member: dict[str, Any]) -> list[str]:
    return await page.evaluate(f"texts.consequencesOfRemoving({json.dumps(member)}, {json.dumps(cluster)})")


@pytest_twisted.ensureDeferred
async def test_the_effect_on_the_failure_tolerance_is_explained(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await load(page, texts="cluster/consequences.js")
    for voters, sentence in TOLERANCE.items():
        assert sentence in await adding_text(page, cluster_of(voters)), voters
    for voters, sentence in REMOVING.items():
        cluster = cluster_of(voters)
        assert (await removing_texts(page, cluster, cluster["members"][0]))[0] == sentence, voters


@pytest_twisted.ensureDeferred
async def test_learners_and_existing_voters_do_not_change_the_failure_tolerance(
    browser: Browser, nodes: FakeNodes
) -> None:
    page = await browser.open(nodes.url())
    await load(page, texts="cluster/consequences.js")
    cluster = cluster_of(3, learners=1)
    learner = cluster["members"][3]
    assert (await removing_texts(page, cluster, learner))[0] == "It is a learner. The failure tolerance stays at 1."
    assert "no vote. The failure tolerance stays at 1." in await adding_text(page, cluster, voter=False)
    assert "The failure tolerance stays at 1." in await adding_text(page, cluster, "n4")
    assert "It stays a voter." in await adding_text(page, cluster, "n1", voter=False)
    assert "failure tolerance" not in await adding_text(page, cluster, "n1")


@pytest_twisted.ensureDeferred
async def test_the_message_says_whether_the_change_may_have_taken_effect(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await load(page, api="api.js")
    assert {error: await page.evaluate(f"api.changeFailure({error}, 'Look.')") for error in FAILURES} == FAILURES
