"""How a stopping server ends its connections."""

from twisted.internet.defer import Deferred

from minicloud.http.limits import STOP_LINGER_S
from minicloud.kv.outcomes import PutDone

GRACE_S = 10.0


def shut_down(scripted):
    fired = []
    scripted.servers["node1"].shut_down(GRACE_S).addCallback(fired.append)
    return fired


def test_without_connections_the_server_stops_at_once(scripted):
    assert shut_down(scripted) == [None]
    assert scripted.clock.getDelayedCalls() == []


def test_idle_connections_are_closed_after_a_short_time(scripted):
    connection = scripted.connect()
    connection.request("GET", "/health")
    stopped = shut_down(scripted)
    scripted.clock.advance(STOP_LINGER_S - 0.01)
    assert not connection.closing
    scripted.clock.advance(0.02)
    assert connection.closing
    assert stopped == []
    connection.disconnect()
    assert stopped == [None]
    assert scripted.clock.getDelayedCalls() == []


def test_a_request_on_an_idle_connection_is_still_served(scripted):
    connection = scripted.connect()
    stopped = shut_down(scripted)
    connection.request("GET", "/health")
    response = connection.response()
    assert (response.code, response["Connection"]) == (200, "close")
    assert connection.closing
    connection.disconnect()
    assert stopped == [None]
    assert scripted.clock.getDelayedCalls() == []


def test_pending_requests_are_finished(scripted):
    done = Deferred()
    scripted.leader.script.append(done)
    connection = scripted.connect()
    connection.request("PUT", "/kv/a", body=b"x")
    stopped = shut_down(scripted)
    assert not connection.closing
    done.callback(PutDone(9, True))
    response = connection.response()
    assert (response.code, response["Connection"]) == (200, "close")
    assert connection.closing
    connection.disconnect()
    assert stopped == [None]


def test_the_server_waits_for_the_rest_of_a_header(scripted):
    connection = scripted.connect()
    connection.methods.append("GET")
    connection.send(b"GET /health HTTP/1.1\r\nHo")
    shut_down(scripted)
    scripted.clock.advance(STOP_LINGER_S + 1)
    connection.send(b"st: 127.0.0.1\r\n\r\n")
    response = connection.response()
    assert (response.code, response["Connection"]) == (200, "close")
    assert connection.closing


def test_the_server_waits_for_the_rest_of_a_body(scripted):
    connection = scripted.connect()
    connection.methods.append("PUT")
    connection.send(b"PUT /kv/a HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 3\r\n\r\nab")
    shut_down(scripted)
    assert not connection.closing
    connection.send(b"c")
    assert connection.response().code == 200
    assert connection.closing


def test_requests_that_take_too_long_are_aborted(scripted):
    scripted.leader.script.append(Deferred())
    connection = scripted.connect()
    connection.request("PUT", "/kv/a", body=b"x")
    stopped = shut_down(scripted)
    scripted.clock.advance(GRACE_S - 0.1)
    assert not connection.transport.aborted
    scripted.clock.advance(0.2)
    assert connection.transport.aborted
    connection.disconnect()
    assert stopped == [None]


def test_new_connections_are_rejected(scripted):
    scripted.connect().request("PUT", "/kv/a", body=b"x")
    shut_down(scripted)
    late = scripted.connect()
    assert late.closing
    assert late.responses[0].code == 503


def test_the_application_is_closed_when_the_server_has_stopped(scripted):
    calls = []
    scripted.servers["node1"].application.close = lambda: calls.append(True)
    connection = scripted.connect()
    shut_down(scripted)
    assert calls == []
    connection.disconnect()
    assert calls == [True]


def test_a_server_can_be_stopped_twice(scripted):
    connection = scripted.connect()
    first, second = shut_down(scripted), shut_down(scripted)
    connection.disconnect()
    assert first == second == shut_down(scripted) == [None]
