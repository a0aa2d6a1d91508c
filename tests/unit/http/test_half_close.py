"""A client that closes its sending side still gets its responses (RFC 9112, section 9.6)."""

import pytest
from twisted.internet.defer import Deferred

from minicloud.http.messages import Response, StreamedResponse
from tests.support.memory_http import encode_request, parse_response


@pytest.mark.parametrize("seconds", [0, 3, 30])
def test_a_late_response_arrives_unchanged(stage, seconds):
    late = Deferred()
    stage.echo.routes[b"/late"] = lambda request: late
    connection = stage.exchange(encode_request("GET", "/late") + encode_request("GET", "/next"), ["GET", "GET"])
    connection.protocol.readConnectionLost()
    stage.pass_time(seconds)
    assert not connection.closing
    assert bool(connection.transport.value()) == bool(seconds), "only a write shows whether the client is gone"
    late.callback(Response(200, b"late"))
    assert connection.response().body == b"GET /next"
    assert connection.responses[0].body == b"late"
    assert [response.head[:17] for response in connection.responses] == [b"HTTP/1.1 200 OK\r\n"] * 2
    assert connection.closing


def test_requests_that_wait_for_a_later_turn_are_served(stage, monkeypatch):
    monkeypatch.setattr(stage.server.turns, "has_time", lambda: False)
    connection = stage.exchange(encode_request("GET", "/") * 5, ["GET"] * 5)
    connection.protocol.readConnectionLost()
    assert connection.response().code == 200
    assert connection.closing


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"PUT / HTTP/1.1\r\n",
        encode_request("PUT", "/", body=b"whole")[:-1],
        encode_request("PUT", "/", {"Transfer-Encoding": "chunked"}) + b"1\r\nx\r\n",
    ],
)
def test_an_incomplete_request_is_not_served(stage, data):
    connection = stage.exchange(data)
    connection.protocol.readConnectionLost()
    assert connection.closing
    assert not stage.echo.served


def test_a_stream_goes_on_with_fillers(stage):
    streams = []
    stage.echo.routes[b"/"] = lambda request: StreamedResponse(200, begin=streams.append, filler=b".")
    connection = stage.exchange(encode_request("GET", "/"))
    stage.pass_time(5)
    connection.protocol.readConnectionLost()
    stage.pass_time(2)
    streams[0].write(b"news")
    assert parse_response(connection.transport.value()).body == b"...news"
    assert not connection.closing
