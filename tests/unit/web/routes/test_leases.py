"""The routes of leases."""

import json
from uuid import UUID

import pytest

from minicloud.kv.commands import GrantLease, Session
from minicloud.web.session_ids import session_id

pytestmark = pytest.mark.forwarding

JSON = {"Content-Type": "application/json"}


def create(world, query="ttl=1m", **options):
    return world.ask("POST", f"/leases?{query}", **options).json["id"]


def transact(world, *puts):
    body = json.dumps({"then": [{"put": {"value": "x"} | put} for put in puts]}).encode()
    return world.ask("POST", "/txn", JSON, body)


def test_a_revoked_lease_takes_its_keys_along_in_one_revision(world, node):
    lease = create(world, "ttl=1m&name=web+1", node=node)
    world.put(f"b?lease={lease}", node=node)
    assert transact(world, {"key": "a", "lease": lease}).code == 200
    shown = world.ask("GET", f"/leases/{lease}", node=node).json
    assert (shown["name"], shown["ttl"], shown["keys"]) == ("web 1", "60s", ["a", "b"])
    before = world.revision()
    revoked = world.ask("DELETE", f"/leases/{lease}", node=node).json
    assert revoked == {"id": lease, "ttl": "60s", "key_count": 2, "revision": before + 1}
    assert len(world.node().store) == 0
    for method, target in (("GET", "/leases/"), ("PUT", "/leases/"), ("DELETE", "/leases/"), ("PUT", "/kv/a?lease=")):
        assert world.ask(method, f"{target}{lease}", node=node).problem == "lease_not_found"
    assert transact(world, {"key": "c"}, {"key": "a", "lease": lease}).problem == "lease_not_found"
    assert world.value("c") is None


def test_only_renewals_keep_the_keys(world):
    lease = create(world, "ttl=500ms")
    world.put(f"a?lease={lease}")
    for _ in range(3):
        world.pass_time(0.3)
        assert world.ask("PUT", f"/leases/{lease}", node="follower").json["key_count"] == 1
    world.pass_time(0.7)
    assert world.value("a") is None


def test_a_session_is_a_lease(world):
    world.apply(GrantLease(0, session=Session()))
    lease = world.revision()
    session = session_id(world.node(), lease)
    world.put(f"a?lease={lease}")
    world.put(f"b?lease={session}")
    transact(world, {"key": "c", "lease": session})
    assert world.ask("PUT", f"/leases/{session}", node="follower").json["ttl"] is None
    assert world.ask("GET", f"/leases/{lease}").json["keys"] == ["a", "b", "c"]
    assert world.ask("PUT", f"/leases/{UUID(int=lease)}").problem == "lease_not_found"  # of another cluster


def test_a_retry_creates_or_revokes_once(world):
    (lease,) = {create(world, headers={"Idempotency-Key": "create"}) for _ in range(2)}
    first, second = (world.ask("DELETE", f"/leases/{lease}", {"Idempotency-Key": "revoke"}) for _ in range(2))
    assert (first.code, first.json) == (200, second.json)


def test_a_listing_goes_on_after_a_lease_that_has_ended(world):
    ids = [create(world) for _ in range(4)]
    first = world.ask("GET", "/leases?limit=2", node="follower").json
    world.ask("DELETE", f"/leases/{ids[1]}")
    second = world.ask("GET", f"/leases?limit=2&cursor={first['next_cursor']}").json
    assert [lease["id"] for lease in first["leases"] + second["leases"]] == ids
    assert second["next_cursor"] is None


def test_bad_requests_change_nothing(world):
    lease = create(world)
    before = world.revision()
    for target in ("/leases", "/leases?ttl=0", "/leases?ttl=1s&name=%0A", "/leases?ttl=1s&fence=a:1"):
        assert world.ask("POST", target).problem == "bad_parameter"
    assert world.ask("POST", "/leases?ttl=1s", JSON, b'{"name":"a"}').problem == "bad_request"
    for text in ("", "0", "x", "1/renew", "9" * 19):
        assert world.ask("PUT", f"/leases/{text}", node="follower").problem == "invalid_lease"
        assert world.ask("PUT", f"/kv/a?lease={text}").problem == "bad_parameter"
        assert transact(world, {"key": "a", "lease": text}).problem == "bad_body"
    assert "cannot be combined" in world.ask("PUT", f"/kv/a?lease={lease}&ttl=1s").json["detail"]
    assert "cannot be combined" in transact(world, {"key": "a", "lease": lease, "ttl": "1s"}).json["detail"]
    assert world.revision() == before


def test_renewals_get_through_at_the_connection_limit(make_world):
    world = make_world(max_connections=4)
    lease, held = create(world), world.put("lock?ttl=1m")
    world.put("a")
    assert world.ask("PUT", "/kv/a", body=b"x").problem == "overloaded"
    assert world.ask("PUT", f"/leases/{lease}").code == 200
    assert world.ask("PUT", f"/kv/lock?ttl=1m&fence=lock:{held}", body=b"x").code == 200
