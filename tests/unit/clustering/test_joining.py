"""How a node asks to join a cluster."""

import json
from itertools import pairwise

import pytest
from twisted.web.http_headers import Headers

from minicloud.clustering import member_client
from minicloud.clustering.joining import FIRST_DELAY_S, JOINED_CHECK_S, MAX_DELAY_S
from minicloud.http.outgoing import fetch
from minicloud.http.outgoing.sender import ClientResponse, NoResponse, NotSent, Sender
from minicloud.node.conditions import NodeCondition
from tests.support.scripted_servers import Network, raw
from tests.unit.clustering.startup import ADDED, A, B, Startup, bootstrapping


def test_a_request_to_join_has_the_addresses_and_the_token() -> None:
    startup = Startup()
    startup.others.join = {A: ADDED}
    startup.start()
    (request,) = startup.others.join_requests
    assert (request.method, request.target) == ("POST", "/raft/join")
    assert dict(request.headers)["Content-Type"] == "application/json"
    assert json.loads(request.body) == {
        "node_id": "node1",
        "raft_addr": "10.0.0.1:9011",
        "http_addr": "kv.example:9001",
        "voter": True,
        "instance_id": "an-instance",
    }
    assert startup.others.tokens == {("GET", ""), ("POST", "t0ken")}, "a request for the status has no token"


def test_a_member_does_not_ask_to_join() -> None:
    startup = bootstrapping().start()
    startup.advance(60)
    assert startup.others.join_attempts == []


@pytest.mark.parametrize("failure", [503, 401, NotSent("connection refused"), NoResponse("no response within 15 s")])
def test_a_node_asks_the_next_member_if_one_does_not_add_it(failure: object) -> None:
    startup = Startup()
    startup.others.join = {A: failure, B: ADDED}
    startup.start()
    assert [base for _, base in startup.others.join_attempts] == [A, B]


@pytest.mark.parametrize("later", [ADDED, 503])
def test_a_refused_token_is_remembered_until_the_next_attempt(later: int) -> None:
    startup = Startup()
    startup.others.join = {A: 401}
    assert startup.start().runner.control.conditions.problem(NodeCondition.WRONG_TOKEN)
    startup.others.join = {A: later}
    startup.advance(1)
    assert not startup.runner.control.conditions.problem(NodeCondition.WRONG_TOKEN)


@pytest.mark.parametrize(
    ("failure", "shown"),
    [
        (NotSent("its TLS certificate is not trusted"), "not trusted"),
        (NoResponse("closed"), "https://"),
        (NoResponse("closed"), "not its Raft port"),
        (421, "421"),
    ],
)
def test_the_status_says_why_a_node_cannot_join_until_that_is_fixed(failure: object, shown: str) -> None:
    startup = Startup(join_url=(A,))
    startup.others.join = {A: failure}
    problem = startup.start().node.status().problem
    assert f"cannot join. {A}: " in problem
    assert shown in problem
    startup.others.join = {A: 503}
    startup.advance(1)
    assert startup.node.status().problem is None


def test_the_delay_between_attempts_doubles_up_to_a_limit() -> None:
    startup = Startup(join_url=(A,))
    startup.others.join = {A: 503}
    startup.start().advance(60)
    gaps = [later - earlier for earlier, later in pairwise(when for when, _ in startup.others.join_attempts)]
    assert gaps[:4] == pytest.approx([FIRST_DELAY_S * factor for factor in (1, 2, 4, 8)], abs=0.051)
    assert gaps[-1] == pytest.approx(MAX_DELAY_S, abs=0.1)


def test_jitter_shortens_delays_by_half_at_most() -> None:
    startup = Startup(join_url=(A,), chance=1.0)
    startup.others.join = {A: 503}
    startup.start().advance(FIRST_DELAY_S * 0.49, step=0.001)
    assert len(startup.others.join_attempts) == 1
    startup.advance(FIRST_DELAY_S * 0.02, step=0.001)
    assert len(startup.others.join_attempts) == 2


