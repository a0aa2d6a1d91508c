"""The leader's machine is lost, and its connections stay open. No forwarded request waits for it."""

import json

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol

from minicloud.kv.commands import GrantLease, RevokeLease
from minicloud.kv.outcomes import PutDone
from minicloud.node.admission import too_old
from minicloud.node.errors import NotLeader, Overloaded
from tests.sim.stage import ELECTION_S, settle
from tests.support.memory_http import encode_request
from tests.unit.web.credentials import JSON, TOKEN, new_token

pytestmark = pytest.mark.forwarding

LINES = {"Content-Type": "application/x-ndjson"}
FOLLOWERS = ("follower", "other")

WRITES = {
    "put": ("PUT", "/kv/a", {}, b"1"),
    "large put": ("PUT", "/kv/a", {}, b"1" * 100_000),
    "transaction": ("POST", "/txn", JSON, b'{"then":[{"put":{"key":"a","value":"1"}}]}'),
    "import": ("POST", "/kv", LINES, b'{"key":"a","value":"1"}\n'),
    "wait for a lock": ("POST", "/locks/a?ttl=1m", {}, b"1"),
    "new lease": ("POST", "/leases?ttl=1m", {}, b""),
}


@pytest.fixture
def scripted(scripted_forwarding):
    return scripted_forwarding


def send(world, *request, node="follower"):
    connection = world.connect(node)
    connection.request(*request)
    return connection


def wait(world, seconds):
    """Deliver all data before and after this time."""
    for pause_s in (seconds, 0):
        for _ in range(10):
            world.pump()
        world.pass_time(pause_s)


def lose_machine(world, accepts_connections=True):
    """A frozen machine still accepts connections. One that has dropped off the network does not."""
    address = world.member().http_addr
    world.network.servers[address] = Factory.forProtocol(Protocol)
    if not accepts_connections:
        world.network.silent.add(address)
    world.cluster.process(world.id_of("leader")).stop_acting()


def wait_for_new_leader(world):
    wait(world, 0)
    outdated = (None, world.id_of("leader"))
    world.cluster.until(lambda: world.node("follower").leader_id not in outdated, ELECTION_S)


@pytest.mark.parametrize(("is_sent", "code"), [(True, "outcome_unknown"), (False, "leader_unreachable")])
def test_each_write_fails_soon_after_the_election_and_is_not_repeated(world, is_sent, code):
    lose_machine(world, accepts_connections=is_sent)
    connections = [send(world, *write) for write in WRITES.values()]
    connections += [send(world, *WRITES["put"]) for _ in range(3)]  # These share a batch.
    wait_for_new_leader(world)
    wait(world, 1.6)
    assert [[response.problem for response in each.responses] for each in connections] == [[code]] * len(connections)
    assert world.value("a", "follower") is None
    assert not list(world.node("follower").store.leases)


@pytest.mark.parametrize(("is_sent", "status", "value"), [(True, 500, None), (False, 200, b"1")])
def test_a_write_of_consul_goes_to_the_new_leader_only_if_it_was_not_sent(world, is_sent, status, value):
    lose_machine(world, accepts_connections=is_sent)
    connection = send(world, "PUT", "/v1/kv/a", {}, b"1")
    wait_for_new_leader(world)
    wait(world, 1.7)
    wait(world, 0.2)
    assert [response.code for response in connection.responses] == [status]
    assert world.value("a", "follower") == value


def test_a_body_that_keeps_arriving_does_not_prolong_the_wait(world):
    connection = world.connect("follower")
    connection.methods.append("POST")
    connection.send(encode_request("POST", "/raft/restore?replace", LINES | {"Transfer-Encoding": "chunked"}))
    world.wait_for(lambda: world.network.links, "the follower has connected to the leader")
    lose_machine(world)
    wait_for_new_leader(world)
    for _ in range(4):
        assert connection.responses == []
        connection.send(b"1\r\n \r\n")
        wait(world, 0.4)
    assert [response.problem for response in connection.responses] == ["outcome_unknown"]


@pytest.mark.parametrize("is_sent", [True, False])
def test_renewals_succeed_both_on_the_new_leader_and_on_its_follower(world, is_sent):
    lease = world.ask("POST", "/leases?ttl=20s").json["id"]
    session = json.loads(world.ask("PUT", "/v1/session/create", body=b'{"TTL":"10s"}').body)["ID"]
    settle(world.cluster)
    lose_machine(world, accepts_connections=is_sent)
    targets = (f"/leases/{lease}", f"/v1/session/renew/{session}")
    connections = [send(world, "PUT", target, node=node) for target in targets for node in FOLLOWERS]
    wait_for_new_leader(world)
    wait(world, 1.6)
    wait(world, 0.2)
    assert [[response.code for response in each.responses] for each in connections] == [[200]] * 4
    node = world.node("follower")
    assert [node.ends_in(each) > 19 for each in node.store.leases] == [True, True]


# The exact times, and the rarer orders of events


def hanging_put(scripted, leader="leader"):
    """Return the connection of a write, and the Deferred with which its leader finishes it."""
    outcome = Deferred()
    scripted.node(leader).script.append(outcome)
    connection = send(scripted, *WRITES["put"])
    wait(scripted, 0)
    return connection, outcome


