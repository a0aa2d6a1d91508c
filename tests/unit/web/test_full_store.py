"""A full store responds with 507 to each route that would grow it, and stays ready."""

import json

import pytest

from tests.sim.stage import elect, world_of
from tests.support.world import RealWorld
from tests.unit.web.backups import NDJSON, download, lines_of, restore, with_checksum

LIMIT = 10_000
JSON = {"Content-Type": "application/json"}


@pytest.fixture(scope="module")
def world():
    cluster = world_of(store_limits=(("n2", LIMIT),))
    elect(cluster, "n1")
    world = RealWorld(cluster, forward_writes=True)
    world.put("a", b"v" * (LIMIT - 301))
    return world


@pytest.mark.parametrize(
    ("method", "target", "headers", "body"),
    [
        ("PUT", "/kv/b", {}, b"v"),
        ("PUT", "/kv/b", {"Idempotency-Key": "id"}, b"v"),
        ("POST", "/kv/b?add=1", {}, None),
        ("POST", "/txn", JSON, b'{"then":[{"put":{"key":"b","value":"v"}}]}'),
        ("POST", "/kv", NDJSON, b'{"key":"b","value":"v"}\n'),
    ],
)
def test_a_write_that_does_not_fit_gets_advice(world, node, method, target, headers, body):
    response = world.ask(method, target, headers, body, node=node)
    assert (response.code, response.problem, response.json["retryable"]) == (507, "store_full", False)
    assert (response.json["store_bytes"], response.json["max_store_bytes"]) == (LIMIT, LIMIT)
    assert (
        "10000 of 10000 bytes (the limit of node n2). Delete keys, or raise max_store_bytes" in response.json["detail"]
    )
    assert "cloudctl du" in response.json["detail"]
    assert "larger disks. A new limit counts only after you restart" in response.json["detail"]
    assert world.value("b") is None


def test_the_nodes_stay_ready_and_tell_how_full_they_are(world, node):
    assert world.ask("GET", "/kv/a", node=node).code == 200
    assert world.ask("GET", "/readyz", node=node).code == 200
    status = world.ask("GET", "/raft/status", node=node).json
    assert (status["store_bytes"], status["max_store_bytes"], status["problem"]) == (LIMIT, LIMIT, None)


def test_a_full_store_can_be_restored_from_its_backup_but_not_from_a_larger_one(world, node):
    backup = download(world)
    start = json.dumps(json.loads(lines_of(backup)[0]) | {"keys": 100}).encode() + b"\n"
    larger = with_checksum(start, *[b'{"key":"k%02d","value":""}\n' % number for number in range(100)])
    response = restore(world, larger, node)
    assert (response.code, response.problem) == (507, "store_full")
    assert response.json["detail"].startswith("The backup needs more than 10000 bytes")
    assert len(world.node().store) == 1
    assert restore(world, backup, node).json["restored"] == 1
