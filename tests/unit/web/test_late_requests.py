"""A proxy's kernel delivers a request long after its client has given up."""

import pytest

from minicloud.http.limits import CHECK_INTERVAL_S
from minicloud.node.contact import MIN_LOST_AFTER_S
from minicloud.raft.messages import AppendEntries
from minicloud.web.middleware.late_requests import SILENT_S
from tests.sim.stage import Traffic, elect, isolate, rejoin, settle
from tests.support.memory_http import HEAD_END, encode_request
from tests.unit.web.backups import NDJSON, download, restore

pytestmark = pytest.mark.forwarding

LOST_S = MIN_LOST_AFTER_S + CHECK_INTERVAL_S + 0.1
"""By then, a node without a leader has closed its silent connections."""

ARRIVED = {
    "nothing": lambda request: 0,
    "half the head": lambda request: 10,
    "the head": lambda request: request.index(HEAD_END) + len(HEAD_END),
    "most of the body": lambda request: len(request) - 1,
}
"""How many bytes of a request arrive before its path is cut."""

each_cut = pytest.mark.parametrize("arrived", ARRIVED)
each_node = pytest.mark.parametrize("role", ["leader", "follower"])


class StuckRequest:
    """A request on a connection that has been used before. Only its beginning has arrived."""

    def __init__(self, world, role, arrived, method, target, headers, body):
        self.connection = world.connect(role)
        self.connection.request("GET", "/livez")
        self.connection.response()
        self.connection.methods.append(method)
        request = encode_request(method, target, headers, body)
        count = ARRIVED[arrived](request)
        self._rest = request[count:]
        if count:
            self.connection.send(request[:count])
        for _ in range(20):
            world.pump()

    def finish(self):
        """Deliver the rest, and return the response."""
        self.connection.send(self._rest)
        return self.connection.response()


@pytest.mark.medium(but_first=2)
@each_cut
@each_node
def test_a_lost_machine_that_returns_carries_out_nothing_old(world, role, arrived):
    stuck = StuckRequest(world, role, arrived, "PUT", "/kv/a", {}, b"older")
    isolate(world.cluster, world.id_of(role))
    world.pass_time(LOST_S)
    world.put("a", b"newer", node="other")
    rejoin(world.cluster, world.id_of(role))
    settle(world.cluster)
    assert stuck.finish().problem == "request_timeout"
    settle(world.cluster)
    assert world.value("a") == b"newer"


@pytest.mark.medium
def test_a_node_without_a_leader_keeps_only_the_connections_that_are_in_use(world):
    world.put("a")
    settle(world.cluster)
    isolate(world.cluster, world.id_of("follower"))
    busy = world.connect("follower")
    for _ in range(6):
        busy.request("GET", "/kv/a?stale")
        assert busy.response().code == 200
        world.pass_time(1.0)
    assert world.node("follower").has_lost_leader
    world.pass_time(SILENT_S + CHECK_INTERVAL_S)  # Its machine may have gone off the network only now.
    assert busy.closing
    rejoin(world.cluster, world.id_of("follower"))
    settle(world.cluster)


@pytest.mark.medium
def test_an_election_closes_no_connection(world):
    connections = [world.connect(role) for role in ("leader", "follower", "other")]
    world.pass_time(SILENT_S)
    elect(world.cluster, world.id_of("other"))
    world.pass_time(LOST_S)
    assert not any(connection.closing for connection in connections)


@each_cut
@each_node
def test_a_restore_cannot_arrive_after_its_repetition(world, role, arrived):
    world.put("host")
    backup = download(world)
    stuck = StuckRequest(world, role, arrived, "POST", "/raft/restore?replace", NDJSON, backup)
    assert restore(world, backup, node="other").code == 200
    world.put("order", b"paid")
    assert stuck.finish().problem in ("request_timeout", "restore_lost")
    settle(world.cluster)
    assert world.value("order") == b"paid"


def test_a_follower_that_has_not_heard_of_the_repetition_does_not_forward_a_late_restore(world):
    world.put("host")
    backup = download(world)
    stuck = StuckRequest(world, "follower", "nothing", "POST", "/raft/restore?replace", NDJSON, backup)
    traffic = Traffic(world.cluster)
    traffic.hold(AppendEntries, target=world.id_of("follower"))
    assert restore(world, backup).code == 200
    world.put("order", b"paid")
    world.cluster.clock.call_in(0.2, traffic.release)
    assert stuck.finish().problem == "request_timeout"
    settle(world.cluster)
    world.cluster.network.script = None
    assert world.value("order") == b"paid"


@pytest.mark.medium
@each_node
def test_a_restore_disturbs_no_other_connection(world, role):
    silent = world.connect(role)
    world.put("host")
    backup = download(world)
    assert restore(world, backup).code == 200
    world.pass_time(SILENT_S + CHECK_INTERVAL_S)
    assert silent.transport.value() == b""
    silent.request("PUT", "/kv/order", {}, b"paid")
    assert silent.response().code == 200
    silent.request("POST", "/raft/restore?replace", NDJSON, backup)
    assert silent.response().code == 200


@each_node
@pytest.mark.parametrize(("seen", "status"), [("after", 200), ("before", 408), ("9" * 19, 408), ("new", 408)])
def test_on_an_old_connection_a_restore_must_prove_that_it_follows_the_previous_one(world, role, seen, status):
    of_proxy = world.connect(role)
    revisions = {"before": world.put("host")}
    backup = download(world)
    revisions["after"] = restore(world, backup).json["revision"]
    of_proxy.request(
        "POST", "/raft/restore?replace", NDJSON | {"Minicloud-Sent-After": str(revisions.get(seen, seen))}, backup
    )
    assert of_proxy.response().code == status


def test_a_follower_that_lags_takes_a_second_restore_right_after_the_first(world):
    world.put("host")
    backup = download(world)
    settle(world.cluster)
    traffic = Traffic(world.cluster)
    traffic.hold(AppendEntries, target=world.id_of("follower"))
    world.cluster.clock.call_in(0.2, traffic.release)
    assert [restore(world, backup, node="follower").code for _ in range(2)] == [200, 200]
    world.cluster.network.script = None
