"""The time budget for requests in each reactor turn."""

import itertools

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from minicloud.http.limits import FEED_BYTES, TURN_BUDGET_S
from minicloud.http.messages import LazyResponse, Response, StreamedResponse
from minicloud.http.output import PieceSender
from minicloud.http.turns import TurnBudget
from tests.support.memory_http import encode_request

BUILDING_S = 0.4 * TURN_BUDGET_S


@pytest.fixture
def busy(stage):
    """A server with slow requests on a simulated clock."""
    stage.built = []

    def slow(request):
        stage.clock.rightNow += BUILDING_S
        return Response(204)

    def build():
        stage.clock.rightNow += BUILDING_S
        stage.built.append(stage.clock.seconds())
        return b"page"

    stage.echo.routes[b"/slow"] = slow
    stage.echo.routes[b"/page"] = lambda request: LazyResponse(200, build=build)
    return stage


def count(connection):
    return len(connection.responses)


def test_requests_beyond_the_budget_wait_for_the_next_turn(busy):
    first, second = busy.connect(), busy.connect()
    first.send(encode_request("GET", "/slow") * 10)
    first.methods = ["GET"] * 10
    second.request("GET", "/slow")
    in_one_turn = count(first)
    assert 1 < in_one_turn <= TURN_BUDGET_S / BUILDING_S + 1
    assert count(second) == 0
    busy.turn()
    busy.turn()
    assert (count(first) < 10, count(second)) == (True, 1), "clients are served in order"
    for _ in range(10):
        busy.turn()
    assert (count(first), count(second)) == (10, 1)


@pytest.mark.parametrize("order", [("quick", "costly", "quick"), ("step", "quick", "costly")])
def test_the_longest_wait_is_that_of_the_oldest_work_in_either_queue(order):
    clock = Clock()
    turns = TurnBudget(clock)
    queue = {
        "quick": lambda: turns.do_next_turn(list),
        "costly": lambda: turns.do_costly(list),
        "step": lambda: turns.later_turn("a request"),
    }
    for kind in order:
        queue[kind]()
        clock.rightNow += 1
    assert turns.take_longest_wait_s() == 3
    clock.advance(1)
    assert turns.take_longest_wait_s() == 4, "work counts even if its turn has come just before the tick"
    assert turns.take_longest_wait_s() == 0


@pytest.mark.parametrize("piece_s", [BUILDING_S, 2 * TURN_BUDGET_S])
@pytest.mark.parametrize(
    ("downloads", "requests", "is_queue"), [(1, 0, False), (1, 2, False), (1, 10, True), (8, 0, True)]
)
def test_the_pauses_of_a_download_are_no_queue_but_hide_none(busy, piece_s, downloads, requests, is_queue):
    def pieces():
        while True:
            busy.clock.rightNow += piece_s
            yield b""

    busy.echo.routes[b"/backup"] = lambda _: StreamedResponse(200, begin=lambda stream: PieceSender(pieces(), stream))
    for _ in range(downloads):
        busy.connect().request("GET", "/backup")
    sync_s = 0.008
    waits_s = []
    for _ in range(4):
        busy.turn()
        for _ in range(requests):
            busy.connect().request("GET", "/slow")
        busy.clock.rightNow += sync_s
        waits_s.append(busy.server.turns.take_longest_wait_s())
    assert waits_s[-1] >= sync_s if is_queue else not any(waits_s)


def test_a_client_gets_one_slow_response_in_each_turn(busy):
    connection = busy.connect()
    connection.methods = ["GET"] * 3
    connection.send(encode_request("GET", "/page") * 3)
    counts = [count(connection)]
    for _ in range(2):
        busy.turn()
        counts.append(count(connection))
    assert counts == [1, 2, 3]


def test_a_client_gets_one_slow_response_in_each_turn_also_after_waiting_for_its_first(busy):
    busy.connect().send(encode_request("GET", "/page") * 2)
    connection = busy.connect()
    connection.methods = ["GET"] * 3
    connection.send(encode_request("GET", "/page") * 3)
    counts = [count(connection)]
    for _ in range(10):
        busy.turn()
        counts.append(count(connection))
    assert (counts[0], counts[-1]) == (0, 3)
    assert all(later - earlier <= 1 for earlier, later in itertools.pairwise(counts))


