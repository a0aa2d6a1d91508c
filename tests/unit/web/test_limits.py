"""Size limits, deadlines and connections."""

import pytest
from twisted.internet.defer import Deferred

from minicloud.http.limits import CHECK_INTERVAL_S, DRAIN_LIMIT_BYTES, MAX_BODY_BYTES, TIMEOUTS_S, Phase
from minicloud.kv.outcomes import PutDone
from tests.support.memory_http import encode_request

LIMIT = 1000
CHUNKED = {"Transfer-Encoding": "chunked"}


@pytest.fixture
def small(make_scripted):
    return make_scripted(max_value_bytes=LIMIT)


def chunk(data):
    return b"%x\r\n%b\r\n" % (len(data), data)


def pass_time(scripted, seconds):
    """Let time pass in steps, so that each check of the deadlines runs in time."""
    for _ in range(int(seconds / CHECK_INTERVAL_S)):
        scripted.clock.advance(CHECK_INTERVAL_S)
    scripted.clock.advance(seconds % CHECK_INTERVAL_S)


# Bodies


@pytest.mark.parametrize("size", [0, 1, LIMIT - 1, LIMIT])
def test_a_value_up_to_the_limit_is_stored(small, size):
    assert small.ask("PUT", "/kv/a", body=b"x" * size).code == 200
    connection = small.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/b", CHUNKED) + (chunk(b"x" * size) if size else b"") + b"0\r\n\r\n")
    assert connection.response().code == 200
    assert len(small.cluster.store.get("b").value) == size


def assert_too_large(response):
    assert (response.code, response.problem) == (413, "value_too_large")
    assert response.json["max_value_bytes"] == LIMIT
    assert "max_value_bytes" in response.json["detail"]
    assert response["Connection"] == "close"


def test_a_larger_value_is_rejected_before_its_body_arrives(small, node):
    connection = small.connect(node)
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": str(LIMIT + 1)}))
    assert_too_large(connection.response())
    assert small.leader.calls == small.follower.calls == []


def test_a_chunked_value_is_rejected_as_soon_as_it_is_too_large(small):
    connection = small.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", CHUNKED) + chunk(b"x" * LIMIT))
    assert connection.responses == []
    connection.send(chunk(b"x"))
    assert_too_large(connection.response())
    connection.send(chunk(b"x" * 100) + b"0\r\n\r\n" + encode_request("PUT", "/kv/a", body=b"smuggled"))
    assert connection.closing
    assert small.leader.calls == []
    assert len(connection.responses) == 1


def test_bodies_of_other_requests_have_a_maximum_size(scripted):
    too_much = b"{" + b" " * MAX_BODY_BYTES
    response = scripted.ask("POST", "/raft/join", {"Content-Type": "application/json"}, too_much)
    assert (response.code, response.problem) == (413, "body_too_large")
    assert scripted.ask("DELETE", "/kv/a", body=too_much).code == 413
    assert scripted.ask("GET", "/kv/a", body=too_much).code == 413


def test_a_body_without_a_meaning_is_ignored(scripted):
    assert scripted.ask("DELETE", "/kv/a", body=b"x" * 100).code == 200
    assert scripted.ask("GET", "/health", body=b"x" * 100).body == b"OK"


def test_all_bodies_together_have_a_maximum_size(small):
    server = small.servers["node1"]
    server.max_body_bytes = 2 * LIMIT
    half = encode_request("PUT", "/kv/a", {"Content-Length": str(LIMIT)}) + b"x" * (LIMIT - 1)
    waiting = [small.connect(), small.connect()]
    for connection in waiting:
        connection.methods.append("PUT")
        connection.send(half)
    response = small.ask("PUT", "/kv/b", body=b"x" * 10)
    assert (response.code, response.problem) == (503, "overloaded")
    connection = small.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/b", CHUNKED) + chunk(b"x" * 10))
    assert connection.response().problem == "overloaded"
    waiting[0].send(b"x")
    assert waiting[0].response().code == 200
    waiting[1].disconnect()
    assert small.ask("PUT", "/kv/b", body=b"x" * 10).code == 200
    assert server.body_bytes == 0


