"""The state of the cluster: a card for each member, and the banner."""

import re
from collections.abc import Callable
from typing import Any

import pytest
import pytest_twisted
from attrs import evolve
from msgspec.structs import replace

from minicloud.health import GUIDES
from minicloud.raft.configuration import Configuration, Suffrage
from minicloud.web.site import Site
from tests.dashboard.support.browser import GONE, Browser, Page
from tests.dashboard.support.cluster_page import LIVE, STALE
from tests.dashboard.support.fake_nodes import STATIC, FakeNodes
from tests.support.leader_changes import stalled

pytestmark = pytest.mark.takes_turns

DASH = "\u2013"


async def open_live(browser: Browser, nodes: FakeNodes, node_id: str = "node1") -> Page:
    page = await browser.open(nodes.url(node_id))
    await page.until(LIVE)
    return page


def change_status(nodes: FakeNodes, node_id: str, **changes: Any) -> None:
    """Change the status of a node."""
    node = nodes.cluster.nodes[node_id]
    status = node.status
    node.status = lambda: replace(status(), **changes)


async def cards(page: Page) -> list[dict[str, str]]:
    """Return the labels and values of each card."""
    return await page.evaluate(
        """[...document.querySelectorAll(".node")].map((card) => ({
            node: card.querySelector("h3").textContent,
            role: card.querySelector(".badge").textContent,
            reach: card.querySelector(".reach").textContent.trim(),
            link: card.querySelector("a").hidden ? "" : card.querySelector("a").href,
            ...Object.fromEntries([...card.querySelectorAll("dl div")].map(
                (pair) => [pair.querySelector("dt").textContent, pair.querySelector("dd").textContent])),
        }))"""
    )


@pytest_twisted.ensureDeferred
async def test_the_leader_shows_the_state_of_each_node(browser: Browser, nodes: FakeNodes) -> None:
    nodes.cluster.store.applied_index = 18432
    nodes.down.add("node3")
    nodes.lag.update(node2=3, node3=1200)
    nodes.put("k", b"v" * 1022, revision=4)
    nodes.put("l", b"", revision=5)
    change_status(nodes, "node1", term=4, pending_proposals=5)
    page = await open_live(browser, nodes)
    await page.until("document.querySelectorAll('.node')[2].dataset.level === 'warn'")
    await page.until("document.querySelectorAll('.node-about')[1].textContent.includes('up ')")
    first, second, third = await cards(page)
    assert (first["node"], first["role"], first["reach"]) == ("node1", "Leader", "Serves this page")
    assert (first["Term"], first["Committed"], first["Applied"], first["Lag"]) == ("4", "18432", "18432", "none")
    assert (second["role"], second["reach"], second["Lag"], second["Last contact"]) == (
        "Follower",
        "Reachable",
        "3",
        "12 ms",
    )
    assert (third["Lag"], third["Last contact"]) == ("1,200", "1 min 24 s")
    assert (first["link"], second["link"]) == ("", nodes.url("node2"))
    facts = {name: await page.text(f"fact-{name}") for name in ("term", "commit", "keys", "bytes", "pending")}
    assert facts == {"term": "4", "commit": "18432", "keys": "2", "bytes": "1.0 KiB", "pending": "5"}
    assert await page.text("banner-title") == "At risk · Survives no further failure"
    assert "2 of 3 voters are up" in await page.text("banner-text")
    assert "Down: node3" in await page.text("banner-text")
    assert page.console == []


