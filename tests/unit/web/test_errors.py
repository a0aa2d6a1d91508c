import gc

import pytest
from twisted.internet.defer import Deferred

from minicloud.http.messages import json_line
from minicloud.http.problems import Code, Problem
from minicloud.kv.outcomes import PutDone
from minicloud.node import errors
from minicloud.node.errors import NodeStopping, Overloaded, ProposalUnresolved
from minicloud.node.instruments import Operations
from minicloud.web.request import KvRequest


@pytest.mark.parametrize(
    ("error", "code", "problem", "retryable"),
    [
        (ProposalUnresolved(), 504, "outcome_unknown", False),
        (Overloaded(10_000), 503, "overloaded", True),
        (NodeStopping(), 503, "stopping", True),
    ],
    ids=["unknown", "overloaded", "stopping"],
)
def test_errors_of_a_write_have_their_own_responses(scripted, error, code, problem, retryable):
    scripted.leader.script.append(error)
    response = scripted.ask("PUT", "/kv/a", body=b"x")
    assert (response.code, response.problem, response.json["retryable"]) == (code, problem, retryable)
    if code == 503:
        assert response["Retry-After"] == "1"


def test_every_error_of_the_node_has_a_code_and_an_explanation():
    special = {errors.NotLeader: [None], errors.ProposalLost: [None], errors.StoreFull: [9, 9, "n"]}
    special |= {errors.TransferFailed: ["d", True], errors.ChangesCompacted: [7]}
    for kind in errors.NodeError.__subclasses__():
        document = kind(*special.get(kind, [7, 7])).document()
        assert document["code"] in list(Code), kind
        assert document["detail"], kind


def test_a_problem_of_a_newer_node_is_relayed_whole():
    said = Code.BAD_LINE("It is bad.", line=3).document() | {"code": "new", "type": "urn:minicloud:problem:new"}
    assert Problem.relayed(json_line(said)).amended(written=2).document() == said | {"written": 2}


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_removed_node_responds_with_removed_and_not_with_no_leader(scripted, method):
    scripted.lose_leader()
    assert scripted.ask(method, "/kv/a", node="follower").problem == "no_leader"
    scripted.follower.state = "Removed"
    response = scripted.ask(method, "/kv/a", node="follower")
    assert (response.code, response.problem) == (503, "removed")
    assert "ask a member" in response.json["detail"]


@pytest.mark.parametrize("is_async", [True, False])
@pytest.mark.logs_failure(of=[AssertionError, ZeroDivisionError])
def test_an_unexpected_error_returns_500_without_a_traceback_and_is_logged(scripted, logged, is_async):
    if is_async:
        scripted.leader.script.append(ZeroDivisionError("secret detail"))
    else:

        def propose(command, timeout_s):
            raise ZeroDivisionError("secret detail")

        scripted.leader.propose = propose
    response = scripted.ask("PUT", "/kv/a", {"X-Request-ID": "find-me"}, b"x")
    assert (response.code, response.problem) == (500, "internal_error")
    assert b"secret detail" not in response.body
    assert b"Traceback" not in response.body
    failures = [event for event in logged if "log_failure" in event]
    assert [event["request_id"] for event in failures] == ["find-me"]


def test_a_write_continues_after_its_client_has_disconnected(scripted, logged):
    cancelled = []
    done = Deferred(cancelled.append)
    scripted.leader.script.append(done)
    connection = scripted.connect()
    connection.request("PUT", "/kv/a", body=b"x")
    connection.disconnect()
    assert cancelled == []
    done.callback(PutDone(9, True))
    assert logged == []
    assert scripted.counts.operations == Operations(puts=1)
    assert [labels[:3] for labels in scripted.counts.requests] == [("PUT", "/kv/{key}", 499)]


def test_an_error_after_the_client_has_disconnected_is_not_logged(scripted, logged):
    done = Deferred()
    scripted.leader.script.append(done)
    connection = scripted.connect()
    connection.request("PUT", "/kv/a", body=b"x")
    connection.disconnect()
    done.errback(ProposalUnresolved())
    assert logged == []


def test_a_client_that_disconnects_during_its_request_is_not_logged(scripted, logged):
    connection = scripted.connect()
    connection.send(b"PUT /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 100\r\n\r\nabc")
    connection.disconnect()
    assert logged == []
    assert scripted.leader.calls == []
    assert scripted.servers["node1"].body_bytes == 0


def test_requests_are_not_logged(scripted, logged):
    scripted.put("a")
    scripted.ask("GET", "/kv/a")
    assert logged == []


@pytest.mark.logs_failure(of=[OSError])
def test_a_response_that_cannot_be_sent_is_logged(scripted, logged):
    done = Deferred()
    scripted.leader.script.append(done)
    connection = scripted.connect()
    connection.request("PUT", "/kv/a", body=b"x")

    def write(data):
        raise OSError("no transport")

    connection.transport.write = write
    done.callback(PutDone(9, True))
    assert [type(event["log_failure"].value) for event in logged] == [OSError]


@pytest.mark.medium
@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize(
    ("method", "headers", "problem", "code"),
    [
        ("GET", {}, "", 404),
        ("PUT", {"If-Match": "x"}, "", 400),
        ("PUT", {"If-Match": '"1"'}, "", 412),
        ("PUT", {}, "suspended", 503),
        ("GET", {}, "suspended", 503),
    ],
)
def test_a_failed_request_is_freed_without_the_garbage_collector(world, monkeypatch, method, headers, problem, code):
    """Hundreds of requests can fail between two collections, and each may have a body of megabytes."""
    monkeypatch.setattr(world.node()._driver.conditions, "rejection", problem)
    gc.disable()
    try:
        assert world.ask(method, "/kv/freed", headers).code == code
        assert not [each for each in gc.get_objects() if type(each) is KvRequest and each.key == "freed"]
    finally:
        gc.enable()
