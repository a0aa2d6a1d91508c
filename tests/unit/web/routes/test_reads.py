"""Linearizable, stale and other reads of a key."""

import pytest
from twisted.internet.defer import Deferred

from minicloud.kv.history.versions import Gap, RevisionTime
from minicloud.node.errors import NotLeader, ReadTimeout
from minicloud.web.limits import MAX_QUERY_BYTES


def test_a_read_on_any_node_returns_the_last_write(world, node):
    for n in range(5):
        world.put("a", b"%d" % n)
        assert world.ask("GET", "/kv/a", node=node).body == b"%d" % n


def test_a_read_waits_for_the_barrier(scripted, node):
    scripted.put("a", b"old")
    barrier = Deferred()
    scripted.node(node).script.append(barrier)
    connection = scripted.connect(node)
    connection.request("GET", "/kv/a")
    assert connection.responses == []
    scripted.put("a", b"new")
    barrier.callback(None)
    assert connection.response().body == b"new"


@pytest.mark.parametrize("query", ["stale", "stale=true", "stale=1", "consistency=stale"])
def test_a_stale_read_works_without_a_leader(world, query, node):
    revision = world.put("a", b"x")
    assert world.ask("GET", f"/kv/a?min_revision={revision}", node=node).code == 200
    world.lose_leader()
    response = world.ask("GET", f"/kv/a?{query}", node=node)
    assert (response.code, response.body) == (200, b"x")


def test_a_stale_read_returns_its_possible_age(world):
    world.put("a")
    assert world.ask("GET", "/kv/a?stale")["Minicloud-Last-Contact-Ms"] == "0"
    for key in ("a", "missing"):
        response = world.ask("GET", f"/kv/{key}?stale", node="follower")
        assert 0 <= int(response["Minicloud-Last-Contact-Ms"]) < 1000


def test_the_age_is_unknown_on_a_node_that_never_had_contact_to_a_leader(scripted):
    scripted.follower.last_contact_ms = None
    assert scripted.ask("GET", "/kv/a?stale", node="follower").get("Minicloud-Last-Contact-Ms") is None


@pytest.mark.parametrize(
    "target",
    [
        "/kv/missing?stale",
        "/kv/missing?consistency=stale&format=json",
        "/kv/a?stale&at=1",
        "/kv?stale",
        "/kv?stale&count",
        "/history/a?stale",
        "/history?stale",
        "/history-rules?stale",
        "/leases?stale",
        "/leases/99?stale",
        "/locks?stale",
        "/watch?prefix=&initial&stale",
    ],
)
def test_a_node_that_may_lack_keys_denies_none(scripted, target):
    scripted.put("a")
    scripted.follower.may_lack_applied = True
    response = scripted.ask("GET", target, node="follower")
    assert (response.code, response.problem, response.json["retryable"]) == (503, "not_caught_up", True)


def test_a_node_that_may_lack_keys_serves_what_it_has(scripted):
    scripted.put("a", b"x")
    scripted.follower.may_lack_applied = True
    assert scripted.ask("GET", "/kv/a?stale", node="follower").body == b"x"
    assert scripted.ask("HEAD", "/raft/backup?stale", node="follower").code == 200
    assert scripted.ask("GET", "/kv/missing", node="follower").code == 404


def test_a_node_that_has_all_that_it_had_applied_needs_no_leader_for_a_404(scripted):
    scripted.follower.last_contact_ms = None
    problem = scripted.ask("GET", "/kv/a?stale", node="follower").json
    assert (problem["code"], problem["retryable"]) == ("key_not_found", False)


def test_stale_can_be_false(world):
    world.lose_leader()
    assert world.ask("GET", "/kv/a?stale=false&timeout=1s").problem in ("no_leader", "read_timeout")


def test_linearizable_can_be_requested_by_name(scripted):
    scripted.put("a")
    assert scripted.ask("GET", "/kv/a?consistency=linearizable", node="follower").code == 200
    assert ("read_barrier", 10.0) in scripted.follower.calls


def test_a_client_can_read_its_own_writes_without_the_leader(world):
    revision = world.put("a", b"mine")
    world.ask("GET", "/kv/a", node="follower")
    world.lose_leader()
    assert world.ask("GET", f"/kv/a?min_revision={revision}", node="follower").body == b"mine"


