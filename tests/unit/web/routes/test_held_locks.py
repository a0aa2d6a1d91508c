"""Only its holder changes the key of a lock, so a release erases no other write."""

import json

import pytest

from tests.unit.web.credentials import JSON

pytestmark = pytest.mark.forwarding

NDJSON = {"Content-Type": "application/x-ndjson"}


def transaction(*operations):
    return json.dumps({"then": [{"put": {"key": "other", "value": "2"}}, *operations]}).encode()


PUT = {"put": {"key": "job", "value": "2"}}
PUT_WITH_TTL = {"put": {"key": "job", "value": "2", "ttl": "1h"}}

WRITES = {
    "put": ("PUT", "/kv/job?", {}, b"2"),
    "put that keeps flags": ("PUT", "/kv/job?keep=flags", {}, b"2"),
    "put with a condition": ("PUT", "/kv/job?", {"If-Match": "*"}, b"2"),
    "counter": ("POST", "/kv/job?add=1&ttl=1h", {}, None),
    "transaction": ("POST", "/txn?", JSON, transaction(PUT)),
    "counter in a transaction": ("POST", "/txn?", JSON, transaction({"add": {"key": "job"}})),
    "import": ("POST", "/kv?", NDJSON, b'{"key":"other","value":"2"}\n{"key":"job","value":"2","ttl":"1h"}'),
    "import with flags": ("POST", "/kv?", NDJSON, b'{"key":"job","value_base64":"Mg==","flags":1}'),
}

RENEWALS = {
    "put with a ttl": ("PUT", "/kv/job?ttl=1h", {}, b"2"),
    "put that keeps all": ("PUT", "/kv/job?keep=all", {}, b"2"),
    "transaction with a ttl": ("POST", "/txn?", JSON, transaction(PUT_WITH_TTL)),
}


def take(world, name="job"):
    return world.ask("POST", f"/locks/{name}?ttl=1m", body=b"1").json["fence"]


def send(world, write, fence=None, node="leader"):
    method, target, headers, body = write
    return world.ask(method, target + ("" if fence is None else f"&fence={fence}"), headers, body, node=node)


@pytest.mark.parametrize("name", WRITES | RENEWALS)
def test_a_write_without_the_fence_of_the_lock_is_refused(world, node, name):
    take(world)
    lock = world.node().store.get("job")
    for fence in (None, take(world, "another")):
        refused = send(world, (WRITES | RENEWALS)[name], fence, node)
        assert (refused.problem, refused.json["key"]) == ("conflict", "job")
    assert (world.node().store.get("job"), world.value("other")) == (lock, None)


@pytest.mark.parametrize("name", WRITES)
def test_a_write_of_the_holder_that_is_no_renewal_is_refused(world, name):
    assert send(world, WRITES[name], take(world)).problem == "conflict"
    assert world.value("job") == b"1"


@pytest.mark.parametrize("name", RENEWALS)
def test_the_holder_changes_the_key_which_stays_a_lock(world, name):
    assert send(world, RENEWALS[name], take(world)).code == 200
    assert world.value("job") == b"2"
    assert send(world, WRITES["put"]).problem == "conflict"


def test_a_holder_that_renews_by_revision_is_told_what_a_renewal_needs(world):
    take(world)
    refused = world.ask("PUT", "/kv/job?ttl=1m", {"If-Match": f'"{world.node().store.get("job").revision}"'}, b"1")
    assert "A renewal needs the fence and a ttl" in refused.json["detail"]


def test_a_put_with_a_lease_is_refused(world):
    lease = world.ask("POST", "/leases?ttl=1m").json["id"]
    assert world.ask("PUT", f"/kv/job?lease={lease}&fence={take(world)}", body=b"2").problem == "conflict"


def test_a_put_that_tries_to_take_the_lock_fails_by_its_condition(world):
    take(world)
    assert world.ask("PUT", "/kv/job?ttl=1m", {"If-None-Match": "*"}, b"2").problem == "precondition_failed"


@pytest.mark.parametrize(
    "delete",
    [
        ("DELETE", "/kv/job", {}, None),
        ("DELETE", "/v1/kv/job?recurse", {}, None),
        ("POST", "/txn", JSON, transaction({"delete": {"key": "job"}}, PUT)),
    ],
    ids=["key", "Consul's recurse", "transaction"],
)
def test_a_delete_frees_the_name_and_the_release_spares_the_new_value(world, delete):
    fence = take(world)
    assert send(world, delete).code == 200
    world.put("job", b"precious")
    assert world.ask("DELETE", f"/kv/job?fence={fence}").problem == "fence_lost"
    assert world.value("job") == b"precious"


@pytest.mark.parametrize("name", WRITES | RENEWALS)
def test_another_expiring_key_stays_writable(world, name):
    world.ask("PUT", "/kv/job?ttl=1m", {"If-None-Match": "*"}, b"1")
    assert send(world, (WRITES | RENEWALS)[name]).code == 200
    assert world.value("job") == b"2"


def test_a_retry_gets_the_refusal_although_the_lock_is_free_by_then(world):
    fence = take(world)
    write = ("PUT", "/kv/job", {"Idempotency-Key": "once"}, b"2")
    assert send(world, write).problem == "conflict"
    world.ask("DELETE", f"/kv/job?fence={fence}")
    assert (send(world, write).problem, world.value("job")) == ("conflict", None)
