"""POST /txn does all operations of a transaction or none."""

import gc
import json
from functools import partial

import pytest
from twisted.internet.defer import succeed

from minicloud.common.limits import MAX_OPERATIONS
from minicloud.kv.outcomes import ResultsTooLarge, TransactionFailed
from minicloud.web.limits import MAX_TRANSACTION_BYTES
from tests.support.memory_http import CURL, encode_request

pytestmark = pytest.mark.forwarding

JSON = {"Content-Type": "application/json"}


def transact(world, body, node="leader", headers=JSON):
    return world.ask("POST", "/txn", headers, json.dumps(body).encode(), node=node)


def put(key, value="new", **fields):
    return {"put": {"key": key, "value": value, **fields}}


def get(key):
    return {"get": {"key": key}}


def test_a_transaction_has_conditions_and_two_branches(world, node):
    revision = world.put("a", b"0")
    world.put("c", b"x")
    body = {
        "if": [{"key": "a", "revision": revision}, {"key": "b", "exists": False}, {"key": "c", "value": "x"}],
        "then": [put("a", "1", ttl="30s"), {"delete": {"key": "b"}}, {"add": {"key": "n", "by": 1}}],
        "else": [get("a")],
    }
    response = transact(world, body, node)
    written = world.revision()
    assert (response.code, response["Minicloud-Revision"]) == (200, str(written))
    assert response.json == {
        "succeeded": True,
        "revision": written,
        "results": [
            {"key": "a", "revision": written, "created": False},
            {"key": "b", "revision": written, "deleted": False},
            {"key": "n", "value": 1, "revision": written},
        ],
    }
    second = transact(world, body, node).json
    assert (second["succeeded"], [result["value"] for result in second["results"]]) == (False, ["1"])
    assert world.value("n") == b"1"


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ({"exists": True}, True),
        ({"exists": False}, False),
        ({"value": "text"}, True),
        ({"value": "other"}, False),
        ({"value_base64": "dGV4dA=="}, True),
        ({"create_revision": "created"}, True),
        ({"create_revision": "revision"}, False),
        ({"revision": "revision"}, True),
        ({"revision": "revision", "value": "other"}, False),
    ],
)
def test_a_condition_compares_all_its_fields(world, node, condition, holds):
    known = {"created": world.put("a", b"old"), "revision": world.put("a", b"text")}
    condition = {name: known.get(value, value) for name, value in condition.items()}
    assert transact(world, {"if": [{"key": "a", **condition}]}, node).json["succeeded"] is holds
    assert transact(world, {"if": [{"key": "none", **condition}]}, node).json["succeeded"] is (
        condition == {"exists": False}
    )


@pytest.mark.parametrize(
    ("condition", "holds_if_missing"),
    [
        ({"revision": 0}, True),
        ({"create_revision": 0}, True),
        ({"revision": 0, "create_revision": 0, "exists": False}, True),
        ({"revision": 0, "exists": True}, False),
        ({"revision": 0, "create_revision": 1}, False),
        ({"create_revision": 0, "value": "text"}, False),
    ],
    ids=str,
)
def test_revision_zero_matches_only_a_missing_key(world, condition, holds_if_missing):
    world.put("a", b"text")
    assert transact(world, {"if": [{"key": "a", **condition}]}).json["succeeded"] is False
    assert transact(world, {"if": [{"key": "none", **condition}]}).json["succeeded"] is holds_if_missing


def test_operations_see_earlier_ones(world, node):
    body = {"then": [get("a"), put("a", "5"), {"add": {"key": "a"}}, get("a"), {"delete": {"key": "a"}}, get("a")]}
    results = transact(world, body, node).json["results"]
    assert (results[0], results[2]["value"], results[3]["value"], results[5]) == (None, 6, "6", None)


def test_a_get_returns_the_json_of_its_key(world, node):
    world.put("a", b"\xff")
    (result,) = transact(world, {"then": [get("a")]}, node).json["results"]
    assert result == world.ask("GET", "/kv/a?format=json").json


@pytest.mark.thorough
def test_a_follower_forwards_large_results(world):
    for key in "abc":
        world.put(key, b"\0" * 1024 * 1024)
    response = transact(world, {"then": [get(key) for key in "abc"]}, "follower")
    assert [len(result["value"]) for result in response.json["results"]] == [1024 * 1024] * 3


def test_if_an_operation_fails_it_is_reported_and_nothing_is_written(world, node):
    world.put("text", b"x")
    response = transact(world, {"then": [put("a"), {"add": {"key": "text", "by": 1}}, put("b")]}, node)
    assert (response.code, response.problem) == (409, "not_a_number")
    assert (response.json["branch"], response.json["operation"], response.json["key"]) == ("then", 1, "text")
    assert "then[1]" in response.json["detail"]
    assert (world.value("a"), world.value("b")) == (None, None)