def test_an_added_node_asks_again_if_no_leader_contacts_it() -> None:
    startup = Startup()
    startup.others.join = {A: ADDED}
    startup.start().advance(JOINED_CHECK_S * 1.1)
    assert len(startup.others.join_attempts) == 2


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("response", [503, "silence"])
def test_stopping_cancels_the_attempt_to_join(response: object, captured_log) -> None:
    startup = Startup(join_url=(A,))
    startup.others.join = {A: response}
    startup.start()
    startup.lifecycle.stop()
    startup.lifecycle.stop()
    startup.advance(100)
    assert len(startup.others.join_attempts) == 1
    assert captured_log("minicloud.identity.participation") == []


def test_only_changed_responses_are_logged(captured_log) -> None:
    startup = Startup(join_url=(A,))
    for response in (ADDED, 503, ADDED):
        startup.others.join = {A: response}
        if not startup.others.join_attempts:
            startup.start()
        startup.advance(30)
    assert [line.split(" ", 4)[:4] for line in captured_log("minicloud.identity.member_client")] == [
        [A, "has", "added", "this"],
        [A, "did", "not", "add"],
        [A, "has", "added", "this"],
    ]


def test_a_repeated_failure_is_logged_once(captured_log) -> None:
    startup = Startup()
    startup.others.join = {A: 503}
    startup.start().advance(30)
    assert captured_log("minicloud.identity.member_client") == [
        "http://a:1 did not add this node to the cluster: status 503: this is a 503; trying again",
        "http://b:2 did not add this node to the cluster: connection refused; trying again",
    ]


@pytest.mark.logs_failure(of=[ZeroDivisionError])
def test_an_internal_error_ends_the_attempts_and_is_logged(captured_log) -> None:
    startup = Startup()
    startup.others.join = {A: ZeroDivisionError()}
    startup.start()
    assert captured_log("minicloud.identity.participation") == ["stopped trying to join the cluster"]


@pytest.mark.parametrize("server", ["a:1", "[::1]:1", "project_node-1:1", "[fe80::1%eth0]:1"])
def test_invalid_responses_do_not_end_the_attempts(monkeypatch: pytest.MonkeyPatch, server: str) -> None:
    for module in (fetch, member_client):
        monkeypatch.setattr(module, "MAX_DOCUMENT_BYTES", 1000)
    network, name = Network(), server.strip("[").replace("]", "")
    network.serve(name, raw(200, b"[]"), raw(200, b"x" * 1001), raw(200, b"<html>"), always=raw(204))
    startup = Startup(
        join_url=(f"http://{server}",), sender=Sender(network.clock, network.agent()), clock=network.clock
    )
    startup.start()
    for _ in range(200):
        network.advance(0.01)
    assert network.requests()[:4] == [
        f"GET {name}/cluster/status",
        f"POST {name}/raft/join",
        f"POST {name}/raft/join",
        f"POST {name}/raft/join",
    ]


@pytest.mark.parametrize(
    "invalid", [(503, {}), "[]", "{}", '{"node_id": "n", "cluster_id": 7, "peers": []}', "<html>", "[" * 100_000]
)
def test_an_invalid_status_counts_as_no_response(invalid: object) -> None:
    startup = bootstrapping(join_url=(A,))

    async def fetch(*_, **limits) -> ClientResponse:
        code, body = (503, b"{}") if isinstance(invalid, tuple) else (200, str(invalid).encode())
        return ClientResponse(A, code, Headers(), body)

    startup.others.fetch = fetch
    startup.start()
    assert startup.storage.identity.cluster_id == ""
    assert "may be in one, but does not respond" in startup.node.status().problem


@pytest.mark.parametrize(("path", "shown"), [("", "(status 404: No /cluster/status)"), ("/s3cret", "(status 404)")])
def test_the_status_does_not_quote_the_path_of_a_join_url(path: str, shown: str) -> None:
    startup = bootstrapping(join_url=(A + path,))

    async def fetch(*_, **limits) -> ClientResponse:
        return ClientResponse(A, 404, Headers(), json.dumps({"detail": f"No {path}/cluster/status"}).encode())

    startup.others.fetch = fetch
    problem = startup.start().node.status().problem
    assert shown in problem
    assert "s3cret" not in problem


def test_a_member_that_rejects_one_token_is_asked_with_the_next() -> None:
    startup = Startup()
    startup.context.members.use_tokens(["new", "old"])
    startup.others.join = {A: 401, B: 503}
    startup.start()
    assert [server for _, server in startup.others.join_attempts] == [A, A, B]
    assert {("POST", "new"), ("POST", "old")} <= startup.others.tokens
