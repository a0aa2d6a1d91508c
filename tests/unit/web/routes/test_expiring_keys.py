"""Keys with a ttl."""

import pytest

from minicloud.common.durations import parse_seconds

pytestmark = pytest.mark.forwarding


def left_s(world, key="a", node="leader"):
    """Return the remaining time of a key in seconds. All ways to read the key must return the same."""
    texts = [
        world.ask("GET", f"/kv/{key}", node=node)["Minicloud-Expires-In"],
        world.ask("HEAD", f"/kv/{key}", node=node)["Minicloud-Expires-In"],
        world.ask("GET", f"/kv/{key}?format=json", node=node).json["expires_in"],
        world.ask("GET", f"/kv?prefix={key}", node=node).json["items"][0]["expires_in"],
    ]
    seconds = [parse_seconds(text) for text in texts]
    assert max(seconds) - min(seconds) < 0.05, texts
    return seconds[0]


def test_a_key_shows_its_remaining_time_and_expires_after_its_ttl(world, node):
    assert world.ask("PUT", "/kv/a?ttl=3s", body=b"x", node=node).code == 200
    assert 2.9 < left_s(world, node=node) <= 3
    world.pass_time(2)
    assert 0.8 < left_s(world, node=node) < 1.1
    assert world.ask("GET", "/kv/a", node=node).code == 200
    world.pass_time(1.3)
    assert world.ask("GET", "/kv/a", node=node).problem == "key_not_found"


def test_a_put_renews_the_ttl_or_makes_the_key_permanent(world, node):
    world.put("a?ttl=3s", node=node)
    world.pass_time(2)
    world.put("a?ttl=3s", node=node)
    world.pass_time(2)
    assert 0.8 < left_s(world) < 1.1
    world.put("a", node=node)
    world.pass_time(2)
    response = world.ask("GET", "/kv/a")
    assert (response.code, response.get("Minicloud-Expires-In")) == (200, None)
    assert world.ask("GET", "/kv/a?format=json").json["expires_in"] is None


def test_an_add_does_not_renew_the_ttl(world, node):
    world.ask("POST", "/kv/n?add=1&ttl=3s", node=node)
    world.pass_time(2)
    world.ask("POST", "/kv/n?add=1&ttl=3s", node=node)
    assert 0.8 < left_s(world, "n") < 1.1


def test_transactions_and_imports_can_write_keys_with_a_ttl(world, node):
    body = b'{"then":[{"put":{"key":"a","value":"x","ttl":"3s"}}]}'
    world.ask("POST", "/txn", {"Content-Type": "application/json"}, body, node=node)
    line = world.ask("GET", "/kv/a?format=json").body.replace(b'"a"', b'"b"')
    world.ask("POST", "/kv", {"Content-Type": "application/x-ndjson"}, line, node=node)
    for key in "ab":
        assert 2.8 < left_s(world, key) <= 3
    world.pass_time(3.3)
    assert (world.value("a"), world.value("b")) == (None, None)


@pytest.mark.parametrize("ttl", ["", "0", "0s", "-5s", "soon", "5%20s", "0.0001s", "1000000001h"])
def test_an_invalid_ttl_is_rejected(world, node, ttl):
    assert world.ask("PUT", f"/kv/a?ttl={ttl}", body=b"x", node=node).problem == "bad_parameter"
    assert world.value("a") is None


@pytest.mark.parametrize("method", ["GET", "DELETE"])
def test_requests_that_write_no_key_have_no_ttl(world, method):
    assert world.ask(method, "/kv/a?ttl=5s").problem == "bad_parameter"
