"""Streamed request and response bodies."""

from functools import partial

import pytest
from twisted.internet.defer import Deferred

from minicloud.http.limits import MAX_UNREAD_BYTES, TIMEOUTS_S, Phase
from minicloud.http.messages import Response, StreamedResponse
from minicloud.http.output import PieceSender
from minicloud.http.problems import Code
from tests.support.memory_http import encode_request

CHUNKED = {"Transfer-Encoding": "chunked"}


def streaming_to(receive):
    def begin(request):
        request.streams_body, request.on_body = True, receive

    return begin


@pytest.fixture
def importing(stage):
    """A server whose PUT /import reads its body as a stream."""
    stage.pieces, stage.done, stage.requests = [], Deferred(), []

    def begin(request):
        request.streams_body, request.on_body = True, stage.pieces.append

    def respond(request):
        stage.requests.append(request)
        return stage.done

    stage.echo.begins[b"/import"], stage.echo.routes[b"/import"] = begin, respond
    return stage


def test_the_application_receives_each_piece_of_a_body_as_it_arrives(importing):
    connection = importing.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/import", {"Content-Length": str(10**9), "Expect": "100-continue"}))
    assert [response.code for response in connection.responses] == [100]
    connection.send(b"first")
    connection.send(b"second")
    assert importing.pieces == [b"first", b"second"]
    assert importing.server.body_bytes == 0


def test_after_the_end_of_a_body_the_connection_can_be_used_again(importing):
    connection = importing.connect()
    connection.methods += ["PUT", "GET"]
    connection.send(encode_request("PUT", "/import", CHUNKED) + b"3\r\nabc\r\n0\r\n\r\n" + encode_request("GET", "/"))
    assert importing.pieces == [b"abc", b""]
    assert connection.responses == []
    importing.done.callback(Response(204))
    assert [response.code for response in connection.responses] == [204, 200]


def test_an_application_can_pause_the_client(importing):
    connection = importing.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/import", {"Content-Length": str(4 * MAX_UNREAD_BYTES)}))
    (request,) = importing.requests
    request.pause_body(True)
    connection.send(b"x" * 2 * MAX_UNREAD_BYTES)
    assert importing.pieces == []
    assert connection.transport.producerState == "paused"
    request.pause_body(False)
    importing.clock.advance(0)
    assert sum(map(len, importing.pieces)) == 2 * MAX_UNREAD_BYTES
    assert connection.transport.producerState == "producing"


def test_an_application_that_pauses_at_the_last_piece_does_not_stop_the_next_request(importing):
    """Forwarding pauses the client while the leader's connection is full, and does not resume it after the end."""

    def receive(piece):
        importing.requests[0].pause_body(True)

    importing.echo.begins[b"/import"] = streaming_to(receive)
    connection = importing.connect()
    connection.methods += ["PUT", "GET"]
    connection.send(encode_request("PUT", "/import", {"Content-Length": "5"}))
    connection.send(b"12345")
    importing.done.callback(Response(204))
    connection.send(encode_request("GET", "/"))
    assert [response.code for response in connection.responses] == [204, 200]


def test_a_streamed_request_is_cancelled_when_its_client_disconnects(importing):
    cancelled = []
    importing.done = Deferred(cancelled.append)
    connection = importing.connect()
    connection.send(encode_request("PUT", "/import", {"Content-Length": "10"}) + b"12345")
    connection.disconnect()
    assert cancelled == [importing.done]


@pytest.mark.parametrize("is_paused", [False, True])
def test_after_an_early_response_the_rest_of_the_body_is_read_and_the_connection_closes(importing, is_paused):
    """Otherwise the client would get a reset instead of the response, for example if a restore cannot be forwarded."""
    connection = importing.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/import", {"Content-Length": str(2 * MAX_UNREAD_BYTES)}))
    importing.requests[0].pause_body(is_paused)
    connection.send(b"x" * (MAX_UNREAD_BYTES + 1))
    importing.done.callback(Response(400))
    assert (connection.response().code, connection.response()["Connection"]) == (400, "close")
    assert connection.transport.producerState == "producing"
    assert not connection.closing
    connection.send(b"x" * (MAX_UNREAD_BYTES - 1))
    assert connection.closing


def test_a_streamed_body_has_a_deadline_between_its_pieces(importing):
    connection = importing.connect()
    connection.send(encode_request("PUT", "/import", {"Content-Length": "1000"}))
    for _ in range(5):
        importing.pass_time(TIMEOUTS_S[Phase.BODY] - 2)
        connection.send(b"x")
    assert not connection.closing
    importing.pass_time(TIMEOUTS_S[Phase.BODY] + 2)
    assert connection.closing


def test_an_application_can_reject_a_request_in_the_middle_of_its_body(importing):
    def begin(request):
        request.streams_body, request.on_body = True, receive

    def receive(piece):
        if piece == b"bad":
            raise Code.BAD_REQUEST("line 1 is bad")

    importing.done = Deferred(lambda _: importing.pieces.append("cancelled"))
    importing.echo.begins[b"/import"] = begin
    connection = importing.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/import", {"Content-Length": "10"}) + b"good")
    connection.send(b"bad")
    assert connection.response().json["detail"] == "line 1 is bad"
    assert connection.closing
    assert importing.pieces == ["cancelled"]


