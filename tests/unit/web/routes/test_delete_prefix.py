"""DELETE /kv?prefix="""

import json

import pytest
from twisted.internet.defer import succeed

from minicloud.kv.commands import PutMany
from minicloud.kv.outcomes import DeletePrefixDone
from minicloud.node.errors import ProposalLost
from minicloud.node.node import Node
from minicloud.wire.handshake import OLDEST_PEER_FORMAT
from tests.support.memory_http import CURL

pytestmark = pytest.mark.forwarding


def test_all_keys_with_the_prefix_are_deleted(world, node):
    world.fill(["a", "a/1", "a/2", "b"])
    response = world.ask("DELETE", "/kv?prefix=a/", node=node)
    assert response.json == {
        "deleted": 2,
        "revision": world.revision(),
        "revisions": [world.revision()],
        "kept_locks": 0,
    }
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


def take_lock(world, key):
    return world.ask("POST", f"/locks/{key}?ttl=1m&wait=0", body=b"holder")


def test_a_held_lock_stays_until_its_own_key_is_deleted(world, node):
    world.fill(["report/number"])
    fence = take_lock(world, "report/leader").json["fence"]
    done = world.ask("DELETE", f"/kv?prefix=report/&fence={fence}", node=node).json
    assert (done["deleted"], done["kept_locks"]) == (1, 1)
    assert take_lock(world, "report/leader").code == 409
    assert world.ask("DELETE", "/kv/report/leader").json["deleted"]
    assert take_lock(world, "report/leader").code == 200


def test_keys_with_a_ttl_a_lease_or_a_session_do_not_stay(world):
    lease = world.ask("POST", "/leases?ttl=1m").json["id"]
    world.ask("PUT", "/kv/a/brief?ttl=1m")
    world.ask("PUT", f"/kv/a/leased?lease={lease}")
    for behavior in ("release", "delete"):
        created = world.ask("PUT", "/v1/session/create", body=b'{"Behavior":"%b"}' % behavior.encode())
        assert world.ask("PUT", f"/v1/kv/a/{behavior}?acquire={json.loads(created.body)['ID']}").body == b"true"
    take_lock(world, "a/lock")
    listed = {lock["key"]: lock["survives_prefix_delete"] for lock in world.ask("GET", "/locks").json["locks"]}
    assert listed == {"a/delete": False, "a/lock": True, "a/release": False}
    done = world.ask("DELETE", "/kv?prefix=a/").json
    assert (done["deleted"], done["kept_locks"], len(world.node().store)) == (4, 1, 1)


@pytest.mark.parametrize(
    ("method", "target", "body"),
    [("DELETE", "/v1/kv/a/?recurse", None), ("PUT", "/v1/txn", b'[{"KV":{"Verb":"delete-tree","Key":"a/"}}]')],
)
def test_consuls_deletes_still_free_a_lock(world, method, target, body):
    take_lock(world, "a/lock")
    assert world.ask(method, target, body=body).code == 200
    assert world.value("a/lock") is None


@pytest.mark.parametrize("kinds", ["LkkkkkL", "LLLLLLL", "kLkLkLkLk", "LLkkLLkk", "LLLkkkkk", "kkkkkLLLLL", "kkLL"])
def test_a_delete_in_steps_counts_each_lock_once_also_in_a_retry(world, monkeypatch, kinds):
    """Each letter is a key, in their order: ``L`` is a lock."""
    monkeypatch.setattr("minicloud.kv.store.MAX_DELETED_KEYS", 2)
    for number, kind in enumerate(kinds):
        if kind == "L":
            take_lock(world, f"a/{number}")
        else:
            world.put(f"a/{number}")
    first, retry = (world.ask("DELETE", "/kv?prefix=a/", {"Idempotency-Key": "x"}).json for _ in range(2))
    assert (first["deleted"], first["kept_locks"]) == (kinds.count("k"), kinds.count("L"))
    assert (len(world.node().store), retry) == (kinds.count("L"), first)


def test_a_leader_that_is_about_to_raise_the_format_of_old_folders_spares_a_lock(world, monkeypatch):
    take_lock(world, "a/lock")
    monkeypatch.setattr(Node, "cluster_format", OLDEST_PEER_FORMAT - 1)
    done = world.ask("DELETE", "/kv?prefix=a/").json
    assert (done["deleted"], done["kept_locks"]) == (0, 1)
