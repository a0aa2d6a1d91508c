"""Writes with ?fence=<key>:<create_revision> fail if the lock is lost."""

import pytest

from tests.unit.web.backups import NDJSON

pytestmark = pytest.mark.forwarding

JSON = {"Content-Type": "application/json"}
WRITES = [
    ("PUT", "/kv/a", {}, b"new"),
    ("DELETE", "/kv/a", {}, None),
    ("POST", "/kv/a?add=1", {}, None),
    ("DELETE", "/kv?prefix=a", {}, None),
    ("POST", "/txn", JSON, b'{"then":[{"delete":{"key":"a"}}]}'),
    ("POST", "/kv", NDJSON, b'{"key":"a","value":"new"}'),
]


def fenced(target, lock, revision):
    return f"{target}{'&' if '?' in target else '?'}fence={lock}:{revision}"


@pytest.mark.parametrize(("method", "target", "headers", "body"), WRITES)
def test_a_write_succeeds_only_while_the_lock_is_held(world, node, method, target, headers, body):
    world.put("a", b"1")
    created = world.put("lock:x", b"me")
    world.put("lock:x", b"me again")
    target = fenced(target, "lock:x", created)
    assert world.ask(method, target, headers, body, node=node).code == 200
    world.ask("DELETE", "/kv/lock:x")
    world.put("a", b"1")
    taken = world.put("lock:x", b"somebody else")
    response = world.ask(method, target, headers, body, node=node)
    assert (response.code, response.problem, response.json["create_revision"]) == (412, "fence_lost", taken)
    assert world.value("a") == b"1"


def test_a_missing_lock_is_lost(world, node):
    response = world.ask("PUT", "/kv/a?fence=lock:7", body=b"x", node=node)
    assert (response.problem, response.json["create_revision"]) == ("fence_lost", None)


def test_a_lock_can_be_renewed_and_released_with_its_own_fence(world, node):
    created = world.put("lock")
    assert world.ask("PUT", f"/kv/lock?ttl=30s&fence=lock:{created}", body=b"x", node=node).code == 200
    assert world.ask("DELETE", f"/kv/lock?fence=lock:{created}", node=node).code == 200
    assert world.ask("DELETE", f"/kv/lock?fence=lock:{created}", node=node).problem == "fence_lost"


@pytest.mark.parametrize("fence", ["", "lock", ":7", "lock:", "lock:x", "lock:-1", "lock:9223372036854775808", "%00:7"])
def test_an_invalid_fence_is_rejected(world, node, fence):
    assert world.ask("PUT", f"/kv/a?fence={fence}", body=b"x", node=node).problem == "bad_parameter"
    assert world.value("a") is None