@pytest_twisted.ensureDeferred
async def test_a_card_shows_role_health_and_lag_and_the_details_on_demand(browser: Browser, nodes: FakeNodes) -> None:
    nodes.lag["node2"] = 1200
    page = await open_live(browser, nodes)
    card = "document.querySelectorAll('.node')[1]"
    await page.until(f"{card}.innerText.includes('1,200')")
    shown = (await page.evaluate(f"{card}.innerText")).split()
    resources = ["Memory", DASH, "Data", "directory", DASH, "Disk", "free", DASH]
    assert shown == ["node2", "Follower", "Reachable", "Lag", "1,200", *resources, "Details"]
    await page.click_on(f"{card}.querySelector('summary')")
    opened = await page.evaluate(f"{card}.innerText")
    assert all(text in opened for text in ("Term", "Applied", nodes.address("node2"), "Make leader…", "Remove…"))
    nodes.cluster.store.applied_index = 18432
    await page.until(f"{card}.innerText.includes('18432')")
    assert await page.evaluate(f"{card}.querySelector('details').open"), (
        "the details stay open while the numbers change"
    )


@pytest_twisted.ensureDeferred
async def test_the_cards_show_each_data_key_once_a_member_has_one(browser: Browser, nodes: FakeNodes) -> None:
    change_status(nodes, "node1", data_key_id="")
    page = await open_live(browser, nodes)
    await page.until("document.querySelectorAll('.node-about')[1].textContent.includes('up ')")
    assert "Data key" not in await page.evaluate("document.querySelector('.nodes').innerText")
    change_status(nodes, "node2", data_key_id="0123456789abcdef", set_aside_folders=["damaged-1", "<b>"])
    await page.until("document.querySelectorAll('.node')[1].innerText.includes('old key: damaged-1, <b>')")
    assert [card["Data key"] for card in await cards(page)] == ["plain", "0123456789abcdef (encrypted)", "unknown"]


@pytest_twisted.ensureDeferred
async def test_a_line_names_the_unencrypted_members_of_an_encrypted_cluster(browser: Browser, nodes: FakeNodes) -> None:
    shown = "document.querySelector('#cluster').innerText"
    change_status(nodes, "node1", data_key_id="")
    page = await open_live(browser, nodes)
    await page.until("document.querySelectorAll('.node-about')[1].textContent.includes('up ')")
    assert "Not encrypted" not in await page.evaluate(shown)
    verdict = await page.evaluate("document.querySelector('#banner-title').innerText")
    change_status(nodes, "node2", data_key_id="0123456789abcdef")
    await page.until(f"{shown}.includes('Not encrypted, unlike other members: node1.')")
    assert await page.evaluate("document.querySelector('#banner-title').innerText") == verdict
    change_status(nodes, "node1", data_key_id="0123456789abcdef")
    await page.until(f"!{shown}.includes('Not encrypted')")


