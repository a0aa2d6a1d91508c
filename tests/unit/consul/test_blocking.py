import pytest

from minicloud.consul.parsing import duration_ns, read_query
from minicloud.kv.watch.buffer import Position
from tests.sim.stage import ELECTION_S, isolate
from tests.unit.consul.client import document, error, has_response, index_of

PROXY = {"Minicloud-Proxy": "retries"}


def test_a_key_wakes_only_for_its_own_changes(consul):
    index = consul.world.put("a")
    waiting = consul.blocked(f"kv/a?raw&index={index}")
    consul.world.put("ab")
    assert not has_response(waiting)
    newer = consul.world.put("a", b"new")
    assert (waiting.response().body, index_of(waiting.response())) == (b"new", newer)
    assert index_of(consul.get(f"kv/a?index={index}")) == newer
    waiting = consul.blocked(f"kv/a?index={newer}")
    consul.delete("kv/a")
    assert (waiting.response().code, index_of(waiting.response())) == (404, consul.world.revision())
    assert consul.get(f"kv/a?index={newer}").code == 404
    assert consul.world.node("follower").watchers == 0


@pytest.mark.parametrize("flag", ["recurse", "keys&stale"])
def test_the_index_of_a_prefix_grows_on_a_delete(consul, flag):
    consul.world.fill(["p/a", "p/b"])
    index = index_of(consul.get("kv/p/?recurse"))
    waiting = consul.blocked(f"kv/p/?{flag}&index={index}")
    consul.delete("kv/p/b")
    for response in (waiting.response(), consul.get(f"kv/p/?{flag}&index={index}", node="other")):
        assert (len(document(response)), index_of(response)) == (1, consul.world.revision())


@pytest.mark.parametrize("path", ["kv/p/a?", "kv/p/?recurse&", "kv/none?", "session/list?"])
def test_the_index_is_the_same_after_a_quiet_wait(consul, path):
    consul.world.put("p/a")
    first = consul.get(path)
    consul.world.put("before")
    waiting = consul.blocked(f"{path}index={index_of(first)}&wait=0m0.1s")
    consul.world.put("meanwhile")
    response = waiting.response()
    assert (response.code, response.body, index_of(response)) == (first.code, first.body, index_of(first))


@pytest.mark.parametrize("flag", ["recurse", "keys&stale"])
def test_only_an_empty_prefix_with_an_old_index_ends_its_wait_early(consul, flag):
    old = consul.world.put("full/a")
    current = consul.world.put("other")
    consul.get("kv/other")  # The follower catches up.
    paths = (f"kv/empty/?{flag}&index={current}", f"kv/full/?{flag}&index={old}", f"kv/missing?index={old}")
    others = [consul.blocked(path) for path in paths]
    early = consul.blocked(f"kv/empty/?{flag}&index={old}")
    newest = consul.world.put("meanwhile")
    consul.world.cluster.until(lambda: has_response(early), 1)
    assert (early.response().code, index_of(early.response())) == (404, newest)
    assert not any(map(has_response, others))


def test_a_short_watch_buffer_counts_as_a_change_unless_the_node_has_watched(consul, monkeypatch):
    index = consul.world.put("p/a")
    waiting = consul.blocked(f"kv/p/?recurse&index={index}&wait=100ms")
    newest = consul.world.put("other")
    assert index_of(waiting.response()) == index
    for role in ("follower", "other"):
        monkeypatch.setattr(consul.world.node(role).watch_buffer, "start", Position(newest))
    assert index_of(consul.get(f"kv/p/?recurse&index={index}&wait=1ms")) == index
    assert index_of(consul.get(f"kv/p/?recurse&index={index}", node="other")) == newest


def test_an_index_of_another_cluster_returns_at_once(consul):
    assert index_of(consul.get(f"kv/a?stale&index={2**64 - 1}")) == consul.world.revision()


