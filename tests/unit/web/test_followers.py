"""Writes on a follower are redirected or forwarded to the leader."""

import pytest
from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.logger import formatEvent

from minicloud.http.limits import MEMBER_CONNECTIONS
from minicloud.kv.outcomes import PutDone
from minicloud.node.errors import NotLeader, ProposalLost, ProposalUnresolved
from minicloud.raft.configuration import Configuration, Member
from minicloud.web.limits import FORWARD_MARGIN_S, MAX_FORWARD_RESPONSE_BYTES
from tests.support.memory_http import CURL, encode_request
from tests.unit.web.credentials import BEARER, TOKEN

# Redirects


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_a_write_on_a_follower_is_redirected_to_the_leader(world, method):
    response, leader = world.ask(method, "/kv/a", CURL, b"x", node="follower"), world.member()
    assert response.code == 307
    assert response["Location"] == f"http://{leader.http_addr}/kv/a"
    assert response.json["detail"].startswith("Nothing was written. Follow the redirect to the leader")
    assert (response.json["leader"], response.json["location"]) == (leader.node_id, response["Location"])
    assert response["Minicloud-Leader"] == leader.node_id
    assert world.value("a") is None


@pytest.mark.parametrize(
    "target", ["/kv/a%2Fb//c/..d?timeout=5s&redirect", "/kv/%D0%BA?redirect=1&timeout=1s", "/kv/a;?", "/kv/a%3b;=+"]
)
def test_the_location_has_the_unchanged_path_and_query(world, target):
    response = world.ask("PUT", target, CURL, b"x", node="follower")
    assert response["Location"] == f"http://{world.member().http_addr}{target}"


def test_a_redirected_write_succeeds_on_the_leader(world):
    location = world.ask("PUT", "/kv/a%2Fb?timeout=5s", CURL, b"x", node="follower")["Location"]
    target = location.removeprefix(f"http://{world.member().http_addr}")
    assert world.ask("PUT", target, body=b"x").code == 200
    assert world.value("a/b") == b"x"


def test_a_redirect_replaces_the_host_of_an_absolute_target(world):
    response = world.ask("PUT", "http://127.0.0.1:9002/kv/a?timeout=1s", CURL, b"x", node="follower")
    assert response["Location"] == f"http://{world.member().http_addr}/kv/a?timeout=1s"


def test_the_location_is_https_if_the_cluster_uses_tls(make_world):
    world = make_world(tls=True)
    response = world.ask("PUT", "/kv/a", CURL, b"x", node="follower")
    assert response["Location"] == f"https://{world.member().http_addr}/kv/a"


def test_a_write_without_a_leader_returns_503(world, node):
    world.lose_leader()
    response = world.ask("PUT", "/kv/a", body=b"x", node=node)
    assert (response.code, response.problem, response["Retry-After"]) == (503, "no_leader", "1")


def test_a_node_never_redirects_to_itself(scripted):
    scripted.leader.script.append(NotLeader(scripted.leader.member))
    assert scripted.ask("PUT", "/kv/a", body=b"x").problem == "no_leader"


def test_a_lost_proposal_is_retryable(scripted):
    scripted.leader.script.append(ProposalLost(scripted.follower.member))
    response = scripted.ask("PUT", "/kv/a", body=b"x")
    assert (response.code, response.problem, response.json["retryable"]) == (503, "proposal_lost", True)
    assert response.json["leader"] == "node2"


@pytest.mark.parametrize("size", [5, 500_000])
def test_a_redirect_does_not_wait_for_the_body(world, size):
    connection = world.connect("follower")
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", CURL | {"Content-Length": str(size)}))
    assert connection.responses[0].code == 307


def test_a_client_that_expects_100_continue_is_redirected_instead(world):
    connection = world.connect("follower")
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", CURL | {"Content-Length": "5", "Expect": "100-continue"}))
    assert [response.code for response in connection.responses] == [307]


def test_the_connection_stays_open_after_a_redirect_of_a_small_write(world):
    connection = world.connect("follower")
    for _ in range(2):
        connection.request("PUT", "/kv/a", CURL, b"x")
        assert connection.response().code == 307


@pytest.mark.parametrize(
    ("query", "agent"),
    [("", "curl/7.55.1"), ("", "curl/8.12.0-DEV"), ("", "minicloud-client/0.21"), ("?redirect", "python-httpx/0.28.1")],
)
def test_curl_and_our_clients_are_redirected_and_so_is_a_client_that_asks(world, query, agent):
    assert world.ask("PUT", "/kv/a" + query, {"User-Agent": agent}, b"x", node="follower").code == 307


# Forwarding


