"""GET of a key with ``wait``: the response comes when the key changes."""

import pytest

from minicloud.kv.commands import Delete, Put
from minicloud.node.watches import Watches
from tests.sim.stage import isolate, rejoin, settle


class Poll:
    """A client that waits for a key to change."""

    def __init__(self, world, query="wait=30s", key="k", node="leader", headers=()):
        self.world = world
        self.connection = world.connect(node)
        self.connection.request("GET", f"/kv/{key}?{query}", headers)
        for _ in range(300):
            world.pump()

    @property
    def is_waiting(self):
        return not self.connection.transport.value()

    def response(self):
        return self.connection.response()


def test_the_response_is_the_new_value_as_soon_as_the_key_changes(world, node):
    world.put("k", b"old")
    poll = Poll(world, node=node)
    world.put("other")
    assert poll.is_waiting
    revision = world.put("k", b"new")
    response = poll.response()
    assert (response.code, response.body, response["ETag"]) == (200, b"new", f'"{revision}"')
    assert world.node(node).watchers == 0


def test_a_key_need_not_exist_yet(world, node):
    poll = Poll(world, node=node)
    assert poll.is_waiting
    world.put("k", b"new")
    assert poll.response().body == b"new"


def test_a_client_that_has_seen_revision_zero_waits_only_while_the_key_is_missing(world):
    poll = Poll(world, headers={"If-None-Match": "0"})
    assert poll.is_waiting
    world.put("k", b"new")
    assert poll.response().body == b"new"
    assert Poll(world, headers={"If-None-Match": "0"}).response().body == b"new"


def test_a_deleted_key_gives_404(world, node):
    world.put("k")
    poll = Poll(world, node=node)
    world.apply(Delete("k"))
    assert poll.response().problem == "key_not_found"


def test_when_the_time_is_up_the_response_is_304(world, node):
    revision = world.put("k")
    poll = Poll(world, "wait=1s", node=node)
    assert poll.is_waiting
    world.pass_time(1.1)
    response = poll.response()
    assert (response.code, response["Minicloud-Revision"]) == (304, f"{revision}")
    assert world.node(node).watchers == 0


def test_a_client_with_an_outdated_copy_gets_the_value_at_once(world, node):
    old = {"If-None-Match": f'"{world.put("k", b"old")}"'}
    world.put("k", b"new")
    assert Poll(world, node=node, headers=old).response().body == b"new"
    world.apply(Delete("k"))
    assert Poll(world, node=node, headers=old).response().code == 404


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    ("name", "is_current", "status"),
    [("If-None-Match", True, 304), ("If-None-Match", False, 200), ("If-Match", True, 304), ("If-Match", False, 412)],
)
def test_when_the_time_is_up_only_a_current_copy_is_confirmed(world, name, is_current, status):
    old, new = world.put("k", b"old"), world.put("k", b"new")
    poll = Poll(world, f"wait=1s&after={new}", headers={name: f'"{new if is_current else old}"'})
    assert poll.is_waiting
    world.pass_time(1.1)
    assert (poll.response().code, poll.response()["ETag"]) == (status, f'"{new}"')


def test_a_change_counts_if_the_time_is_up_before_the_client_is_told(world, monkeypatch):
    """Thousands of clients are told in several turns. A 304 would name the revision of the change, and the client may continue after it."""
    poll = Poll(world, "wait=1s")
    monkeypatch.setattr(Watches, "notify", lambda watches: False)
    world.put("k", b"new")
    world.pass_time(1.1)
    assert poll.response().body == b"new"


def test_after_a_revision_an_earlier_change_counts(world, node):
    first = world.put("k", b"1")
    second = world.put("k", b"2")
    assert Poll(world, f"wait=30s&after={first}", node=node).response().body == b"2"
    poll = Poll(world, f"wait=30s&after={second}", node=node)
    assert poll.is_waiting
    world.apply(Delete("k"))
    assert poll.response().code == 404
    assert Poll(world, f"wait=30s&after={second}", node=node).response().code == 404
    assert Poll(world, f"wait=30s&after={second + 1}", node=node).is_waiting