def test_results_that_are_too_large_return_409(scripted):
    scripted.leader.script.append(succeed(TransactionFailed(0, False, ResultsTooLarge(1000))))
    response = transact(scripted, {"else": [get("a")]})
    assert (response.code, response.problem, response.json["branch"]) == (409, "results_too_large", "else")


@pytest.mark.parametrize(
    ("body", "place"),
    [
        ([], "array"),
        ({"when": []}, "`when`"),
        ({"if": [{"exists": True}]}, "`$.if[0]`"),
        ({"if": [{"key": "a"}]}, "`$.if[0]`"),
        ({"if": [{"key": "a", "revision": -1}]}, "`$.if[0].revision`"),
        ({"if": [{"key": "a", "value": "x", "value_base64": "eA=="}]}, "`$.if[0]`"),
        ({"then": [put("ok"), {}]}, "`$.then[1]`"),
        ({"then": [put("a") | get("a")]}, "`$.then[0]`"),
        ({"then": [{"put": {"key": "a"}}]}, "`$.then[0]`"),
        ({"then": [put("")]}, "`$.then[0]`"),
        ({"then": [put("a\0")]}, "`$.then[0]`"),
        ({"then": [put("a", ttl="soon")]}, "`$.then[0]`"),
        ({"then": [put("a", ttl="0s")]}, "`$.then[0]`"),
        ({"else": [{"add": {"key": "a", "by": 2**63}}]}, "`$.else[0].add.by`"),
        ({"else": [{"add": {"key": "a", "by": 1.5}}]}, "`$.else[0].add.by`"),
        ({"else": [get("a")] * (MAX_OPERATIONS + 1)}, "`$.else`"),
    ],
)
def test_an_invalid_body_is_rejected_with_the_position_of_the_error(world, node, body, place):
    response = transact(world, body, node)
    assert (response.code, response.problem) == (400, "bad_body")
    assert place in response.json["detail"]
    assert world.value("ok") is None


def test_max_value_bytes_applies_to_transactions(make_world):
    response = transact(make_world(max_value_bytes=10), {"then": [put("a", "x" * 11)]})
    assert (response.code, response.problem, response.json["max_value_bytes"]) == (413, "value_too_large", 10)


@pytest.mark.thorough
def test_parsing_a_transaction_does_not_start_the_garbage_collector(world, request):
    """With a large store, each run could take longer than a heartbeat."""
    request.addfinalizer(partial(gc.set_threshold, *gc.get_threshold()))
    gc.set_threshold(700)
    began = gc.get_stats()[0]["collections"]
    assert transact(world, {"if": [{"key": "a"}] * 100_000, "then": [get("a")] * 100_000}).code == 400
    assert gc.get_stats()[0]["collections"] - began < 20


def test_a_transaction_can_have_1024_operations(world, node):
    keys = [f"{number:04}" for number in range(MAX_OPERATIONS)]
    response = transact(world, {"then": [put(key) for key in keys]}, node)
    assert len(response.json["results"]) == len(world.node().store) == MAX_OPERATIONS


@pytest.mark.parametrize("size", [MAX_TRANSACTION_BYTES, MAX_TRANSACTION_BYTES + 1])
def test_a_body_has_at_most_8_mib(make_scripted, node, size):
    connection = make_scripted(forward_writes=True).connect(node)
    connection.methods.append("POST")
    connection.send(encode_request("POST", "/txn", JSON | {"Content-Length": str(size)}))
    assert [response.code for response in connection.responses] == [413] * (size > 8 * 1024 * 1024)


def test_a_transaction_needs_its_content_type(world, node):
    assert transact(world, {}, node, {}).problem == "unsupported_media_type"


def test_a_follower_redirects_a_transaction(make_world):
    response = transact(make_world(), {}, "follower", JSON | CURL)
    assert (response.code, response["Location"].endswith("/txn")) == (307, True)


def test_operations_are_counted(world):
    transact(world, {"then": [put("a"), {"add": {"key": "n"}}, get("a"), {"delete": {"key": "a"}}]})
    operations = world.counts.operations
    assert (operations.puts, operations.gets, operations.deletes) == (2, 1, 1)


def test_long_results_are_built_in_steps_and_look_the_same(world, monkeypatch):
    world.put("a", b"\x01" * 20)
    world.put("b", b"\xff" * 20)
    body = json.dumps({"then": [{"get": {"key": key}} for key in ("a", "missing", "b", "a")]}).encode()
    headers = {"Content-Type": "application/json", "Idempotency-Key": "once"}
    at_once = world.ask("POST", "/txn", headers, body)
    monkeypatch.setattr("minicloud.web.routes.transactions.MAX_PROMPT_BYTES", 10)
    in_steps = world.ask("POST", "/txn", headers, body)
    assert (in_steps.code, in_steps.body) == (200, at_once.body)
    assert in_steps["Minicloud-Revision"] == at_once["Minicloud-Revision"]
