"""A fence on a lock that a session of Consul's API holds. Its key outlasts the holder, so ``create_revision`` does not name the holder."""

import json

import pytest


def session(world, behavior="release"):
    body = json.dumps({"LockDelay": "0s", "Behavior": behavior}).encode()
    return json.loads(world.ask("PUT", "/v1/session/create", body=body).body)["ID"]


def acquire(world, held):
    """Take the lock, and return its ModifyIndex."""
    assert world.ask("PUT", f"/v1/kv/leader?acquire={held}", body=b"me").body == b"true"
    return json.loads(world.ask("GET", "/v1/kv/leader").body)[0]["ModifyIndex"]


def passes(world, fence):
    return world.ask("PUT", f"/kv/report?fence=leader:{fence}", body=b"").code == 200


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("behavior", ["release", "delete"])
@pytest.mark.parametrize("loss", ["/v1/session/destroy/{}", "/v1/kv/leader?release={}"])
@pytest.mark.parametrize("overwrite", ["/v1/kv/leader", "/kv/leader"])
def test_a_fence_passes_only_while_its_acquisition_lasts(world, behavior, loss, overwrite):
    first = session(world, behavior)
    fence = acquire(world, first)
    assert fence == world.node().store.get("leader").create_revision
    world.ask("PUT", overwrite, body=b"while it is held")
    acquire(world, first)
    assert passes(world, fence)
    world.ask("PUT", loss.format(first), body=b"")
    assert not passes(world, fence)
    world.ask("PUT", overwrite, body=b"while it is free")
    assert not passes(world, fence)
    second = acquire(world, session(world, behavior))
    assert (passes(world, fence), passes(world, second)) == (False, True)


def test_a_session_that_acquires_the_lock_again_gets_a_new_fence(world):
    held = session(world)
    first = acquire(world, held)
    assert acquire(world, held) == first, "an acquire that changes nothing writes nothing"
    world.ask("PUT", f"/v1/kv/leader?release={held}", body=b"me")
    second = acquire(world, held)
    assert (passes(world, first), passes(world, second)) == (False, True)


def test_a_key_that_moves_to_another_plain_lease_keeps_its_fence(world):
    first, second = (world.ask("POST", "/leases?ttl=1h").json["id"] for _ in range(2))
    fence = world.put(f"leader?lease={first}")
    world.put(f"leader?lease={second}")
    assert passes(world, fence)
