"""``cloudctl verify`` against the real routes of a simulated cluster."""

import json
from contextlib import nullcontext

import pytest
from msgspec.structs import replace

from minicloud.cli import exits
from minicloud.cli.display import output
from minicloud.client.api.verification import Verification
from minicloud.kv.commands import MARKER_PREFIX, Put
from tests.support.stores import command_of
from tests.unit.cli.real_routes import simulated_cluster, token_file

pytestmark = pytest.mark.medium


def reachable_cluster(network, monkeypatch, **options):
    world = simulated_cluster(network, monkeypatch, **options)
    for node_id, server in world.servers.items():
        network.servers[f"{node_id}:9001"] = server
    return world


@pytest.fixture
def world(network, monkeypatch):
    world = reachable_cluster(network, monkeypatch)
    world.apply(Put("password", b"good"))
    world.pass_time(0.1)
    return world


def results(world, done):
    """Return the results of the leader, the follower and the other follower."""
    found = dict(line.split(": ") for line in done.out.decode().splitlines())
    return [found[node_id] for node_id in world.roles.values()]


def change_value(world, role, value):
    world.cluster.invariants.after = lambda process: None
    store = world.node(role).store
    store._records.put("password", replace(store.get("password"), value=value))


def test_a_healthy_cluster_passes_and_shows_no_key_of_a_hash(cloudctl, world):
    done = cloudctl("verify")
    assert (done.status, done.out, done.err) == (exits.OK, b"n1: ok\nn2: ok\nn3: ok\n", "")
    log = world.node()._driver.raft.log
    (marker,) = map(command_of, log.between(log.last_index, log.last_index))
    secret = marker.restore_id.removeprefix(MARKER_PREFIX)
    assert secret.encode() not in world.ask("GET", "/raft/status").body


def test_an_unused_cluster_logs_nothing(cloudctl, network, monkeypatch):
    world = reachable_cluster(network, monkeypatch)
    done = cloudctl("verify")
    assert done.status == exits.OK
    assert b"never stored anything" in done.out
    assert json.loads(world.ask("POST", "/raft/verify", node="follower").body) == {"after": None}
    assert not world.node().has_stored


def test_only_the_administrator_may_verify(cloudctl, network, monkeypatch, tmp_path):
    reachable_cluster(network, monkeypatch, with_tokens=True)
    done = cloudctl("--token-file", token_file(cloudctl, tmp_path, "shop"), "verify")
    assert done.status == exits.ERROR
    assert "administrator" in done.err


def test_a_leader_can_be_the_one_that_differs(cloudctl, world):
    change_value(world, "leader", b"evil")
    done = cloudctl("verify")
    assert (done.status, results(world, done)) == (exits.CONFLICT, ["differs", "ok", "ok"])
    assert "different keys: " in done.err


def test_without_a_majority_all_differ(cloudctl, world):
    change_value(world, "leader", b"evil")
    change_value(world, "other", b"else")
    document = json.loads(cloudctl("verify", "-o", "json").out)
    assert [each["result"] for each in document["members"]] == ["differs"] * 3


def test_damage_counts_even_if_it_is_repaired_by_now(cloudctl, world):
    process = world.cluster.process(world.id_of("follower"))
    process.disk.rot(process.storage.scrubber.files_in_use()[-1].path, 30)
    slow = world.node("other")._driver.verifier
    slow.tick = lambda store: None
    world.cluster.clock.call_in(0.5, delattr, slow, "tick")
    done = cloudctl("verify")
    assert process.node.status().damaged_files == []
    assert (done.status, results(world, done)) == (exits.CONFLICT, ["ok", "damaged", "ok"])
    assert cloudctl("verify").status == exits.OK


def test_damage_counts_if_an_attempt_whose_response_was_lost_has_repaired_it(cloudctl, world, monkeypatch):
    begin = Verification._begin

    async def begin_twice(verification):
        await begin(verification)
        await verification._transport.pause(1.0)
        assert process.node.status().damaged_files == []
        return await begin(verification)

    process = world.cluster.process(world.id_of("follower"))
    process.disk.rot(process.storage.scrubber.files_in_use()[-1].path, 30)
    monkeypatch.setattr(Verification, "_begin", begin_twice)
    assert results(world, cloudctl("verify")) == ["ok", "damaged", "ok"]


def test_a_slow_member_is_unknown_despite_its_earlier_result(cloudctl, world, monkeypatch):
    assert cloudctl("verify").status == exits.OK
    shown = []
    monkeypatch.setattr(output, "progress", lambda: nullcontext(lambda _what, _share, text: shown.append(text)))
    world.node("other")._driver.verifier.tick = lambda store: None
    done = cloudctl("verify", "--wait", "1s")
    assert (done.status, results(world, done)) == (exits.UNAVAILABLE, ["ok", "ok", "unknown"])
    assert "not finished in time" in done.err
    assert "2 of 3 members" in shown


def test_the_verification_is_repeated_for_a_member_that_has_skipped_it(cloudctl, world):
    verifier = world.node("other")._driver.verifier

    def skip_one(store):
        if store.marked is not None:
            store.marked = None
            del verifier.tick

    verifier.tick = skip_one
    assert cloudctl("verify", "--wait", "5s").status == exits.OK
    assert len(verifier.results) == 1
    assert len(world.node().status().verifications) == 2
