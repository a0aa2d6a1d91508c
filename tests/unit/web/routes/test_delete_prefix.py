"""DELETE /kv?prefix="""

import pytest
from twisted.internet.defer import succeed

from minicloud.kv.commands import PutMany
from minicloud.kv.outcomes import DeletePrefixDone
from minicloud.node.errors import ProposalLost
from tests.support.memory_http import CURL

pytestmark = pytest.mark.forwarding


def test_all_keys_with_the_prefix_are_deleted(world, node):
    world.fill(["a", "a/1", "a/2", "b"])
    response = world.ask("DELETE", "/kv?prefix=a/", node=node)
    assert response.json == {"deleted": 2, "revision": world.revision(), "revisions": [world.revision()]}
    assert [world.value(key) for key in ("a", "a/1", "a/2", "b")] == [b"v", None, None, b"v"]
    assert world.ask("DELETE", "/kv?prefix=a/", node=node).json["deleted"] == 0


@pytest.mark.thorough
def test_many_keys_are_deleted_with_several_commands(world, node):
    keys = [f"many/{number:05}" for number in range(21_000)]
    world.apply(*(PutMany(tuple((key, b"v", 0) for key in keys[at : at + 3000])) for at in range(0, len(keys), 3000)))
    before = world.revision()
    assert world.ask("DELETE", "/kv?prefix=many/", node=node).json["deleted"] == len(keys)
    assert (len(world.node().store), world.revision()) == (0, before + 3)


@pytest.mark.parametrize("query", ["", "?prefix", "?prefix=", "?prefix=%00", "?prefix=a&ttl=5s", "?prefix=a&limit=5"])
def test_the_prefix_is_required(world, node, query):
    world.fill(["a"])
    assert world.ask("DELETE", f"/kv{query}", node=node).problem == "bad_parameter"
    assert world.value("a") == b"v"


def test_an_error_after_some_commands_has_the_number_of_deleted_keys(scripted):
    scripted.leader.script += [succeed(DeletePrefixDone(9, 10_000, more=True)), ProposalLost(None)]
    response = scripted.ask("DELETE", "/kv?prefix=a/")
    assert (response.problem, response.json["deleted"]) == ("proposal_lost", 10_000)


@pytest.mark.thorough
def test_a_repeated_request_returns_the_first_result_and_deletes_nothing(world):
    """The first one needed several commands."""
    keys = [f"many/{number:05}" for number in range(10_001)]
    headers = {"Idempotency-Key": "x" * 128}
    world.apply(PutMany(tuple((key, b"v", 0) for key in keys)))
    first = world.ask("DELETE", "/kv?prefix=many/", headers)
    assert first.json["deleted"] == len(keys)
    world.put("many/new")
    assert world.ask("DELETE", "/kv?prefix=many/", headers).json == first.json
    assert world.value("many/new") == b"value"


def test_a_follower_redirects_the_deletion_of_a_prefix(make_world):
    response = make_world().ask("DELETE", "/kv?prefix=a", CURL, node="follower")
    assert (response.code, response["Location"].endswith("/kv?prefix=a")) == (307, True)
