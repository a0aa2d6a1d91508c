"""No request reaches the neighbours of a folder, or the history of all keys, by a slip."""

import json

import pytest

from minicloud.kv.commands import Delete, SetRule
from tests.unit.web.credentials import BEARER, JSON, TOKEN

pytestmark = [pytest.mark.forwarding, pytest.mark.own_cluster]

EXPORT = {"Accept": "application/x-ndjson"}
DAY_MS = 24 * 3600 * 1000

OF_THE_PRESENT = ["DELETE /kv?", "GET /kv?"]
OF_THE_HISTORY = [
    "GET /kv?at={at}&",
    "POST /forget?",
    "POST /undo?at={at}&",
    "POST /undo?at={at}&dry_run&",
    "POST /undo?by=ann&since={at}&",
]


def act(world, action, query, node="leader", headers=None):
    method, target = action.format(at=world.revision()).split()
    if method == "GET":
        return world.begin(method, target + query, EXPORT, node=node)
    return world.ask(method, target + query, headers or {}, node=node)


def rules(world):
    return {rule.prefix: (rule.versions, rule.age_ms) for rule in world.node().store.history.rules}


@pytest.mark.medium(but_first=4)
@pytest.mark.parametrize("neighbour", ["shopping/cart", "shop-2"])  # The second sorts before the folder.
@pytest.mark.parametrize("action", OF_THE_PRESENT + OF_THE_HISTORY)
def test_an_action_does_not_reach_a_neighbour(world, node, action, neighbour):
    world.fill(["shop", "shop/a", "shop/b", neighbour])
    before = world.revision()
    refused = act(world, action, "prefix=shop", node)
    assert (refused.problem, world.revision()) == ("bad_parameter", before)
    assert all(part in refused.json["detail"] for part in (neighbour, "'shop/'", "raw_prefix"))
    assert act(world, action, "prefix=shop&raw_prefix", node).code == 200


@pytest.mark.medium
@pytest.mark.parametrize("action", OF_THE_PRESENT + OF_THE_HISTORY)
def test_a_prefix_without_neighbours_is_accepted(world, action):
    world.fill(["shop", "shop/a", "sho", "shoq", "session:1", "job-1"])
    assert [act(world, action, f"prefix={prefix}").code for prefix in ("shop", "session:", "job-")] == [200] * 3


@pytest.mark.medium
@pytest.mark.parametrize("action", OF_THE_PRESENT + OF_THE_HISTORY)
def test_a_deleted_neighbour_matters_only_to_the_history(world, action):
    world.fill(["shop/a", "shopping/cart"])
    world.apply(Delete("shopping/cart"))
    assert act(world, action, "prefix=shop").code == (200 if action in OF_THE_PRESENT else 400)


@pytest.mark.parametrize("action", ["DELETE /kv?", "POST /forget?"])
def test_a_retry_learns_of_its_success_although_a_neighbour_has_appeared(world, action):
    world.fill(["shop/a"])
    first = act(world, action, "prefix=shop", headers={"Idempotency-Key": "k"})
    world.fill(["shopping/cart"])
    retry = act(world, action, "prefix=shop", headers={"Idempotency-Key": "k"})
    assert (retry.json["revision"], world.value("shopping/cart")) == (first.json["revision"], b"v")


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("action", [action for action in OF_THE_HISTORY if "/undo" in action])
def test_an_undo_does_not_take_an_empty_prefix_for_all_keys(world, node, action):
    before = world.revision()
    refused = act(world, action, "prefix=", node)
    assert (refused.problem, world.revision()) == ("bad_parameter", before) and "raw_prefix" in refused.json["detail"]
    assert act(world, action, "prefix=&raw_prefix", node).code == 200


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize(
    ("flag", "body", "status"),
    [
        ("", {"values": {"host": "new"}}, 400),
        ("", {"values": {"host": "v"}}, 400),
        ("", {"delete": ["host"]}, 400),
        ("", {"values": {"host": "new", "port": "1"}, "if_revisions": {"port": 0}}, 400),
        ("&dry_run", {"values": {"host": "new"}}, 400),
        ("", {"values": {"port": "1"}, "if_revisions": {"port": 0}}, 200),
        ("&dry_run", {"values": {"host": "v"}}, 400),
    ],
)
def test_a_merge_with_an_empty_prefix_needs_a_condition_for_each_key(world, node, flag, body, status):
    def merge(query):
        return world.ask("POST", f"/apply?merge&prefix={query}", JSON, json.dumps(body).encode(), node=node)

    world.fill(["host"])
    before = world.revision()
    response = merge(flag)
    assert response.code == status
    if status == 400:
        assert world.revision() == before and "raw_prefix" in response.json["detail"]
        assert merge(f"{flag}&raw_prefix").code == 200