def test_min_revision_waits_for_that_revision(world, node):
    connection = world.connect(node)
    connection.request("GET", f"/kv/a?min_revision={world.revision(node) + 3}")
    for n in range(3):
        assert connection.responses == []
        world.put("a", b"%d" % n)
    assert connection.response().body == b"2"


@pytest.mark.parametrize("query", ["", "?min_revision=99999&timeout=300s"], ids=["linearizable", "min_revision"])
def test_a_read_stops_waiting_when_its_client_leaves(world, node, query):
    reads = world.node(node)._driver.reads
    connection = world.connect(node)
    connection.request("GET", f"/kv/a{query}")
    assert any(reads._groups())
    connection.disconnect()
    assert not any(reads._groups())


def test_min_revision_has_a_timeout(world, node):
    response = world.ask("GET", "/kv/a?min_revision=99999&timeout=500ms", node=node)
    assert (response.code, response.problem, response.json["retryable"]) == (504, "read_timeout", True)


def test_a_read_without_a_leader_returns_503(world, node):
    world.lose_leader()
    response = world.ask("GET", "/kv/a?timeout=200ms", node=node)
    assert (response.code, response.problem, response["Retry-After"]) == (503, "no_leader", "1")
    assert response.json["retryable"] is True


def test_a_read_that_needs_the_leader_returns_its_address(scripted):
    scripted.follower.script.append(NotLeader(scripted.leader.member))
    response = scripted.ask("GET", "/kv/a", node="follower")
    assert (response.code, response.problem, response.json["leader"]) == (503, "not_leader", "node1")
    assert response.json["leader_http"] == "127.0.0.1:9001"


def test_a_read_that_is_not_confirmed_in_time_returns_504(scripted):
    scripted.leader.script.append(ReadTimeout("no majority responded"))
    response = scripted.ask("GET", "/kv/a?timeout=100ms")
    assert (response.code, response.problem) == (504, "read_timeout")
    assert scripted.leader.calls == [("read_barrier", 0.1)]


@pytest.mark.parametrize(
    "query",
    [
        "stale=maybe",
        "consistency=eventual",
        "consistency",
        "min_revision=-1",
        "min_revision=",
        "min_revision=1.5",
        "min_revision=9223372036854775808",
        "min_revision=1&stale",
        "min_revision=1&consistency=linearizable",
        "stale&consistency=linearizable",
        "timeout=0",
        "timeout=0ms",
        "timeout=-1s",
        "timeout=301s",
        "timeout=1h",
        "timeout=5%20s",
        "timeout=abc",
        "timeout=1e3",
        "timeout=٣s",
        "unknown=1",
        "STALE",
        "forward",
        "stale&stale",
        "stale=%FF",
        "stale=%zz",
        "%",
        "%FF",
        "stale" + "&" * MAX_QUERY_BYTES,
    ],
)
def test_an_invalid_query_is_rejected(world, query):
    response = world.ask("GET", f"/kv/a?{query}")
    assert (response.code, response.problem) == (400, "bad_parameter")


@pytest.mark.parametrize(("text", "seconds"), [("500ms", 0.5), ("5s", 5.0), ("2m", 120.0), ("7", 7.0), ("300", 300.0)])
def test_timeouts_are_durations(scripted, text, seconds):
    scripted.ask("GET", f"/kv/a?timeout={text}")
    assert scripted.leader.calls == [("read_barrier", seconds)]


def test_a_query_can_be_empty(world):
    world.put("a")
    assert world.ask("GET", "/kv/a?").code == 200
    assert world.ask("GET", "/kv/a?&").code == 200


@pytest.mark.own_cluster
def test_no_state_is_known_in_the_gap_of_a_recovery(world):
    revisions = [world.put("a", b"%d" % number) for number in range(3)]
    last, lost, recovery = revisions
    gap = Gap(RevisionTime(last, time_ms=1000), RevisionTime(recovery, time_ms=3000))
    world.node("leader").store.history.groups.add_gap(gap)
    assert [world.ask("GET", f"/kv/a?at={revision}").code for revision in revisions] == [200, 410, 200]
    for target in (f"/kv?at={lost}", "/kv/a?at=1970-01-01T00:00:02Z"):
        assert f"may have lost the writes after revision {last}" in world.ask("GET", target).json["detail"]
