"""POST /kv/<key>?add=: an atomic counter."""

import pytest

from tests.support.memory_http import CURL

pytestmark = pytest.mark.forwarding


def add(world, target, node="leader", **options):
    return world.ask("POST", f"/kv/{target}", node=node, **options)


def test_a_counter_begins_at_zero_and_returns_the_new_number(world, node):
    response = add(world, "n?add=5", node)
    revision = world.revision()
    assert (response.code, response.json) == (200, {"key": "n", "value": 5, "revision": revision})
    assert (response["ETag"], response["Minicloud-Revision"]) == (f'"{revision}"', str(revision))
    assert add(world, "n?add=-7", node).json["value"] == -2
    assert world.value("n") == b"-2"


def test_a_number_that_was_written_with_put_is_a_counter(world):
    world.put("n", b"41")
    assert add(world, "n?add=1").json["value"] == 42


@pytest.mark.parametrize("value", [b"", b"abc", b"1.5", b" 1", b"9223372036854775808"])
def test_any_other_value_returns_409_and_is_kept(world, node, value):
    revision = world.put("n", value)
    response = add(world, "n?add=1", node)
    assert (response.code, response.problem) == (409, "not_a_number")
    assert response.json["current_revision"] == revision
    assert world.value("n") == value


@pytest.mark.parametrize(("value", "by"), [(2**63 - 1, 1), (-(2**63), -1)])
def test_an_overflow_returns_409(world, node, value, by):
    assert add(world, f"n?add={value}", node).json["value"] == value
    response = add(world, f"n?add={by}", node)
    assert (response.problem, world.value("n")) == ("not_a_number", b"%d" % value)


@pytest.mark.parametrize("query", ["", "?add", "?add=", "?add=x", "?add=1.5", "?add=+1", "?add=9223372036854775808"])
def test_add_must_be_an_integer(world, node, query):
    assert add(world, f"n{query}", node).problem == "bad_parameter"
    assert world.value("n") is None


@pytest.mark.parametrize("query", ["", "?ttl=30s"])
def test_a_value_that_curl_posts_gets_the_advice_to_use_put(world, query):
    response = world.ask("POST", f"/kv/n{query}", {"Content-Type": "application/x-www-form-urlencoded"}, b"bar")
    assert (response.code, world.value("n")) == (400, None)
    assert "curl -X PUT" in response.json["detail"]


def test_a_counter_has_no_conditions(world):
    assert add(world, "n?add=1", headers={"If-Match": '"1"'}).problem == "bad_condition"


def test_a_follower_redirects_an_add(make_world):
    response = add(make_world(), "n?add=1", "follower", headers=CURL)
    assert response.code == 307
    assert response["Location"].endswith("/kv/n?add=1")


def test_it_counts_as_a_put(world):
    add(world, "n?add=1")
    assert world.counts.operations.puts == 1