@pytest.mark.parametrize(
    "agent",
    [
        *(None, "python-httpx/0.28.1", "Java-http-client/21", "Ruby", "PycURL/7 libcurl/8.5.0"),
        *("curl/8.5.0 isahc/1.7.2", "curl/8.5.0 (my-app)", "curl/8.5.0,isahc/1.7.2", "curl/wrapper", "curl/"),
    ],
)
def test_the_write_of_any_other_client_is_forwarded(world, agent):
    """These clients raise nothing at a 307, so their programs would take it for a success."""
    response = world.ask("PUT", "/kv/a", {} if agent is None else {"User-Agent": agent}, b"x", node="follower")
    assert (response.code, response["Minicloud-Forwarded-By"]) == (200, world.id_of("follower"))
    assert world.value("a") == b"x"


def test_a_write_with_authorization_is_forwarded(make_world):
    """HTTP clients drop this header on a redirect to another port."""
    world = make_world(auth_token=TOKEN)
    response = world.ask("PUT", "/kv/a", BEARER | CURL, b"x", node="follower")
    assert (response.code, response["Minicloud-Forwarded-By"]) == (200, world.id_of("follower"))
    assert world.ask("PUT", "/kv/a?redirect", BEARER, b"x", node="follower").code == 307


def test_a_follower_forwards_on_request(world):
    response = world.ask("PUT", "/kv/a?forward", CURL, b"x", node="follower")
    revision = world.revision()
    assert response.json == {"key": "a", "revision": revision, "created": True}
    assert response["ETag"] == f'"{revision}"'
    assert response["Minicloud-Forwarded-By"] == world.id_of("follower")
    assert response["Minicloud-Node"] == world.id_of("leader")
    assert response["Minicloud-Revision"] == str(revision)
    assert world.value("a") == b"x"


def test_a_follower_forwards_if_that_is_configured(forwarding):
    response = forwarding.ask("PUT", "/kv/a", CURL, b"x", node="other")
    assert response["Minicloud-Forwarded-By"] == forwarding.id_of("other")
    assert forwarding.ask("DELETE", "/kv/a", node="other").json["deleted"] is True


def test_a_request_can_choose_a_redirect_although_forwarding_is_configured(forwarding):
    assert forwarding.ask("PUT", "/kv/a?redirect", body=b"x", node="follower").code == 307


def test_forward_and_redirect_together_are_rejected(world, node):
    assert world.ask("PUT", "/kv/a?forward&redirect", body=b"x", node=node).problem == "bad_parameter"


def test_forward_has_no_effect_on_the_leader(world):
    response = world.ask("PUT", "/kv/a?forward", body=b"x")
    assert response.code == 200
    assert response.get("Minicloud-Forwarded-By") is None


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("size", [0, 1, 70_000, 1024 * 1024])
def test_a_forwarded_body_is_not_changed(forwarding, size):
    value = bytes(i % 251 for i in range(size))
    assert forwarding.ask("PUT", "/kv/a", body=value, node="follower").code == 200
    assert forwarding.value("a") == value


def test_conditions_and_request_id_are_forwarded(forwarding):
    revision = forwarding.put("a")
    headers = {"If-Match": f'"{revision - 1}"', "X-Request-ID": "my-id"}
    response = forwarding.ask("PUT", "/kv/a", headers, b"x", node="follower")
    assert (response.code, response.problem) == (412, "precondition_failed")
    assert response.json["current_revision"] == revision
    assert response["ETag"] == f'"{revision}"'
    assert response.headers["x-request-id"] == ["my-id"]
    assert response["Minicloud-Forwarded-By"] == forwarding.id_of("follower")


def test_the_timeout_is_forwarded(scripted_forwarding):
    scripted_forwarding.ask("PUT", "/kv/a?timeout=3s", body=b"x", node="follower")
    assert scripted_forwarding.leader.calls[-1][2] == 3.0


def test_a_request_is_forwarded_only_once(scripted_forwarding):
    """Two nodes each believe that the other leads."""
    second = scripted_forwarding.cluster.nodes["node3"]
    scripted_forwarding.cluster.elect("node3")
    second.script.append(NotLeader(scripted_forwarding.follower.member))
    response = scripted_forwarding.ask("PUT", "/kv/a", body=b"x", node="follower")
    assert (response.code, response.problem) == (503, "not_leader")
    assert response.json["retryable"] is True
    assert response.json["leader"] == "node2"
    assert response["Minicloud-Node"] == "node3"
    assert scripted_forwarding.network.dialled == ["127.0.0.1:9003"]
    assert scripted_forwarding.cluster.store.get("a") is None