def test_an_application_can_respond_to_the_last_piece(importing):
    def respond(piece):
        importing.pieces.append(piece)
        importing.done.callback(Response(400))

    importing.echo.begins[b"/import"] = streaming_to(respond)
    connection = importing.connect()
    connection.request("PUT", "/import", body=b"bad")
    connection.request("GET", "/")
    assert [response.code for response in connection.responses] == [400, 200]
    assert importing.pieces == [b"bad"]


@pytest.fixture
def exporting(stage):
    stage.streams = []
    stage.echo.routes[b"/export"] = lambda request: StreamedResponse(200, begin=stage.streams.append)
    return stage


def test_a_streamed_response_continues_until_the_application_ends_it(exporting):
    connection = exporting.connect()
    connection.request("GET", "/export")
    (stream,) = exporting.streams
    stream.write(b"abc")
    stream.write(b"")
    exporting.pass_time(1000)
    stream.write(b"d" * 16)
    stream.end()
    head, _, body = connection.transport.value().partition(b"\r\n\r\n")
    assert b"Transfer-Encoding: chunked" in head
    assert body == b"3\r\nabc\r\n10\r\n" + b"d" * 16 + b"\r\n0\r\n\r\n"
    assert connection.closing


def test_an_http_1_0_client_gets_no_chunks(exporting):
    connection = exporting.exchange(b"GET /export HTTP/1.0\r\n\r\n")
    exporting.streams[0].write(b"abc")
    exporting.streams[0].end()
    head, _, body = connection.transport.value().partition(b"\r\n\r\n")
    assert (b"Transfer-Encoding" in head, body) == (False, b"abc")


def test_head_does_not_begin_a_stream(exporting):
    connection = exporting.connect()
    connection.request("HEAD", "/export")
    connection.request("GET", "/")
    assert [response.code for response in connection.responses] == [200, 200]
    assert exporting.streams == []


def test_the_application_is_told_when_there_is_room_and_when_the_client_disconnects(exporting):
    connection = exporting.connect()
    connection.request("GET", "/export")
    (stream,) = exporting.streams
    events = []
    stream.on_writable, stream.on_end = lambda: events.append("room"), lambda: events.append("end")
    connection.protocol.output.pauseProducing()
    assert not stream.is_writable
    connection.protocol.output.resumeProducing()
    assert stream.is_writable
    connection.disconnect()
    assert events == ["room", "end"]


def test_a_stream_that_ends_while_its_client_does_not_read_is_aborted(exporting):
    connection = exporting.connect()
    connection.request("GET", "/export")
    connection.protocol.output.pauseProducing()
    exporting.streams[0].end()
    assert connection.transport.aborted


class Body:
    """A body of several pieces. Each is the result of a function."""

    def __init__(self, *pieces):
        self.pieces = list(pieces)
        self.freed = 0

    def next_piece(self):
        return self.pieces.pop(0)()

    def free_in_steps(self):
        for _ in self.pieces:
            self.freed += 1
            yield


def begin_body(stage, *pieces):
    body = Body(*pieces)
    stage.echo.routes[b"/export"] = lambda request: StreamedResponse(
        200, begin=partial(PieceSender, iter(body.next_piece, None), freeing=body.free_in_steps())
    )
    connection = stage.connect()
    connection.request("GET", "/export")
    return body, connection


def test_each_turn_builds_one_piece_of_a_long_body_while_the_client_reads(stage):
    body, connection = begin_body(stage, lambda: b"one", lambda: b"", lambda: b"two", lambda: None)
    assert len(body.pieces) == 4
    stage.turn()
    assert len(body.pieces) == 3
    connection.protocol.output.pauseProducing()
    for _ in range(5):
        stage.turn()
    assert (len(body.pieces), connection.closing) == (3, False)
    connection.protocol.output.resumeProducing()
    for _ in range(5):
        stage.turn()
    assert connection.transport.value().endswith(b"\r\n\r\n3\r\none\r\n3\r\ntwo\r\n0\r\n\r\n")
    assert connection.closing


def test_the_rest_of_a_long_body_is_freed_when_its_client_disconnects(stage):
    body, connection = begin_body(stage, lambda: b"one", lambda: b"two", lambda: None)
    stage.turn()
    connection.disconnect()
    stage.turn()
    assert (len(body.pieces), body.freed) == (2, 2)


def test_an_error_in_a_long_body_aborts_the_connection(stage):
    _, connection = begin_body(stage, lambda: b"one", lambda: 1 / 0)
    stage.turn()
    with pytest.raises(ZeroDivisionError):
        stage.turn()
    assert connection.transport.aborted
    assert not connection.transport.value().endswith(b"0\r\n\r\n")
