"""What the banner says about each state of a cluster. The tests call the page's own function in the browser."""

import json
from typing import Any

import pytest_twisted

from tests.dashboard.browser import Browser, Page
from tests.dashboard.fake_nodes import FakeNodes


def member(
    name: str, *, healthy: bool | None = None, responds: bool | None = None, voter: bool = True
) -> dict[str, Any]:
    return {"node_id": name, "suffrage": "Voter" if voter else "Learner", "healthy": healthy, "responds": responds}


UP = {"healthy": True, "responds": True}
SILENT = {"healthy": None, "responds": False}
RESPONDS = {"healthy": None, "responds": True}


async def summary(
    page: Page, members: list[dict[str, Any]], serving: str = "n1", leader: str | None = "n1", tolerance: int | None = 9
) -> dict[str, Any]:
    status = {"node_id": serving, "leader_id": leader, "state": "Follower"}
    cluster = {"members": members, "failure_tolerance": tolerance}
    return await page.evaluate(
        f"import('/static/cluster/health.js').then((health) => health.quorumSummary({json.dumps(status)}, {json.dumps(cluster)}))"
    )


@pytest_twisted.ensureDeferred
async def test_the_banner_says_how_many_failures_the_cluster_survives(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    all_up = [member(f"n{number}", **UP) for number in range(1, 6)]
    found = await summary(page, all_up, tolerance=2)
    assert (found["level"], found["title"], found["text"]) == (
        "ok",
        "Healthy · Survives 2 failures",
        "5 of 5 voters are up.",
    )
    found = await summary(page, [*all_up[:4], member("n5", healthy=False)], tolerance=1)
    assert (found["level"], found["title"]) == ("warn", "Degraded · Survives 1 further failure")
    assert found["text"] == "4 of 5 voters are up. Down: n5."
    found = await summary(page, [*all_up[:4], member("n5", **SILENT)], serving="n2", tolerance=1)
    assert found["text"] == "4 of 5 voters are up. Down: n5.", "a follower counts like the leader"
    found = await summary(page, [*all_up[:1], member("n9", voter=False, healthy=False)], tolerance=0)
    assert (found["title"], found["text"]) == (
        "Healthy · Survives no failure",
        "There is one voter. Three voters survive one failure.",
    )


@pytest_twisted.ensureDeferred
async def test_voters_that_have_not_responded_yet_do_not_count_as_healthy(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    found = await summary(page, [member("n1", **UP), member("n2", **UP), member("n3")], tolerance=None)
    assert (found["level"], found["title"]) == ("unknown", "Working · Some voters have not responded yet")


@pytest_twisted.ensureDeferred
async def test_a_suspended_node_says_why(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    status = {"node_id": "n1", "leader_id": "n1", "state": "Leader", "problem": "There are two clusters."}
    cluster = {"members": [member("n1", **UP)], "failure_tolerance": 0}
    found = await page.evaluate(
        f"import('/static/cluster/health.js').then((health) => health.quorumSummary({json.dumps(status)}, {json.dumps(cluster)}))"
    )
    assert (found["level"], found["title"], found["text"]) == ("bad", "Suspended", "There are two clusters.")


@pytest_twisted.ensureDeferred
async def test_a_lost_quorum_lists_the_missing_voters(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    three = [member("n1", **UP), member("n2", healthy=False), member("n3", healthy=False, responds=False)]
    found = await summary(page, three)
    assert (found["level"], found["title"]) == ("bad", "Quorum lost")
    assert [one["node_id"] for one in found["missing"]] == ["n2", "n3"]
    assert "Start 1 more to write again." in found["text"]
    five = [member("n1"), *(member(f"n{number}", **SILENT) for number in range(2, 6))]
    assert "Start 2 more to write again." in (await summary(page, five, leader=None))["text"]


@pytest_twisted.ensureDeferred
async def test_a_healthy_leader_has_a_quorum_even_if_no_node_responds_over_http(
    browser: Browser, nodes: FakeNodes
) -> None:
    page = await browser.open(nodes.url())
    three_silent = [member(f"n{number}", **SILENT) for number in range(2, 5)]
    members = [member("n1"), *three_silent, member("n5", healthy=True, responds=False)]
    assert (await summary(page, members, leader="n5"))["title"].startswith("Degraded")
    assert (await summary(page, [*members[:4], member("n5", healthy=False)], leader="n5"))["title"] == "Quorum lost"


@pytest_twisted.ensureDeferred
async def test_without_a_leader_the_banner_says_whether_one_can_be_elected(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    found = await summary(page, [member("n1"), member("n2", **RESPONDS), member("n3", **SILENT)], leader=None)
    assert (found["level"], found["title"]) == ("warn", "Electing a leader…")
    assert "2 of 3 voters are up, which is enough." in found["text"]
    found = await summary(page, [member("n1"), member("n2"), member("n3")], leader=None)
    assert found["title"] == "No leader", "a page that was just opened does not know yet which nodes are up"