def test_a_forwarded_request_is_not_redirected(world):
    response = world.ask("PUT", "/kv/a", {"Minicloud-Forwarded-From": "node3"}, b"x", node="follower")
    assert (response.code, response.problem) == (503, "not_leader")


def test_if_the_leader_refuses_the_connection_the_error_is_retryable(scripted_forwarding):
    del scripted_forwarding.network.servers["127.0.0.1:9001"]
    response = scripted_forwarding.ask("PUT", "/kv/a", body=b"x", node="follower")
    assert (response.code, response.problem, response.json["retryable"]) == (503, "leader_unreachable", True)
    assert response["Retry-After"] == "1"
    assert scripted_forwarding.network.dialled == ["127.0.0.1:9001"]


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_if_the_connection_to_the_leader_is_lost_the_outcome_is_unknown_and_nothing_is_sent_again(
    scripted_forwarding, method
):
    scripted_forwarding.leader.script.append(Deferred())
    connection = scripted_forwarding.connect("follower")
    connection.request(method, "/kv/a", body=b"x")
    for _ in range(5):
        scripted_forwarding.pump()
    assert len(scripted_forwarding.leader.calls) == 1
    scripted_forwarding.network.links[0][1].serverIO.loseConnection()
    response = connection.response()
    assert (response.code, response.problem, response.json["retryable"]) == (504, "outcome_unknown", False)
    assert len(scripted_forwarding.leader.calls) == 1
    assert scripted_forwarding.network.dialled == ["127.0.0.1:9001"]


def test_if_the_leader_does_not_respond_the_outcome_is_unknown(scripted_forwarding):
    scripted_forwarding.leader.script.append(Deferred())
    connection = scripted_forwarding.connect("follower")
    connection.request("PUT", "/kv/a?timeout=2s", body=b"x")
    for _ in range(5):
        scripted_forwarding.pump()
    scripted_forwarding.clock.advance(1.9 + FORWARD_MARGIN_S)
    assert connection.responses == []
    scripted_forwarding.clock.advance(0.2)
    assert connection.response().problem == "outcome_unknown"


def test_if_the_connection_to_the_leader_times_out_the_error_is_retryable(scripted_forwarding):
    scripted_forwarding.network.silent.add("127.0.0.1:9001")
    connection = scripted_forwarding.connect("follower")
    connection.request("PUT", "/kv/a?timeout=1s", body=b"x")
    scripted_forwarding.clock.advance(1.0 + FORWARD_MARGIN_S)
    response = connection.response()
    assert (response.code, response.problem, response.json["retryable"]) == (503, "leader_unreachable", True)


def test_errors_of_the_leader_are_returned(scripted_forwarding):
    scripted_forwarding.leader.script.append(ProposalUnresolved())
    response = scripted_forwarding.ask("PUT", "/kv/a", body=b"x", node="follower")
    assert (response.code, response.problem) == (504, "outcome_unknown")
    assert response["Minicloud-Forwarded-By"] == "node2"


def test_a_forwarded_write_continues_after_its_client_has_disconnected(scripted_forwarding):
    done = Deferred()
    scripted_forwarding.leader.script.append(done)
    connection = scripted_forwarding.connect("follower")
    connection.request("PUT", "/kv/a", body=b"x")
    for _ in range(5):
        scripted_forwarding.pump()
    connection.disconnect()
    done.callback(PutDone(9, True))
    for _ in range(5):
        scripted_forwarding.pump()
    assert ("PUT", "/kv/{key}", 499) in [labels[:3] for labels in scripted_forwarding.counts.requests]
    assert ("PUT", "/kv/{key}", 200) in [labels[:3] for labels in scripted_forwarding.counts.requests]


def test_connections_to_the_leader_are_reused(scripted_forwarding):
    for _ in range(5):
        assert scripted_forwarding.ask("PUT", "/kv/a", body=b"x", node="follower").code == 200
    assert scripted_forwarding.network.dialled == ["127.0.0.1:9001"]


@pytest.mark.parametrize(("proof", "code"), [("ours", 200), ("", 503)])
def test_members_can_forward_writes_while_all_connections_of_the_leader_are_in_use(make_scripted, proof, code):
    scripted = make_scripted(max_connections=4, member_proof=proof)
    for _ in range(4):
        scripted.ask("GET", "/health")
    assert scripted.ask("PUT", "/kv/a", {"Minicloud-Member-Proof": "a guess"}, b"x").problem == "overloaded"
    client = scripted.connect("follower")
    for _ in range(3 * MEMBER_CONNECTIONS):
        client.request("PUT", "/kv/a?forward", body=b"x")
        assert client.response().code == code
        assert scripted.ask("GET", "/livez").code == 200


