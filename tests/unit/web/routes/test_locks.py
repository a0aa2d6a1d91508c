"""The routes with which clients queue for a lock."""

import re
import uuid

import pytest

from minicloud.metrics.gauges import NodeGauges
from minicloud.node.errors import NotLeader
from minicloud.web.middleware import released_tickets
from tests.support.memory_http import CURL

pytestmark = pytest.mark.forwarding

LOCK = "/locks/job?ttl=1m"


def take(world):
    return world.ask("POST", LOCK, body=b"first").json["fence"]


def release(world, fence):
    assert world.ask("DELETE", f"/kv/job?fence={fence}").json["deleted"]


def waiters(world):
    return len(world.node().store.queues)


def queue(world, query="", node="leader", value=b"next"):
    """Return the connection of a request that has joined the queue."""
    before, connection = waiters(world), world.connect(node)
    connection.request("POST", LOCK + query, (), value)
    world.wait_for(lambda: waiters(world) > before, "it queues")
    return connection


def test_waiters_are_served_in_order_at_three_log_entries_each(world):
    fence, before = take(world), world.revision()
    nodes = ["follower", "leader", "other", "leader"]
    connections = [queue(world, node=node, value=b"%d" % number) for number, node in enumerate(nodes)]
    gauges = {
        metric.name: metric.samples for metric in NodeGauges(world.node(), world.node()._driver.storage).collect()
    }
    assert (gauges["kv_lock_waiters"][0].value, gauges["kv_leases"][0].value) == (4, 0)
    for number, connection in enumerate(connections):
        release(world, fence)
        fence = connection.response().json["fence"]
        assert world.value("job") == b"%d" % number
    assert world.revision() - before <= 3 * len(nodes) + 1  # one checkpoint
    assert world.ask("GET", "/kv/job?format=json").json["lock"] is True


def test_a_forwarded_wait_outlasts_the_timeout_for_the_cluster(world):
    fence = take(world)
    connection = queue(world, "&timeout=100ms", "follower")
    world.pass_time(2.5)
    release(world, fence)
    assert connection.response().code == 200


@pytest.mark.parametrize("wait", ["0", "50ms"])
def test_without_a_ticket_the_place_ends_with_the_wait(world, node, wait):
    take(world)
    response = world.ask("POST", f"{LOCK}&wait={wait}", node=node)
    assert (response.problem, response.json["queued"]) == ("lock_taken", False)
    world.pass_time(0.1)
    assert waiters(world) == 0


def test_a_client_that_disconnects_leaves_the_queue(world, node):
    take(world)
    queue(world, node=node).disconnect()
    world.wait_for(lambda: not waiters(world), "it leaves")


def test_a_client_that_closes_its_side_leaves_the_queue(world):
    take(world)
    connection = queue(world)
    list(world.servers[world.id_of("leader")].connections)[-1].readConnectionLost()
    assert connection.response().problem == "bad_request"
    world.wait_for(lambda: not waiters(world), "it leaves")


def test_a_lock_that_comes_after_the_client_has_gone_is_released(world):
    before, connection = world.revision(), world.connect()
    connection.request("POST", LOCK, (), b"x")
    connection.disconnect()
    world.pass_time(0.1)
    assert (world.revision() >= before + 2, world.value("job")) == (True, None)


def test_a_ticket_keeps_its_place_over_requests_and_an_election(world):
    fence = take(world)
    for ticket in "ab":
        assert world.ask("POST", f"{LOCK}&ticket={ticket}&wait=0").json["queued"]
    transfer = b'{"node_id":"%b"}' % world.id_of("other").encode()
    assert world.ask("POST", "/raft/transfer", {"Content-Type": "application/json"}, transfer).code == 204
    release(world, fence)
    assert world.ask("POST", f"{LOCK}&ticket=b&wait=50ms").problem == "lock_taken"
    (fence,) = {world.ask("POST", f"{LOCK}&ticket=a&mode=resume", node="follower").json["fence"] for _ in range(2)}
    assert world.ask("DELETE", "/locks/job?ticket=b").json["deleted"] is False
    assert world.ask("DELETE", "/locks/job?ticket=a").json["deleted"] is True
    assert world.ask("POST", f"{LOCK}&ticket=b&mode=resume").json["queued"] is False


def test_a_key_that_never_expires_says_so_at_once(world, node):
    world.put("job")
    response = world.ask("POST", LOCK, node=node)
    assert response.json["permanent"] and "never expires" in response.json["detail"]
    assert waiters(world) == 0


def test_a_follower_redirects_any_key(make_world):
    world = make_world()
    response = world.ask("POST", "/locks/a/../b?ttl=1s", CURL, node="follower")
    assert response["Location"] == f"http://{world.member().http_addr}/locks/a%2F..%2Fb?ttl=1s"