def test_large_bodies_leave_room_for_small_ones(scripted):
    size = 10_000
    scripted.servers[scripted.id_of("leader")].max_body_bytes = 16 * size
    for _ in range(15):
        scripted.leader.script.append(Deferred())
        scripted.connect().request("PUT", "/kv/a", body=b"x" * size)
    assert scripted.ask("PUT", "/kv/a", body=b"x" * size).problem == "overloaded"
    assert scripted.ask("PUT", "/kv/lock", body=b"holder").code == 200


def test_a_body_counts_until_the_response_is_sent(small):
    done = Deferred()
    small.leader.script.append(done)
    connection = small.connect()
    connection.request("PUT", "/kv/a", body=b"x" * 500)
    assert small.servers["node1"].body_bytes == 500
    done.callback(PutDone(9, True))
    assert connection.response().code == 200
    assert small.servers["node1"].body_bytes == 0


# Expect: 100-continue


def test_a_client_that_expects_100_continue_gets_it(scripted):
    connection = scripted.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": "5", "Expect": "100-Continue"}))
    assert [response.code for response in connection.responses] == [100]
    connection.send(b"12345")
    assert connection.response().code == 200


def test_a_client_that_expects_100_continue_gets_the_error_instead(small):
    connection = small.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": str(LIMIT + 1), "Expect": "100-continue"}))
    assert [response.code for response in connection.responses] == [413]
    assert connection.closing


def test_a_client_that_sends_too_much_after_100_continue_can_read_the_error(small):
    connection = small.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {**CHUNKED, "Expect": "100-continue"}))
    connection.send(chunk(b"x" * (LIMIT + 1)))
    assert [response.code for response in connection.responses] == [100, 413]
    assert not connection.closing
    connection.send(b"0\r\n\r\n")
    assert connection.closing


def test_a_request_without_a_body_gets_no_100_continue(scripted):
    response = scripted.ask("PUT", "/kv/a", {"Expect": "100-continue"})
    assert response.code == 200


# Rejected bodies are read to the end


def rejected(scripted):
    connection = scripted.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": str(DRAIN_LIMIT_BYTES * 4)}))
    assert connection.response().code == 413
    return connection


def test_a_rejected_body_has_a_deadline(scripted):
    connection = rejected(scripted)
    pass_time(scripted, TIMEOUTS_S[Phase.DRAINING] - CHECK_INTERVAL_S)
    connection.send(b"x" * 1000)
    assert not connection.closing
    pass_time(scripted, 2 * CHECK_INTERVAL_S)
    assert connection.closing