@pytest.mark.thorough
def test_a_node_that_is_cut_off_ends_its_waits_and_shows_no_older_index(consul):
    world = consul.world
    index = world.put("lock")
    waiting, stale = (consul.blocked(f"kv/lock?index={index}{more}") for more in ("", "&stale"))
    isolate(world.cluster, world.id_of("follower"))
    newer = world.put("lock", b"lost")
    behind = consul.send("GET", f"kv/lock?stale&index={newer}&wait=1ms")
    world.cluster.until(lambda: has_response(waiting) and has_response(behind), 2 * ELECTION_S)
    assert [error(each.response())[0] for each in (waiting, behind)] == [500, 500]
    assert not has_response(stale)
    assert consul.get("kv/lock?stale")["X-Consul-Knownleader"] == "false"


@pytest.mark.parametrize("has_leader", [True, False])
def test_a_stale_read_asks_the_leader_until_the_node_has_replayed_its_log(consul, monkeypatch, has_leader):
    """After a restart of all nodes, the status says ``caught_up`` too early: the leader does not know yet what is committed."""
    node = consul.world.node("follower")
    consul.world.wait_for(lambda: node.has_caught_up, "the follower has caught up")
    monkeypatch.setattr(node._driver, "has_caught_up", False)
    if not has_leader:
        monkeypatch.setattr(type(node), "leader", None)
    assert node.status().caught_up
    assert not has_response(consul.send("GET", "kv/a?stale", node=node.node_id))
    monkeypatch.undo()
    assert has_response(consul.send("GET", "kv/a?stale"))


def test_a_wait_ends_with_its_client_and_with_the_node(consul):
    node, index = consul.world.node("follower"), consul.world.revision()
    gone, waiting = (consul.blocked(f"kv/a?index={index}") for _ in range(2))
    gone.disconnect()
    assert node.watchers == 1
    consul.world.servers[node.node_id].shut_down(1)
    assert (error(waiting.response())[0], node.watchers) == (500, 0)


@pytest.mark.medium
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_removed_node_lets_a_proxy_repeat_only_its_reads(consul, role):
    world = consul.world
    path = f"kv/a?index={world.put('a')}"
    direct = consul.blocked(path, node=role)
    proxied = consul.blocked(path, node=role, headers=PROXY)
    world.node().remove(world.id_of(role), force=False, timeout_s=10.0)
    world.pass_time(ELECTION_S)
    assert (error(direct.response())[0], error(proxied.response())[0]) == (500, 503)
    assert world.begin("GET", "/v1/kv/a", PROXY, node=role).code == 503
    assert world.begin("PUT", "/v1/kv/a", PROXY, b"new", node=role).code == 500


@pytest.mark.parametrize(("event", "status"), [("stop", 503), ("partition", 500)])
def test_a_proxy_may_repeat_a_read_after_a_stop_but_not_in_a_partition(consul, event, status):
    node_id = consul.world.id_of("follower")
    waiting = consul.blocked(f"kv/a?index={consul.world.put('a')}", headers=PROXY)
    if event == "stop":
        consul.world.servers[node_id].shut_down(1)
    else:
        isolate(consul.world.cluster, node_id)
        consul.world.pass_time(4)
    assert error(waiting.response())[0] == status


def test_sessions_wake_when_one_begins_or_ends(consul):
    waiting = consul.blocked(f"session/list?index={index_of(consul.get('session/list'))}")
    session = consul.session()
    assert [each["ID"] for each in document(waiting.response())] == [session]
    waiting = consul.blocked(f"session/info/{session}?index={index_of(waiting.response())}")
    consul.put(f"session/destroy/{session}")
    assert document(waiting.response()) == []


def test_durations_are_those_of_go():
    valid = {"0": 0, "1m0s": 60 * 10**9, "1.9476945400238037s": 1947694540, "-.5µs": -500, "+1h1.ns": 3600 * 10**9 + 1}
    assert {text: duration_ns(text) for text in valid} == valid
    assert {duration_ns(text) for text in ("", "5", "1d", "1S", "1m 1s", "s", "9999999h", "1s\n")} == {None}
    assert [read_query(b"wait=" + text).wait_s for text in (b"", b"0", b"-1s", b"1h")] == [300, 300, 300, 600]