def test_waiters_leave_room_to_forward_writes(make_world):
    world = make_world(forward_writes=True, max_forwards=2)
    take(world)
    queue(world, node="follower")
    assert world.ask("POST", LOCK, node="follower").problem == "overloaded"
    world.put("a", node="follower")


def test_waiters_leave_room_on_the_leader_for_writes_and_free_locks(make_world):
    world = make_world(max_connections=11)
    take(world)
    for _ in range(3):
        queue(world)
    assert world.ask("POST", LOCK).problem == "overloaded"
    assert world.ask("POST", "/locks/free?ttl=1m").code == 200
    world.put("a")


def test_a_stopping_node_ends_the_waits(world, node):
    take(world)
    connection = queue(world, node=node)
    world.servers[world.id_of(node)].shut_down(5.0)
    assert connection.response().problem == "stopping"
    world.wait_for(lambda: not waiters(world), "it leaves")


def test_bad_parameters_are_rejected(world):
    for query in ("", "ttl=0", "ttl=1s&wait=6m", "ttl=1s&ticket=a+b", "ttl=1s&mode=resume", "ttl=1s&fence=a:1"):
        assert world.ask("POST", f"/locks/job?{query}").problem == "bad_parameter"
    assert world.ask("POST", "/locks/?ttl=1s").problem == "invalid_key"
    assert "fence" in world.ask("DELETE", "/locks/job").json["detail"]


@pytest.mark.parametrize(("query", "left_s"), [("&wait=2s", 1.5), ("", 299.5)])
def test_a_redirect_to_a_new_leader_has_the_time_that_is_left(make_world, query, left_s):
    world = make_world()
    take(world)
    connection = queue(world, query + "&redirect")
    world.pass_time(0.5)
    world.node()._parts.waiters.fail_all(NotLeader(world.member("other")))
    (wait,) = re.findall(r"&wait=([0-9.]+)s", connection.response()["Location"])
    assert float(wait) == pytest.approx(left_s, abs=0.2)


SINGLE_USE = {"Minicloud-Ticket": "single-use"}

RELEASES = {
    "with the fence": ("DELETE", "/kv/job?fence={fence}", {}),
    "with the ticket": ("DELETE", "/locks/job?ticket={ticket}", {}),
    "at the end of a minimum time": ("PUT", "/kv/job?ttl=5s&fence={fence}", {"Minicloud-Ticket": "released"}),
}


@pytest.fixture
def ticket():
    return uuid.uuid4().hex


def attempt(world, ticket, headers=SINGLE_USE, node="leader"):
    return world.ask("POST", f"{LOCK}&wait=0&ticket={ticket}", headers, b"", node=node)


@pytest.mark.parametrize("how", RELEASES)
def test_a_released_ticket_is_refused_only_if_it_is_for_a_single_use(world, node, ticket, how):
    method, target, headers = RELEASES[how]
    fence = attempt(world, ticket, node=node).json["fence"]
    assert world.ask(method, target.format(fence=fence, ticket=ticket), headers, b"", node=node).code == 200
    released = world.node().store.get("job")
    late = attempt(world, ticket, node=node)
    assert (late.problem, late.json["queued"]) == ("lock_taken", False)
    assert world.node().store.get("job") == released
    assert attempt(world, ticket, {}, node).code == 200


def test_a_late_attempt_is_refused_while_the_release_is_being_committed(world, ticket):
    fence = attempt(world, ticket).json["fence"]
    releasing = world.connect()
    releasing.request("DELETE", f"/kv/job?fence={fence}")
    assert attempt(world, ticket).problem == "lock_taken"
    assert releasing.response().json["deleted"]


def test_a_late_attempt_does_not_queue_a_waiter_that_has_left(world, ticket):
    take(world)
    assert attempt(world, ticket).json["queued"]
    world.ask("DELETE", f"/locks/job?ticket={ticket}")
    assert not attempt(world, ticket).json["queued"]
    assert waiters(world) == 0


@pytest.mark.parametrize(
    ("method", "target"),
    [
        ("DELETE", "/kv/job"),
        ("DELETE", "/kv/job?fence=job:1"),
        ("DELETE", "/kv/other?fence={}"),
        ("PUT", "/kv/job?ttl=1m&fence={}"),
    ],
    ids=["an operator's delete", "a former holder's release", "another key's delete", "a renewal"],
)
def test_only_its_own_release_uses_a_ticket_up(world, ticket, method, target):
    world.ask(method, target.format(attempt(world, ticket).json["fence"]), body=b"")
    assert attempt(world, ticket).code == 200


def test_only_the_newest_released_tickets_are_remembered(world, monkeypatch):
    monkeypatch.setattr(released_tickets, "MAX_TICKETS", 2)
    for ticket in "abc":
        release(world, attempt(world, ticket).json["fence"])
    assert [attempt(world, ticket).code for ticket in "cba"] == [409, 409, 200]