@pytest_twisted.ensureDeferred
async def test_wide_screens_are_used(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    await page.resize(1920, 1080)
    await page.until("innerWidth === 1920")
    left, right = "document.querySelector('.nodes')", "document.querySelector('.changes-box')"
    assert await page.evaluate(f"{right}.getBoundingClientRect().left > {left}.getBoundingClientRect().right")
    assert await page.evaluate(f"{right}.getBoundingClientRect().right - {left}.getBoundingClientRect().left") > 1700


@pytest_twisted.ensureDeferred
async def test_term_and_indexes_come_from_each_node_itself(browser: Browser, nodes: FakeNodes) -> None:
    nodes.cluster.store.applied_index = 18432
    page = await open_live(browser, nodes)
    await page.until(
        "[...document.querySelectorAll('.node-about')].every((about) => about.textContent.includes('up '))"
    )
    for card in await cards(page):
        assert (card["Term"], card["Committed"], card["Applied"]) == ("1", "18432", "18432")


@pytest_twisted.ensureDeferred
async def test_contact_over_http_and_contact_with_the_leader_are_distinguished(
    browser: Browser, nodes: FakeNodes
) -> None:
    nodes.down.add("node3")
    await nodes.stop("node2")
    page = await open_live(browser, nodes)
    await page.until("document.querySelectorAll('.node[data-level=warn]').length === 2")
    _first, second, third = await cards(page)
    assert second["reach"] == "No response over HTTP, but in contact with the leader"
    assert third["reach"] == "Responds over HTTP, but has no contact with the leader"
    assert "Down: node3." in await page.text("banner-text"), "only contact with the leader counts for the quorum"
    await nodes.stop("node3")
    await page.until("document.querySelectorAll('.node')[2].dataset.level === 'bad'")
    third = (await cards(page))[2]
    assert (third["reach"].startswith("Down since "), third["role"]) == (True, "Voter")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_follower_shows_what_it_does_not_know(browser: Browser, nodes: FakeNodes) -> None:
    members = nodes.cluster.members
    nodes.cluster.configuration = Configuration((*members[:2], evolve(members[2], http_addr="")))
    page = await open_live(browser, nodes, "node2")
    assert await page.text("served-node") == "node2"
    assert await page.evaluate("document.title") == "node2 · minicloud"
    first, second, third = await cards(page)
    assert (first["role"], first["reach"]) == ("Leader", "Reachable")
    assert (second["role"], second["reach"]) == ("Follower", "Serves this page")
    assert (third["reach"], third["Lag"], third["Last contact"]) == ("node2 cannot tell", "unknown", DASH)
    await page.until("document.getElementById('banner-text').textContent === 'There is no status of node3.'")
    assert await page.text("banner-title") == "Partly unknown"
    assert await page.text("fact-leader") == "node1"


@pytest_twisted.ensureDeferred
async def test_a_follower_shows_the_lag_and_the_last_contact_of_each_node(browser: Browser, nodes: FakeNodes) -> None:
    nodes.cluster.store.applied_index = 18432
    change_status(nodes, "node3", last_log_index=18427)
    page = await open_live(browser, nodes, "node2")
    await page.until("document.querySelectorAll('.node')[2].textContent.includes('about 5')")
    first, second, third = await cards(page)
    assert [card["Lag"] for card in (first, second, third)] == ["none", "none", "about 5"]
    assert second["Last contact"] == "7 ms", "with the leader, over Raft"
    for card in (first, third):
        assert re.fullmatch(r"\d+ ms|\d\.\d s", card["Last contact"]), "with that node, over HTTP"


@pytest.mark.medium
@pytest_twisted.ensureDeferred
async def test_the_page_follows_changes_of_the_cluster(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    await page.until_text("banner-title", "Healthy · Survives 1 failure")
    leader, nodes.cluster.leader = nodes.cluster.leader, None
    await page.until("document.getElementById('banner-title').textContent === 'Electing a leader'")
    since = r"/ Without a leader since (\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d\.$/"
    await page.until(f"{since}.test(document.getElementById('banner-text').textContent)")
    assert await page.text("fact-leader") == "none"
    nodes.cluster.leader = leader
    members = nodes.cluster.members
    learner = type(members[2])("node4", "127.0.0.1:9014", "127.0.0.1:9004", Suffrage.LEARNER)
    nodes.cluster.configuration = Configuration((*members[:2], learner))
    await page.until(
        "[...document.querySelectorAll('.node h3')].map((name) => name.textContent).join() === 'node1,node2,node4'"
    )
    assert (await cards(page))[2]["role"] == "Learner"
    nodes.cluster.configuration = Configuration(members[:1])
    await page.until("document.getElementById('banner-title').textContent === 'Healthy · Survives no failure'")
    nodes.cluster.configuration = Configuration(())
    await page.until("document.getElementById('banner-title').textContent === 'No cluster yet'")
    nodes.cluster.nodes["node1"].state = "Removed"
    await page.until("document.getElementById('banner-title').textContent === 'Not a member'")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_hostile_member_is_shown_as_text_without_a_link(browser: Browser, nodes: FakeNodes) -> None:
    members = nodes.cluster.members
    hostile = type(members[0])("<img src=x onerror=window.pwned=1>", "<b>", "javascript:window.pwned=1//:80")
    nodes.cluster.configuration = Configuration((*members, hostile))
    page = await open_live(browser, nodes)
    seen = [card for card in await cards(page) if card["node"].startswith("<img")]
    assert [card["link"] for card in seen] == [""]
    assert await page.evaluate("document.querySelectorAll('.nodes img, .nodes b').length") == 0
    assert await page.evaluate("window.pwned === undefined")


@pytest_twisted.ensureDeferred
async def test_a_lost_quorum_lists_the_nodes_to_start(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    assert await page.evaluate("document.getElementById('missing').hidden")
    nodes.down.update(("node2", "node3"))
    await page.until("document.getElementById('banner-title').textContent === 'Quorum lost'")
    text = await page.text("banner-text")
    assert "1 of 3 voters is up, but 2 are needed." in text
    assert "No acknowledged write is lost." in text
    assert "?stale" in text
    way_out = await page.text("missing")
    assert f"cloudctl -s http://{nodes.address('node1')} backup survivor.ndjson --stale" in way_out
    assert "cloudctl recover" in way_out and "only the other nodes are lost" in way_out
    assert "…" not in way_out
    section, guide = re.search(r"“(.+)” in (\S+\.md)", way_out).groups()
    assert f"## {section}\n" in (STATIC.parent / guide).read_text(encoding="utf-8")
    wanted = [f"{name} (HTTP {nodes.address(name)} · Raft 127.0.0.1:901{name[-1]})" for name in nodes.down]
    assert await page.evaluate(
        "[...document.querySelectorAll('#missing-nodes li')].map((item) => item.textContent)"
    ) == (sorted(wanted))
    nodes.down.clear()
    await page.until("document.getElementById('banner-title').textContent === 'Healthy · Survives 1 failure'")
    assert await page.evaluate("document.getElementById('missing').hidden")


@pytest_twisted.ensureDeferred
async def test_the_cluster_is_visible_without_a_token(browser: Browser, make_nodes: Callable[..., FakeNodes]) -> None:
    await open_live(browser, make_nodes(token="secret", auth_reads=True))


@pytest_twisted.ensureDeferred
async def test_the_page_fits_on_screens_of_all_widths(browser: Browser, nodes: FakeNodes) -> None:
    change_status(nodes, "node1", term=3_195_158_327)
    page = await open_live(browser, nodes)
    await page.until_text("fact-term", "3195158327")
    height_of = "document.getElementById('fact-{}').offsetHeight".format
    for width in (360, 390, 820, 1280, 2200):
        await page.resize(width, 800)
        await page.until(f"innerWidth === {width}")
        assert await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), width
        assert await page.evaluate(height_of("term")) == await page.evaluate(height_of("keys")), width


@pytest_twisted.ensureDeferred
async def test_changing_numbers_do_not_move_the_layout(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    places = "JSON.stringify([...document.querySelectorAll('.node, .plot, .banner')].map((one) => one.getBoundingClientRect()))"
    await page.until(
        "[...document.querySelectorAll('.node-about')].every((about) => about.textContent.includes('up '))"
    )
    before = await page.evaluate(places)
    nodes.cluster.store.applied_index = 1_848_484
    await page.until("document.getElementById('fact-commit').textContent === '1848484'")
    assert await page.evaluate(places) == before


@pytest_twisted.ensureDeferred
async def test_a_dead_node_is_down_since_a_time_and_its_lag_is_unknown(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    await page.until("document.querySelectorAll('.node-about')[2].textContent.includes('up ')")
    nodes.down.add("node3")
    nodes.lag["node3"] = None
    await nodes.stop("node3")
    await page.until("document.querySelectorAll('.node')[2].dataset.level === 'bad'")
    await page.until("document.querySelectorAll('.lag dd')[2].textContent === 'unknown'")
    assert re.fullmatch(r"Down since ([\d-]+ )?\d\d:\d\d:\d\d", (await cards(page))[2]["reach"])
    unseen = "{node_id: 'n', healthy: false, down_since: Date.now() / 1000, down_since_is_exact: false}"
    found = await page.evaluate(
        f"import('/static/cluster/health.js').then((health) => health.reachability({unseen}, 'm'))"
    )
    assert found["text"].endswith(" or earlier")


@pytest_twisted.ensureDeferred
async def test_cards_show_memory_and_disk_and_warn_of_a_nearly_full_disk(browser: Browser, nodes: FakeNodes) -> None:
    change_status(
        nodes, "node1", memory_bytes=2**26, data_dir_bytes=2048, disk_free_bytes=2**30, disk_total_bytes=2**31
    )
    change_status(
        nodes, "node2", memory_bytes=2**27, data_dir_bytes=4096, disk_free_bytes=2**20, disk_total_bytes=2**31
    )
    page = await open_live(browser, nodes)
    await page.until("document.querySelectorAll('.node')[1].textContent.includes('128.0 MiB')")
    assert [(card["Memory"], card["Data directory"], card["Disk free"]) for card in await cards(page)] == [
        ("64.0 MiB", "2.0 KiB", "1.0 GiB"),
        ("128.0 MiB", "4.0 KiB", "1.0 MiB"),
        (DASH, DASH, DASH),
    ]
    assert await page.evaluate("[...document.querySelectorAll('.low')].map((one) => one.textContent)") == ["1.0 MiB"]


@pytest_twisted.ensureDeferred
async def test_a_card_shows_the_problem_of_its_node_as_text(browser: Browser, nodes: FakeNodes) -> None:
    problem = nodes.cluster.nodes["node2"].problem = f"Delete <b>/{'long' * 60}</b>."
    page = await open_live(browser, nodes)
    await page.until(f"document.querySelectorAll('.node-problem')[1].innerText === {problem!r}")
    assert [card["reach"] for card in await cards(page)][:2] == ["Serves this page", "Not ready"]
    assert await page.evaluate("document.documentElement.scrollWidth <= innerWidth")


@pytest_twisted.ensureDeferred
async def test_the_card_of_the_serving_node_has_no_outline_of_its_own(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes, "node2")
    styles = "[...document.querySelectorAll('.node')].map((card) => getComputedStyle(card))"
    assert (
        len(set(await page.evaluate(f"{styles}.map((style) => style.border + style.boxShadow + style.outline)"))) == 1
    )


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_page_whose_node_died_calls_nothing_healthy(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    await nodes.stop("node1")
    await page.until(STALE)
    assert (await page.text("banner-title"), await page.text("fact-leader")) == ("State unknown", "unknown")
    assert [(card["role"], card["reach"], card["Lag"]) for card in await cards(page)] == [
        ("Voter", "Does not respond", "unknown"),
        ("Voter", "State unknown", "unknown"),
        ("Voter", "State unknown", "unknown"),
    ]
    assert (
        await page.evaluate("document.querySelectorAll(':is(.banner, .node, #voters li)[data-level=ok]').length") == 0
    )
    page.expect_errors(GONE)


@pytest_twisted.ensureDeferred
async def test_the_banner_warns_of_a_nearly_full_store(browser: Browser, nodes: FakeNodes) -> None:
    change_status(nodes, "node1", store_bytes=79 * 2**20, max_store_bytes=100 * 2**20)
    page = await open_live(browser, nodes)
    await page.until_text("banner-title", "Healthy")
    assert (await page.text("banner-text"), await page.text("banner-next")) == ("3 of 3 voters are up.", "")
    change_status(nodes, "node1", store_bytes=91 * 2**20)
    await page.until_text("banner-text", "The store uses 91.0 MiB of 100.0 MiB")
    assert (await page.text("banner-next")).startswith("Next: Delete keys, or raise max_store_bytes.")
    link = await page.evaluate("document.querySelector('#banner-next a').href")
    assert link == f"http://{nodes.address('node1')}/{GUIDES['store_full']}"
    assert await page.evaluate("document.getElementById('banner').dataset.level") == "warn"


@pytest_twisted.ensureDeferred
async def test_only_the_first_step_in_the_banner_is_bold(browser: Browser, nodes: FakeNodes) -> None:
    bold = """[...document.querySelectorAll("#banner-next, #banner-next *, #missing *")]
        .filter((one) => one.checkVisibility() && getComputedStyle(one).fontWeight > 400).map((one) => one.textContent)"""
    nodes.down.add("node3")
    await nodes.stop("node3")
    page = await open_live(browser, nodes)
    await page.until_text("banner-next", "Start node3 again")
    (step,) = await page.evaluate(bold)
    assert re.fullmatch(r"Next: Start node3 again[^.]*\.", step)
    assert (await page.text("banner-next")).startswith(f"{step} If ")
    nodes.cluster.leader = None
    await nodes.stop("node2")
    await page.until("!document.getElementById('missing').hidden")
    assert await page.evaluate(bold) == ["Start these nodes again"]


@pytest_twisted.ensureDeferred
async def test_the_banner_explains_elections_in_the_colour_of_a_warning(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    assert await page.text("banner-change") == ""
    change_status(nodes, "node1", leader_changes=[stalled("disk", term=term, new_leader="<b>") for term in range(3)])
    await page.until_text("banner-title", "Healthy, with warnings")
    sentence = "The leader changed 4m ago, from node1 to <b>: node1 waited 3.0 s for its disk."
    assert await page.text("banner-change") == sentence
    assert await page.evaluate("document.querySelector('[role=status] #banner-change') === null")
    assert (await page.text("banner-next")).startswith("Next: Move the data_dir of node1")
    levels = await page.evaluate("['banner', 'verdict'].map((id) => document.getElementById(id).dataset.level)")
    assert levels == ["warn", "warn"]
    assert await page.text("verdict-title") == "Warnings"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_the_banner_names_an_open_node(
    browser: Browser, nodes: FakeNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    status_of = Site.raft_status
    monkeypatch.setattr(
        Site, "raft_status", lambda site: replace(status_of(site), auth_reads=site.node.node_id == "node2")
    )
    page = await open_live(browser, nodes)
    await page.until_text("banner-also", "Anybody may read all keys on node1, node3 without a token")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_an_outdated_list_of_members_does_not_lead_to_a_recovery(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    change_status(nodes, "node2", configuration_index=5)
    change_status(nodes, "node1", configuration_index=9, unlinked_ids=["node2"])
    nodes.down.update(("node2", "node3"))
    await page.until_text("banner-next", "add node1 to the join_url of node2")
    assert await page.text("banner-title") == "Quorum lost"
    assert await page.evaluate("document.getElementById('missing').hidden")


@pytest_twisted.ensureDeferred
async def test_the_banner_says_why_the_cluster_is_slow(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_live(browser, nodes)
    change_status(nodes, "node2", pace={"queue_ms": 40, "busy_percent": 96, "commit_ms": 0})
    await page.until_text("banner-also", "Also: Overloaded. Requests queue up on node2, which uses 96 % of a core.")
    assert (
        await page.text("banner-next") == f"Next: Run 'cloudctl top' to see who sends them. See {GUIDES['overloaded']}"
    )


@pytest_twisted.ensureDeferred
async def test_the_banner_tells_the_problems_of_the_serving_node_apart(browser: Browser, nodes: FakeNodes) -> None:
    change_status(nodes, "node1", other_clusters={"c": "There is another cluster."}, refused_ids=["node2"])
    page = await open_live(browser, nodes)
    assert await page.text("banner-text") == "There is another cluster."
    assert "Another machine tries to use the id node2" in await page.text("banner-also")
    change_status(nodes, "node1", other_clusters={}, refused_ids=[])
    for changes, title in (
        ({"problem": "No <b>route</b>.", "problem_code": "leader_unreachable"}, "Cannot forward writes"),
        ({"problem": f"Delete /{'long' * 60}.", "problem_code": None}, "Suspended"),
        ({"problem": "Another machine has this id.", "state": "Removed"}, "Not a member"),
    ):
        change_status(nodes, "node1", **changes)
        await page.until_text("banner-title", title)
        assert await page.text("banner-text") == f"node1 says: {next(iter(changes.values()))}"
        assert await page.evaluate("document.documentElement.scrollWidth <= innerWidth")
