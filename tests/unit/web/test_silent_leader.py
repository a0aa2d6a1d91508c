"""A follower does not redirect to a leader whose heartbeats are overdue. It holds the request."""

import pytest

from minicloud.node import leader_waits
from tests.sim.stage import ELECTION_S, Traffic, isolate
from tests.support.memory_http import CURL, encode_request
from tests.unit.web.credentials import JSON

pytestmark = pytest.mark.own_cluster

OVERDUE_S = 0.1
"""Two heartbeats of the simulated cluster."""

WRITES = {
    "put": ("PUT", "/kv/a", {}, b"1"),
    "large put": ("PUT", "/kv/a", {}, b"1" * 100_000),
    "delete": ("DELETE", "/kv/b", {}, None),
    "delete of a prefix": ("DELETE", "/kv?prefix=b", {}, None),
    "transaction": ("POST", "/txn", JSON, b'{"then":[{"put":{"key":"a","value":"1"}}]}'),
    "import": ("POST", "/kv", {"Content-Type": "application/x-ndjson"}, b'{"key":"a","value":"1"}\n'),
    "lock": ("POST", "/locks/job?ttl=1m", {}, b"1"),
    "new lease": ("POST", "/leases?ttl=1m", {}, b""),
}


def send(world, method, target, headers, body, client=CURL):
    connection = world.connect("follower")
    connection.request(method, target, headers | client, body)
    return connection


def freeze_leader(world, successor):
    """Freeze the leader until its heartbeats are overdue. Only ``successor`` can be elected."""
    Traffic(world.cluster).only_candidate(world.id_of(successor))
    process = world.cluster.process(world.id_of("leader"))
    process.stop_acting()
    world.pass_time(OVERDUE_S)
    return process


def redirected_to(connection):
    response = connection.response()
    assert response.code == 307
    return response.json["leader"]


def test_a_healthy_follower_redirects_at_once_at_any_moment(world):
    for _ in range(40):
        assert len(send(world, *WRITES["put"]).responses) == 1
        world.pass_time(0.003)


def test_each_write_is_redirected_to_the_new_leader(world):
    freeze_leader(world, "other")
    connections = [send(world, *write) for write in WRITES.values()]
    assert {redirected_to(connection) for connection in connections} == {world.id_of("other")}


def test_each_write_of_another_client_is_forwarded_to_the_new_leader(world):
    freeze_leader(world, "other")
    responses = [connection.response() for connection in [send(world, *write, client={}) for write in WRITES.values()]]
    assert {response.code for response in responses} == {200}
    assert world.value("a", "other") == b"1"


def test_each_write_is_carried_out_if_the_follower_is_elected(world):
    freeze_leader(world, "follower")
    connections = [send(world, *write) for write in WRITES.values()]
    assert {connection.response().code for connection in connections} == {200}
    assert world.value("a", "follower") == b"1"


def test_a_leader_that_speaks_again_gets_the_write(world):
    leader = freeze_leader(world, "other")
    connection = send(world, *WRITES["put"])
    world.pass_time(0.05)
    assert connection.responses == []
    leader.act_again()
    world.pass_time(0.05)
    assert [response.json["leader"] for response in connection.responses] == [world.id_of("leader")]


@pytest.mark.parametrize(("timeout", "held_s"), [("700ms", 0.7), ("5m", 2.9)])
def test_without_a_leader_the_hold_ends_at_the_timeout_or_when_the_leader_is_lost(world, timeout, held_s):
    isolate(world.cluster, world.id_of("follower"))
    world.pass_time(OVERDUE_S)
    connection = send(world, "PUT", f"/kv/a?timeout={timeout}", {}, b"1")
    world.pass_time(held_s - 0.1)
    assert connection.responses == []
    world.pass_time(0.15)
    assert [response.problem for response in connection.responses] == ["no_leader"]


def test_a_held_write_is_dropped_if_its_client_leaves(world):
    world.put("b")
    freeze_leader(world, "follower")
    for name in ("put", "delete"):
        send(world, *WRITES[name]).disconnect()
    assert send(world, "PUT", "/kv/c", {}, b"1").response().code == 200
    assert (world.value("a", "follower"), world.value("b", "follower")) == (None, b"value")


def test_a_node_that_stops_ends_the_hold(world):
    freeze_leader(world, "other")
    connection = send(world, *WRITES["put"])
    world.cluster.process(world.id_of("follower")).runner.stop()
    assert [response.problem for response in connection.responses] == ["stopping"]


def test_many_held_writes_are_spread_over_ticks(world, monkeypatch):
    monkeypatch.setattr(leader_waits, "MAX_ENDED", 2)
    freeze_leader(world, "other")
    connections = [send(world, *WRITES["put"]) for _ in range(5)]
    connections[0].response()
    assert [len(connection.responses) for connection in connections] == [1, 1, 0, 0, 0]
    assert redirected_to(connections[-1]) == world.id_of("other")


def test_a_write_is_also_held_if_the_leader_falls_silent_while_its_body_arrives(world):
    """The head arrives on the leader, which then hands over to a node that freezes."""
    cluster = world.cluster
    connection = world.connect("leader")
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", CURL | {"Content-Length": "1"}))
    world.node("leader").transfer(world.id_of("follower"), 2.0)
    cluster.until(lambda: world.node("leader").leader_id == world.id_of("follower"), ELECTION_S)
    cluster.process(world.id_of("follower")).stop_acting()
    world.pass_time(OVERDUE_S)
    connection.send(b"1")
    assert redirected_to(connection) in (world.id_of("leader"), world.id_of("other"))