def test_if_a_deletion_may_have_been_forgotten_the_response_comes_at_once(world, node, monkeypatch):
    start = world.revision()
    monkeypatch.setattr(world.node(node).watch_buffer, "_max_changes", 1)
    world.put("other")
    world.put("other")
    response = Poll(world, f"wait=30s&after={start}", node=node).response()
    assert response.code == 404
    monkeypatch.undo()
    assert Poll(world, f"wait=30s&after={response['Minicloud-Revision']}", node=node).is_waiting


def test_an_unchanged_key_is_waited_for_however_old_it_is(world, monkeypatch):
    revision = world.put("k")
    monkeypatch.setattr(world.node().watch_buffer, "_max_changes", 1)
    world.fill(["a", "b"])
    assert Poll(world, f"wait=30s&after={revision}").is_waiting


def test_a_follower_that_lags_first_catches_up(world):
    follower = world.id_of("follower")
    isolate(world.cluster, follower)
    revision = world.put("k", b"new")
    poll = Poll(world, f"wait=30s&after={revision}", node="follower")
    rejoin(world.cluster, follower)
    world.pass_time(1.0)
    assert poll.is_waiting


def test_a_node_that_is_cut_off_does_not_claim_that_a_key_is_unchanged(world):
    """Otherwise a client that waits for a lock would stay with this node, and never learn that the lock is free."""
    revision = world.put("k", b"old")
    settle(world.cluster)
    isolate(world.cluster, world.id_of("follower"))
    world.put("k", b"new")
    poll = Poll(world, f"wait=1s&after={revision}", node="follower")
    world.pass_time(2.0)
    assert poll.response().code == 503
    assert Poll(world, f"wait=1s&after={revision - 1}&stale", node="follower").response().body == b"old"


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    "target", ["/kv/k?wait={}s&after={}", "/kv/k?wait={}s&min_revision={}", "/v1/kv/k?wait={}s&index={}"]
)
@pytest.mark.parametrize("wait_s", [0.1, 60])
def test_a_node_that_is_cut_off_during_a_wait_never_says_unchanged(world, node, target, wait_s):
    """The short wait ends before the node notices that it is alone. The long one must not last to its end."""
    revision = world.put("k", b"old")
    settle(world.cluster)
    connection = world.connect(node)
    connection.request("GET", target.format(wait_s, revision))
    world.wait_for(lambda: world.node(node).watchers, "the request waits")
    isolate(world.cluster, world.id_of(node))
    world.pass_time(4.0)
    assert connection.response().code >= 500


def test_a_wait_outlasts_an_election(world):
    poll = Poll(world, node="follower")
    isolate(world.cluster, world.id_of("leader"))
    world.pass_time(4.0)
    assert poll.is_waiting


def test_a_client_that_leaves_no_longer_waits(world, node):
    poll = Poll(world, node=node)
    assert world.node(node).watchers == 1
    poll.connection.disconnect()
    assert world.node(node).watchers == 0
    assert not world.servers[world.id_of(node)].application.polls


@pytest.mark.thorough
def test_waiting_clients_make_room_for_others(make_world):
    world = make_world(max_connections=4)
    polls = [Poll(world) for _ in range(4)]
    world.pass_time(6.0)
    assert world.ask("GET", "/kv?count").code == 200
    assert {poll.response().problem for poll in polls if not poll.is_waiting} == {"overloaded"}


def test_a_stopping_node_tells_waiting_clients_to_ask_another(world):
    poll = Poll(world)
    world.servers[world.id_of("leader")].shut_down(10.0)
    assert poll.response().problem == "stopping"


@pytest.mark.parametrize("query", ["after=3", "wait=0s", "wait=x", "wait=1h", "wait=1s&after=x"])
def test_wrong_parameters_are_rejected(world, query):
    assert world.ask("GET", f"/kv/k?{query}").problem == "bad_parameter"


def test_reads_that_wait_have_their_own_route_in_the_metrics(world):
    poll = Poll(world)
    world.put("k")
    poll.response()
    assert [route for method, route, _, _ in world.counts.requests if method == "GET"] == ["/kv/{key}?wait"]


def test_the_value_can_be_json(world):
    poll = Poll(world, "wait=30s&format=json")
    world.apply(Put("k", b"new"))
    assert poll.response().json["value"] == "new"
