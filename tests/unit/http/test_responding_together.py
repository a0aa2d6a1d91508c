"""The responses of one round of the node are built first, and then sent together."""

from functools import partial

import pytest

from minicloud.http.limits import JOINED_BODY_BYTES
from minicloud.http.messages import UNCANCELLABLE, Response
from tests.support.memory_http import encode_request


@pytest.fixture
def waiting(stage):
    """For each request to /wait, a function that responds to it with a body."""
    found = []

    def wait(request):
        found.append(partial(request.resume, partial(Response, 200)))
        return UNCANCELLABLE

    stage.echo.routes[b"/wait"] = wait
    return found


def asking(stage, headers=()):
    connection = stage.connect()
    connection.request("GET", "/wait", headers)
    return connection


def bodies(*connections):
    return [[response.body for response in connection.responses] for connection in connections]


def test_responses_are_sent_when_the_last_one_is_built(stage, waiting):
    one, other, meanwhile = asking(stage), asking(stage), []

    def respond():
        waiting[0](b"1")
        waiting[1](b"2")
        meanwhile.extend(bodies(one, other))

    stage.server.respond_together(respond)
    assert (meanwhile, bodies(one, other)) == ([[], []], [[b"1"], [b"2"]])
    one.request("GET", "/wait")
    waiting[2](b"3")
    assert bodies(one) == [[b"1", b"3"]]


def test_responses_are_sent_although_the_round_fails(stage, waiting):
    connection = asking(stage)

    def respond():
        waiting[0](b"1")
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        stage.server.respond_together(respond)
    assert bodies(connection) == [[b"1"]]


def test_the_last_response_is_sent_before_its_connection_closes(stage, waiting):
    connection, at_the_close = asking(stage, {"Connection": "close"}), []
    connection.transport.loseConnection = lambda: at_the_close.append(bodies(connection))
    stage.server.respond_together(lambda: waiting[0](b"last"))
    assert at_the_close == [[[b"last"]]]


@pytest.mark.parametrize("last", [b"small", bytes(JOINED_BODY_BYTES + 1)], ids=["small", "large"])
def test_pipelined_responses_keep_their_order(stage, waiting, last):
    stage.echo.routes[b"/now"] = lambda request: Response(200, last)
    connection = stage.exchange(encode_request("GET", "/wait") + encode_request("GET", "/now"), ["GET"] * 2)
    stage.server.respond_together(lambda: waiting[0](b"first"))
    assert bodies(connection) == [[b"first", last]]


def test_later_output_does_not_overtake_a_held_response(stage):
    connection = stage.connect()
    connection.protocol.output.hold(b"first")
    connection.protocol.output.write(b"second")
    assert connection.transport.value() == b"firstsecond"
