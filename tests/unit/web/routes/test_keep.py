"""``PUT /kv/<key>?keep=``: a new value for a key that keeps what else it has."""

import json

import pytest

pytestmark = pytest.mark.own_cluster

FLAGS = 2**64 - 1


def shown(world):
    return world.ask("GET", "/kv/k?format=json").json


def leased(world):
    world.ask("PUT", f"/kv/k?lease={world.ask('POST', '/leases?ttl=1h').json['id']}", body=b"old")
    world.ask("PUT", f"/v1/kv/k?flags={FLAGS}", body=b"old")


def held(world):
    session = json.loads(world.ask("PUT", "/v1/session/create").body)["ID"]
    world.ask("PUT", f"/v1/kv/k?acquire={session}&flags={FLAGS}", body=b"old")


def locked(world):
    """Return the parameter with the fence, which a write to the lock needs."""
    return "&fence=" + world.ask("POST", "/locks/k?ttl=1h", body=b"old").json["fence"]


@pytest.mark.parametrize("create", [leased, held, locked])
def test_only_the_value_changes(world, create):
    fence = create(world) or ""
    before = world.node().store.get("k")
    assert world.ask("PUT", f"/kv/k?keep=all{fence}", body=b"new").json["created"] is False
    after = world.node().store.get("k")
    assert (after.value, after.version) == (b"new", before.version + 1)
    assert (after.extras, after.ttl_ms, after.ttl_revision) == (before.extras, before.ttl_ms, before.ttl_revision)


@pytest.mark.thorough
def test_the_timer_goes_on(world):
    world.ask("PUT", "/kv/k?ttl=3s", body=b"old")
    world.pass_time(2.0)
    world.ask("PUT", "/kv/k?keep=all", body=b"new")
    assert shown(world)["value"] == "new"
    world.pass_time(2.0)
    assert shown(world)["code"] == "key_not_found"


def test_the_flags_stay_while_the_expiry_changes(world):
    leased(world)
    world.ask("PUT", "/kv/k?keep=flags", body=b"new")
    assert (shown(world)["flags"], shown(world)["expires_in"], "lease" in shown(world)) == (FLAGS, None, False)
    world.ask("PUT", "/kv/k?keep=flags&ttl=1h", body=b"new")
    assert (shown(world)["flags"], world.node().store.get("k").ttl_ms) == (FLAGS, 3_600_000)


def test_an_expired_key_does_not_come_back(world):
    world.ask("PUT", "/kv/k?ttl=100ms", body=b"old")
    world.pass_time(0.5)
    assert world.ask("PUT", "/kv/k?keep=all", body=b"new").problem == "precondition_failed"
    assert shown(world)["code"] == "key_not_found"


@pytest.mark.parametrize("headers", [{"If-None-Match": "*"}, {"If-Match": "0"}], ids=str)
def test_no_condition_lets_it_create_a_key(world, headers):
    assert world.ask("PUT", "/kv/k?keep=all", headers, b"new").problem == "bad_condition"


def test_a_revision_in_the_condition_still_counts(world):
    revision = world.put("k")
    assert world.ask("PUT", "/kv/k?keep=all", {"If-Match": f"{revision - 1}"}, b"new").code == 412
    assert world.ask("PUT", "/kv/k?keep=all", {"If-Match": f"{revision}"}, b"new").code == 200


def test_keeping_only_the_flags_creates_a_missing_key(world):
    assert world.ask("PUT", "/kv/k?keep=flags", body=b"new").json["created"] is True


@pytest.mark.parametrize("query", ["keep=all&ttl=1s", "keep=all&lease=5", "keep=ttl", "keep"])
def test_a_contradiction_or_an_unknown_word_is_refused(world, query):
    assert world.ask("PUT", f"/kv/k?{query}", body=b"new").json["code"] == "bad_parameter"