def test_a_rejected_body_has_a_maximum_size(scripted):
    connection = rejected(scripted)
    for _ in range(DRAIN_LIMIT_BYTES // 1_000_000):
        connection.send(b"x" * 1_000_000)
    assert not connection.closing
    connection.send(b"x" * 1_000_000)
    assert connection.closing


# Deadlines


def test_a_slow_header_times_out(scripted):
    connection = scripted.connect()
    connection.send(b"GET /kv/a HTTP/1.1\r\n")
    for second in range(int(TIMEOUTS_S[Phase.HEAD]) - 1):
        scripted.clock.advance(1)
        connection.send(b"X-%d: 1\r\n" % second)
    assert not connection.closing
    pass_time(scripted, 1 + CHECK_INTERVAL_S)
    assert connection.closing
    response = connection.responses[0]
    assert (response.code, response.problem, response["Connection"]) == (408, "request_timeout", "close")


def test_a_slow_body_times_out(scripted):
    connection = scripted.connect()
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": "1000"}))
    for _ in range(int(TIMEOUTS_S[Phase.BODY]) - 1):
        scripted.clock.advance(1)
        connection.send(b"x")
    assert not connection.closing
    pass_time(scripted, 1 + CHECK_INTERVAL_S)
    assert connection.closing
    assert connection.responses[0].problem == "request_timeout"
    connection.disconnect()
    assert scripted.servers["node1"].body_bytes == 0


def test_an_idle_connection_is_closed_without_a_response(scripted):
    silent, used = scripted.connect(), scripted.connect()
    used.request("GET", "/health")
    pass_time(scripted, TIMEOUTS_S[Phase.IDLE] - CHECK_INTERVAL_S)
    assert not silent.closing
    pass_time(scripted, 2 * CHECK_INTERVAL_S)
    assert silent.closing
    assert used.closing
    assert silent.transport.value() == b""
    assert len(used.responses) == 1


def test_each_request_extends_the_idle_time(scripted):
    connection = scripted.connect()
    for _ in range(3):
        pass_time(scripted, TIMEOUTS_S[Phase.IDLE] - 2 * CHECK_INTERVAL_S)
        connection.request("GET", "/health")
        assert connection.response().code == 200


def test_a_pending_request_only_has_its_own_timeout(scripted):
    done = Deferred()
    scripted.leader.script.append(done)
    connection = scripted.connect()
    connection.request("PUT", "/kv/a?timeout=300s", body=b"x")
    pass_time(scripted, 290)
    assert not connection.closing
    done.callback(PutDone(9, True))
    assert connection.response().code == 200


def test_a_connection_that_does_not_close_is_aborted(scripted):
    connection = scripted.connect()
    pass_time(scripted, TIMEOUTS_S[Phase.IDLE] + CHECK_INTERVAL_S)
    assert connection.closing
    assert not connection.transport.aborted
    pass_time(scripted, TIMEOUTS_S[Phase.CLOSING] + CHECK_INTERVAL_S)
    assert connection.transport.aborted


def test_the_deadlines_still_work_after_a_fault(scripted, monkeypatch):
    connection = scripted.connect()

    def broken(connection):
        raise RuntimeError("a fault")

    with monkeypatch.context() as patch:
        patch.setattr("minicloud.http.connection.Connection.expire", broken)
        with pytest.raises(RuntimeError):  # a reactor logs it and continues
            pass_time(scripted, TIMEOUTS_S[Phase.IDLE] + CHECK_INTERVAL_S)
    assert not connection.closing
    pass_time(scripted, CHECK_INTERVAL_S)
    assert connection.closing


def test_without_connections_there_is_no_timer(scripted):
    connection = scripted.connect()
    connection.disconnect()
    pass_time(scripted, 2 * CHECK_INTERVAL_S)
    assert scripted.clock.getDelayedCalls() == []


# Malformed requests


@pytest.mark.parametrize(
    "data",
    [
        b"nonsense\r\n\r\n",
        b"GET /kv/a HTTP/2.0\r\n\r\n",
        b"G\x00T /kv/a HTTP/1.1\r\n\r\n",
        b"GET /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: x\r\n\r\n",
        b"PUT /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: " + b"9" * 5000 + b"\r\n\r\n",
        b"PUT /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: " + b"0" * 5000 + b"1\r\n\r\nx",
        b"PUT /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nTransfer-Encoding: gzip\r\n\r\n",
        b"PUT /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    ],
)
def test_a_malformed_request_is_rejected_and_the_connection_closed(scripted, data):
    """The tests of HTTP have more examples."""
    connection = scripted.connect()
    connection.send(data)
    response = connection.responses[0]
    assert (response.code, response.problem, response["Connection"]) == (400, "bad_request", "close")
    assert response["Minicloud-Node"] == "node1"
    assert connection.closing
    connection.send(b"GET /health HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
    assert len(connection.responses) == 1
    assert scripted.leader.calls == []


@pytest.mark.parametrize(
    "data",
    [
        b"GET /" + b"a" * 20_000,
        b"GET /" + b"a" * 20_000 + b" HTTP/1.1\r\n",
        b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\nX: " + b"a" * 20_000,
        b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n" + b"".join(b"X-%d: %b\r\n" % (n, b"a" * 1000) for n in range(20)),
        b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n" + b"".join(b"X%d: 1\r\n" % n for n in range(600)) + b"\r\n",
    ],
)
def test_a_header_that_is_too_large_is_rejected(scripted, data):
    connection = scripted.connect()
    connection.send(data)
    response = connection.responses[0]
    assert (response.code, response.problem) == (431, "header_too_large")
    assert connection.closing
    assert len(connection.responses) == 1


def test_malformed_requests_are_counted(scripted):
    scripted.connect().send(b"nonsense\r\n\r\n")
    assert scripted.counts.requests == [("other", "unmatched", 400, 0.0)]


# Keep-alive and pipelining


def test_a_connection_serves_many_requests(scripted):
    connection = scripted.connect()
    for n in range(20):
        connection.request("PUT", f"/kv/{n}", body=b"%d" % n)
        assert connection.response().code == 200
    assert not connection.closing


def test_pipelined_requests_get_their_responses_in_order(scripted):
    connection = scripted.connect()
    connection.methods = ["PUT", "GET", "HEAD", "DELETE", "GET", "GET"]
    connection.send(
        encode_request("PUT", "/kv/a", body=b"1")
        + encode_request("GET", "/kv/a")
        + encode_request("HEAD", "/kv/a")
        + encode_request("DELETE", "/kv/a")
        + encode_request("GET", "/kv/a")
        + encode_request("GET", "/health")
    )
    assert [response.code for response in connection.responses] == [200, 200, 200, 200, 404, 200]


def test_a_pipelined_request_waits_for_the_one_before(scripted):
    done = Deferred()
    scripted.leader.script.append(done)
    connection = scripted.connect()
    connection.request("PUT", "/kv/a", body=b"1")
    connection.request("GET", "/health")
    assert connection.responses == []
    done.callback(PutDone(9, True))
    assert [response.code for response in connection.responses] == [200, 200]


@pytest.mark.thorough
def test_thousands_of_requests_can_be_pipelined(scripted):
    """They must not need a deep stack."""
    connection = scripted.connect()
    connection.methods = ["GET"] * 3000
    connection.send(encode_request("GET", "/health") * 3000)
    assert len(connection.responses) == 3000


@pytest.mark.parametrize("value", ["close", "Close", "keep-alive, close", "close,x"])
def test_a_client_can_request_that_the_connection_is_closed(scripted, value):
    connection = scripted.connect()
    connection.request("GET", "/health", {"Connection": value})
    assert connection.response()["Connection"] == "close"
    assert connection.closing


def test_pipelined_reads_wait_while_the_client_does_not_read(scripted):
    """Otherwise, the buffer would contain a whole value for each of them."""
    scripted.put("a", b"x" * 100_000)
    connection = scripted.connect()
    write, output = connection.transport.write, connection.protocol.output

    def full(data):
        write(data)
        output.pauseProducing()

    connection.transport.write = full
    connection.methods = ["GET"] * 50
    connection.send(encode_request("GET", "/kv/a") * 50)
    assert len(scripted.leader.calls) == 2  # the PUT, and one GET
    for _ in range(2):
        output.resumeProducing()
    assert len(connection.responses) == 1
    output.resumeProducing()
    assert len(scripted.leader.calls) == 3
    connection.transport.write = write
    output.resumeProducing()
    assert len(connection.responses) == 50


# Connections


def test_health_checks_metrics_and_members_are_served_while_all_connections_are_in_use(make_scripted):
    scripted = make_scripted(max_connections=4)
    for _ in range(4):
        scripted.ask("GET", "/health")
    assert scripted.ask("GET", "/kv/a").problem == "overloaded"
    for path in ("/health", "/livez", "/readyz", "/metrics", "/raft/status", "/cluster/status", "/cluster/members"):
        assert scripted.ask("GET", path).code == 200
    assert scripted.ask("POST", "/raft/join", {"Content-Type": "application/json"}, b"{}").problem == "bad_body"


def test_requests_after_connection_close_are_ignored(scripted):
    connection = scripted.connect()
    connection.request("GET", "/health", {"Connection": "close"})
    connection.send(encode_request("GET", "/health"))
    assert len(connection.responses) == 1