def test_the_number_of_concurrent_forwards_is_limited(make_scripted):
    scripted_forwarding = make_scripted(forward_writes=True, max_forwards=20)
    scripted_forwarding.network.silent.add("127.0.0.1:9001")
    for _ in range(20):
        scripted_forwarding.connect("follower").request("PUT", "/kv/a", body=b"x")
    response = scripted_forwarding.ask("PUT", "/kv/a", body=b"x", node="follower")
    assert (response.code, response.problem) == (503, "overloaded")


@pytest.mark.thorough
def test_a_response_of_the_leader_has_a_maximum_size(scripted_forwarding):
    scripted_forwarding.leader.script.append(Deferred())
    connection = scripted_forwarding.connect("follower")
    connection.request("PUT", "/kv/a", body=b"x")
    for _ in range(5):
        scripted_forwarding.pump()
    server = scripted_forwarding.network.links[0][1].serverIO
    server.write(b"HTTP/1.1 200 OK\r\nContent-Length: 99999999\r\n\r\n" + b"x" * (MAX_FORWARD_RESPONSE_BYTES + 1))
    assert connection.response().problem == "outcome_unknown"


def test_the_reason_why_the_leader_is_unreachable_is_returned_and_logged_once(scripted_forwarding, logged):
    del scripted_forwarding.network.servers["127.0.0.1:9001"]
    for _ in range(3):
        response = scripted_forwarding.ask("PUT", "/kv/a", body=b"x", node="follower")
        assert response.json["detail"] == "The leader could not be reached; nothing was sent (connection refused)."
    line = "Forwarding a request to the leader node1 at 127.0.0.1:9001 failed: "
    assert [formatEvent(event) for event in logged] == [line + "connection refused"]
    scripted_forwarding.network.silent.add("127.0.0.1:9001")
    connection = scripted_forwarding.connect("follower")
    connection.request("PUT", "/kv/a?timeout=1s", body=b"x")
    scripted_forwarding.clock.advance(1.0 + FORWARD_MARGIN_S)
    connection.response()
    assert [formatEvent(event) for event in logged[1:]] == [line + "no connection within 2 s"]


# The token


@pytest.fixture
def guarded(make_world):
    return make_world(forward_writes=True, auth_token=TOKEN)


def test_the_token_is_forwarded_to_the_leader(guarded):
    assert guarded.ask("PUT", "/kv/a", BEARER, b"x", node="follower").code == 200


def test_without_the_token_nothing_is_forwarded(guarded):
    assert guarded.ask("PUT", "/kv/a", body=b"x", node="follower").problem == "unauthorized"
    assert guarded.network.dialled == []


@pytest.fixture
def scripted_guarded(make_scripted):
    return make_scripted(forward_writes=True, auth_token=TOKEN)


def test_the_token_is_only_sent_to_members_of_the_committed_configuration(scripted_guarded):
    stranger = evolve(scripted_guarded.leader.member, node_id="node9", http_addr="127.0.0.1:6666")
    scripted_guarded.follower.script.append(NotLeader(stranger))
    response = scripted_guarded.ask("PUT", "/kv/a", BEARER, b"x", node="follower")
    assert (response.code, response.problem, response.json["retryable"]) == (503, "leader_unconfirmed", True)
    assert scripted_guarded.network.dialled == []


def test_the_token_is_not_sent_to_an_uncommitted_address_of_a_member(scripted_guarded):
    assert scripted_guarded.ask("PUT", "/kv/a", BEARER, b"x", node="follower").code == 200
    moved = evolve(scripted_guarded.leader.member, http_addr="127.0.0.1:6666")
    scripted_guarded.cluster.configuration = Configuration((moved, *scripted_guarded.cluster.members[1:]))
    scripted_guarded.cluster.configuration_index = 1000
    scripted_guarded.follower.script.append(NotLeader(moved))
    assert scripted_guarded.ask("PUT", "/kv/a", BEARER, b"x", node="follower").problem == "leader_unconfirmed"
    assert scripted_guarded.network.dialled == ["127.0.0.1:9001"]


def test_an_uncommitted_change_of_another_member_does_not_prevent_forwarding(scripted_guarded):
    added = Member("node4", "127.0.0.1:9014", "127.0.0.1:9004")
    scripted_guarded.cluster.configuration = scripted_guarded.cluster.configuration.with_member(added)
    scripted_guarded.cluster.configuration_index = 1000
    assert scripted_guarded.ask("PUT", "/kv/a", BEARER, b"x", node="follower").code == 200