def test_slow_responses_for_many_clients_are_spread_over_several_turns(busy):
    connections = [busy.connect() for _ in range(12)]
    for connection in connections:
        connection.request("GET", "/page")
    turns = 1
    while len(busy.built) < len(connections):
        before = len(busy.built)
        busy.turn()
        assert 0 < (len(busy.built) - before) * BUILDING_S <= TURN_BUDGET_S + BUILDING_S
        turns += 1
    assert turns >= 4
    assert [connection.response().body for connection in connections] == [b"page"] * 12


def test_a_quick_request_does_not_wait_for_slow_ones(busy):
    for _ in range(50):
        busy.connect().request("GET", "/page")
    busy.turn()
    quick = busy.connect()
    quick.request("GET", "/")
    busy.turn()
    assert quick.responses[0].body == b"GET /"
    assert len(busy.built) < 50


def test_a_body_of_one_byte_chunks_is_read_over_several_turns(busy):
    chunks, pieces = FEED_BYTES, []

    def read_slowly(piece):
        busy.clock.rightNow += 10 * TURN_BUDGET_S * len(piece) / chunks
        pieces.append(piece)

    def begin(request):
        request.streams_body, request.on_body = True, read_slowly

    busy.echo.begins[b"/import"], busy.echo.routes[b"/import"] = begin, lambda request: Deferred()
    busy.exchange(encode_request("PUT", "/import", {"Transfer-Encoding": "chunked"}) + b"1\r\na\r\n" * chunks, ["PUT"])
    assert 0 < len(b"".join(pieces)) < chunks / 4
    for _ in range(20):
        busy.turn()
    assert b"".join(pieces) == b"a" * chunks


def test_head_does_not_build_the_body(busy):
    connection = busy.connect()
    connection.request("HEAD", "/page")
    assert (connection.response().code, connection.response().get("Content-Length")) == (200, None)
    assert busy.built == []


def test_no_response_is_built_for_a_client_that_has_disconnected(busy):
    busy.connect().request("GET", "/slow")
    first, second = busy.connect(), busy.connect()
    for connection in (first, busy.connect(), busy.connect(), second):
        connection.request("GET", "/page")
    second.disconnect()
    for _ in range(5):
        busy.turn()
    assert len(busy.built) == 3


def test_a_request_whose_client_disconnects_before_its_turn_is_not_carried_out(busy):
    busy.exchange(encode_request("GET", "/slow") * 10)
    late = busy.connect()
    late.request("GET", "/")
    late.disconnect()
    for _ in range(10):
        busy.turn()
    assert {target for _, target, _ in busy.echo.served} == {b"/slow"}


@pytest.mark.logs_failure(of=[ZeroDivisionError])
def test_an_error_while_a_body_is_built_gets_an_internal_error(busy):
    busy.echo.routes[b"/broken"] = lambda request: LazyResponse(200, build=lambda: 1 // 0)
    connection = busy.connect()
    connection.request("GET", "/broken")
    assert connection.response().problem == "internal_error"


def test_the_steps_of_all_long_requests_share_one_budget(busy):
    steps = []

    async def search(request):
        for _ in range(3):
            await busy.server.turns.later_turn(request)
            busy.clock.rightNow += BUILDING_S
            steps.append(request)
        return Response(204)

    busy.echo.routes[b"/search"] = lambda request: Deferred.fromCoroutine(search(request))
    connections = [busy.connect() for _ in range(10)]
    for connection in connections:
        connection.request("GET", "/search")
    assert steps == []
    for _ in range(15):
        before = len(steps)
        busy.turn()
        assert len(steps) - before <= TURN_BUDGET_S / BUILDING_S + 1
    assert [count(connection) for connection in connections] == [1] * 10
    assert len(set(steps[:10])) == 10, "each gets a step before any gets its second"