def test_a_listing_and_consuls_routes_take_any_prefix(world):
    world.fill(["shop/a", "shopping/cart"])
    assert len(world.ask("GET", "/kv?prefix=shop").json["items"]) == 2
    assert (world.ask("DELETE", "/v1/kv/shop?recurse").code, world.value("shopping/cart")) == (200, None)


def test_only_a_new_rule_needs_a_closed_prefix(world, node):
    def set_rule(query):
        return world.ask("PUT", f"/history-rules?{query}", node=node).code

    assert [set_rule(f"prefix={prefix}") for prefix in ("shop", "v2", "%C3%A9", "job-")] == [400, 400, 400, 200]
    assert (set_rule("prefix=shop&raw_prefix"), set_rule("prefix=shop&versions=3")) == (200, 200)
    assert world.ask("DELETE", "/history-rules?prefix=shop", node=node).json["changed"]


@pytest.mark.medium
@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"prefixes": ["a/", "shop"]}, 400),
        ({"read_prefixes": ["shop"]}, 400),
        ({"prefixes": ["session:", "job-"]}, 200),
    ],
)
def test_a_token_needs_closed_prefixes(make_world, fields, status):
    world = make_world(auth_token=TOKEN, auth_reads=True)
    for target, name, expected in (("/tokens", "new", status), ("/tokens?raw_prefix", "raw", 200)):
        assert world.ask("POST", target, BEARER | JSON, json.dumps({"name": name, **fields}).encode()).code == expected


@pytest.mark.parametrize(("method", "limits"), [("PUT", "&versions=9"), ("PUT", "&age=29d"), ("DELETE", "")])
def test_the_rule_for_all_keys_shrinks_only_with_all(world, node, method, limits):
    before = rules(world)
    refused = world.ask(method, f"/history-rules?prefix={limits}", node=node)
    assert (refused.problem, rules(world)) == ("bad_parameter", before) and "--all" in refused.json["detail"]
    assert world.ask(method, f"/history-rules?prefix=a/&all{limits}", node=node).problem == "bad_parameter"
    assert world.ask(method, f"/history-rules?prefix=&all{limits}", node=node).json["changed"]


@pytest.mark.parametrize(
    ("prefix", "limits", "expected"),
    [
        ("shop/", "&age=730d", (100, 730 * DAY_MS)),
        ("shop/", "&versions=200", (200, 365 * DAY_MS)),
        ("shop/", "", (100, 365 * DAY_MS)),
        ("shop/db/", "&age=1h30m", (100, 5_400_000)),
        ("logs/audit/", "&age=1d", (10, DAY_MS)),
        ("", "&versions=20", (20, 30 * DAY_MS)),
    ],
)
def test_a_rule_keeps_each_limit_that_a_request_does_not_name(world, prefix, limits, expected):
    world.apply(SetRule("shop/", 100, 365 * DAY_MS), SetRule("logs/", 0, DAY_MS))
    assert world.ask("PUT", f"/history-rules?prefix={prefix}{limits}").code == 200
    assert rules(world)[prefix] == expected


@pytest.mark.parametrize("age", ["6m", "6M", "30"])
def test_an_age_that_is_easily_misread_is_refused(world, age):
    refused = world.ask("PUT", f"/history-rules?prefix=shop/&age={age}")
    assert refused.problem == "bad_parameter" and "180d" in refused.json["detail"]
