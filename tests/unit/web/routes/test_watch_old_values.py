"""While reads are open, only a token that may read the history gets old values from a watch."""

import pytest

from minicloud.kv.commands import Delete, Put
from minicloud.node import recency
from tests.sim.stage import isolate, rejoin, settle
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, TOKEN, new_token
from tests.unit.web.watchers import Watcher

RECENT_S = 5.0


@pytest.fixture(autouse=True)
def short_minute(monkeypatch):
    monkeypatch.setattr(recency, "RECENT_S", RECENT_S)


@pytest.fixture
def world():
    return RealWorld(new_cluster(), auth_token=TOKEN, auth_reads=False)


def status(world, query, headers=(), node="follower"):
    return int(Watcher(world, query, node, headers).head.split()[1])


def test_a_value_that_is_long_gone_ends_only_the_watches_that_would_show_it(world):
    start = world.revision()
    world.apply(Put("deleted", b"secret"), Put("replaced", b"secret"), Put("renewed", b"same"), Put("late", b"1"))
    written = world.revision()
    world.apply(Delete("deleted"), Put("replaced", b""), Put("renewed", b"same", ttl_ms=60_000))
    world.pass_time(RECENT_S - 2)
    assert status(world, f"?from={start}") == 200
    world.pass_time(2.1)
    world.apply(Put("late", b"2"))
    found = {key: status(world, f"?key={key}&from={start}") for key in ("deleted", "replaced", "renewed", "late")}
    assert found == {"deleted": 410, "replaced": 410, "renewed": 200, "late": 200}
    assert [status(world, f"?from={revision}") for revision in (start, written)] == [410, 200]


@pytest.mark.medium
def test_old_values_need_the_right_to_read_the_history(world):
    start = world.revision()
    world.apply(Put("shop/a", b"secret"), Delete("shop/a"))
    world.pass_time(RECENT_S + 1)
    shop, other = (new_token(world, name, read_only=True, prefixes=[f"{name}/"]) for name in ("shop", "other"))
    callers = (BEARER, shop, other, {"Authorization": "Bearer mc_unknown"}, {"Authorization": "Bearer wrong"})
    assert [status(world, f"?prefix=shop/&from={start}", each) for each in callers] == [200, 200, 410, 410, 410]


@pytest.mark.medium
def test_a_cluster_without_a_token_shows_old_values():
    world = RealWorld(new_cluster())
    start = world.revision()
    world.apply(Put("a", b"secret"), Delete("a"))
    world.pass_time(RECENT_S + 1)
    assert status(world, f"?from={start}") == 200


@pytest.mark.medium
def test_a_value_is_not_recent_because_a_node_has_learned_of_it_late(world):
    start = world.revision()
    world.pass_time(1)
    isolate(world.cluster, world.id_of("follower"))
    world.apply(Put("a", b"secret"), Delete("a"))
    world.pass_time(RECENT_S + 1)
    rejoin(world.cluster, world.id_of("follower"))
    settle(world.cluster)
    for _ in range(5):
        assert status(world, f"?from={start}") == 410
        world.pass_time(1)


def test_a_restarted_node_says_that_it_counts_earlier_changes_as_old(world):
    start = world.revision()
    world.apply(Put("a", b"secret"), Delete("a"))
    world.cluster.restart(world.id_of("follower"))
    settle(world.cluster)
    restarted = RealWorld(world.cluster, auth_token=TOKEN, auth_reads=False)
    response = restarted.begin("GET", f"/watch?from={start}", node=world.id_of("follower"))
    assert response.problem == "compacted"
    assert "over a minute ago, or before this node started" in response.json["detail"]