def test_a_former_leader_has_time_to_finish_which_begins_when_another_is_known(scripted):
    connection, outcome = hanging_put(scripted)
    scripted.lose_leader()
    wait(scripted, 5)
    scripted.cluster.elect("node3")
    wait(scripted, 1.45)
    outcome.callback(PutDone(9, created=True))
    assert connection.response().code == 200


def test_each_former_leader_has_its_own_time(scripted):
    first, _ = hanging_put(scripted)
    scripted.cluster.elect("node3")
    second, _ = hanging_put(scripted, "node3")
    wait(scripted, 1)
    scripted.cluster.elect("node1")
    third, _ = hanging_put(scripted)
    for expected in ([1, 0, 0], [1, 1, 0], [1, 1, 0]):
        wait(scripted, 0.8)
        assert [len(each.responses) for each in (first, second, third)] == expected


def test_a_write_to_the_new_leader_may_be_sent_before_the_node_reports_that_leader(scripted):
    scripted.cluster.leader = scripted.member("other")
    connection, _ = hanging_put(scripted, "other")
    scripted.cluster.elect("node3")
    wait(scripted, 5)
    assert connection.responses == []


def test_a_request_that_is_still_connecting_names_the_new_leader(scripted):
    scripted.network.silent.add(scripted.member().http_addr)
    connection = send(scripted, *WRITES["put"])
    scripted.cluster.elect("node3")
    wait(scripted, 1.5)
    (response,) = connection.responses
    assert (response.problem, response.json["leader"]) == ("leader_unreachable", "node3")


def test_a_waiting_batch_is_not_sent_to_a_former_leader(scripted):
    hanging_put(scripted)
    batched = [send(scripted, *WRITES["put"]) for _ in range(2)]
    scripted.cluster.elect("node3")
    assert [each.response().problem for each in batched] == ["leader_unreachable"] * 2
    assert len(scripted.leader.calls) == 1


def hanging_renewal(scripted, timeout="10s"):
    lease = scripted.cluster.apply(GrantLease(60_000)).lease
    scripted.leader.script.append(Deferred())
    connection = send(scripted, "PUT", f"/leases/{lease}?timeout={timeout}")
    wait(scripted, 0)
    return connection, lease


@pytest.mark.parametrize("new_leader", ["node2", "node3"])
@pytest.mark.parametrize("refusal", [Overloaded(1), NotLeader(None), None], ids=["overloaded", "deposed", "silent"])
def test_if_the_second_renewal_fails_the_outcome_is_unknown_within_the_timeout(scripted, new_leader, refusal):
    connection, _ = hanging_renewal(scripted, "3s")
    scripted.node(new_leader).script.append(refusal or Deferred())
    scripted.cluster.elect(new_leader)
    wait(scripted, 1.5)
    wait(scripted, 1.5)
    assert scripted.node(new_leader).script == []
    assert [response.problem for response in connection.responses] == ["outcome_unknown"]


@pytest.mark.parametrize("new_leader", ["node2", "node3"])
def test_the_second_renewal_reports_a_lease_that_has_ended(scripted, new_leader):
    connection, lease = hanging_renewal(scripted)
    scripted.cluster.apply(RevokeLease(lease))
    scripted.cluster.elect(new_leader)
    wait(scripted, 1.5)
    assert connection.response().problem == "lease_not_found"


def test_the_second_renewal_carries_its_token_to_the_check_for_revocations(make_scripted):
    scripted = make_scripted(auth_token=TOKEN)
    app = new_token(scripted, "app")
    lease = scripted.ask("POST", "/leases?ttl=1m", app).json["id"]
    scripted.leader.script.append(Deferred())
    send(scripted, "PUT", f"/leases/{lease}?timeout=10s", app)
    wait(scripted, 0)
    attributions = []

    def propose(_command, _timeout_s, attribution):
        attributions.append(attribution)
        return Deferred()

    scripted.follower.propose = propose
    scripted.cluster.elect("node2")
    wait(scripted, 1.5)
    assert [each.token.name for each in attributions] == ["app"]


def test_a_leader_that_is_elected_again_after_a_power_loss_counts_as_a_new_one(scripted):
    put, _ = hanging_put(scripted)
    renewal, _ = hanging_renewal(scripted)
    scripted.follower.term += 1
    scripted.cluster.elect("node1")
    wait(scripted, 1.5)
    assert [response.code for response in put.responses + renewal.responses] == [504, 200]


def test_a_renewal_is_not_repeated_after_its_timeout(scripted):
    connection, _ = hanging_renewal(scripted, "1s")
    scripted.cluster.elect("node3")
    wait(scripted, 1.5)
    assert connection.response().problem == "outcome_unknown"
    assert scripted.node("node3").calls == []


def test_a_renewal_is_not_repeated_after_a_pause_of_the_follower(scripted):
    def refuse(has_begun):
        raise too_old()

    connection, _ = hanging_renewal(scripted)
    scripted.follower.check_age = refuse
    scripted.cluster.elect("node2")
    wait(scripted, 1.5)
    assert connection.response().problem == "outcome_unknown"
    assert len(scripted.follower.calls) == 1
