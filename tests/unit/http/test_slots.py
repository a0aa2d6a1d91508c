"""Slots for lasting requests, and what else the server remembers for a client."""

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from minicloud.http.limits import LIGHT_BYTES, LIGHT_HEADERS, MAX_MAYBE_GONE, MAX_UNREAD_BYTES, WAITED_S
from minicloud.http.messages import UNCANCELLABLE, Request, Response
from minicloud.http.problems import Problem
from minicloud.http.slots import QueuedSlots, Slots

LARGE = {"Cookie": "x" * LIGHT_BYTES}


def request_of(owner, network=""):
    return Request(b"GET", b"/", {b"owner": owner}, False, network=network)


def owner_of(request):
    return request.headers[b"owner"]


def fill(slots, owner, network=""):
    """Take slots until one is refused, and return their requests."""
    taken = []
    with pytest.raises(Problem):
        while True:
            slots.take(request := request_of(owner, network))
            taken.append(request)
    return taken


def test_the_last_tenth_goes_only_to_owners_that_have_little_and_to_the_administrator():
    slots = Slots(100, "wait.", owner_of)
    assert len(fill(slots, "greedy")) == 90
    assert len(fill(slots, "late")) == 10
    other = Slots(100, "wait.", owner_of)
    for _ in range(50):
        other.take(request_of("first"))
    assert [len(fill(other, owner)) for owner in ("greedy", "first", None)] == [40, 0, 10]


def test_a_request_that_ends_frees_all_its_slots():
    room = Slots(10, "last.", owner_of, per_address=True)
    slots = Slots(100, "wait.", owner_of, within=room)
    first, second = fill(slots, None, "10.0.0.1"), fill(slots, None, "10.0.0.2")
    assert (len(first), len(second)) == (10, 10)
    for request in first + second:
        request.end()
    assert (len(slots), slots._counts, room._counts) == (0, {}, {})


def test_owners_take_turns_in_the_queue_and_nothing_polls():
    clock, admitted = Clock(), []
    slots = QueuedSlots(1, "read.", owner_of, clock, patience_s=10)
    slots.take(holder := request_of("a"))
    requests = [request_of(owner) for owner in "aaab"]
    waits = [slots.wait(each).addCallback(lambda _, each=each: admitted.append(each)) for each in requests]
    waits[1].addErrback(lambda _: None).cancel()
    assert [call.getTime() for call in clock.getDelayedCalls()] == [10]
    for _ in range(3):
        clock.advance(9)
        (admitted[-1] if admitted else holder).end()
        clock.advance(0)
    assert admitted == [requests[0], requests[3], requests[2]]
    assert not clock.getDelayedCalls()


def test_a_queue_that_does_not_move_is_refused():
    clock, failures = Clock(), []
    slots = QueuedSlots(1, "read.", owner_of, clock, patience_s=10)
    slots.take(request_of("a"))
    slots.wait(request_of("b")).addErrback(failures.append)
    clock.advance(10)
    assert [failure.value.code for failure in failures] == ["overloaded"]


def park(stage, headers=(), host="127.0.0.1"):
    stage.echo.routes[b"/wait"] = lambda request: Deferred()
    connection = stage.connect(host)
    connection.request("GET", "/wait", headers)
    return connection


@pytest.mark.parametrize("is_seen", [True, False])
def test_only_so_many_reads_wait_for_clients_that_may_be_gone(stage, is_seen):
    connections = [park(stage) for _ in range(MAX_MAYBE_GONE + 2)]
    for connection in connections:
        connection.protocol.readConnectionLost() if is_seen else connection.send(bytes(MAX_UNREAD_BYTES + 1))
    assert [connection.closing for connection in connections] == [True] * 2 + [False] * MAX_MAYBE_GONE
    assert connections[0].response().problem == "overloaded"


@pytest.mark.parametrize("headers", [LARGE, {f"X-{number}": "x" for number in range(LIGHT_HEADERS)}])
def test_requests_with_large_heads_are_limited_and_others_are_not(stage, headers):
    stage.server.heavy.limit = 1
    first, second, light = park(stage, headers), park(stage, headers), park(stage)
    assert (second.response().problem, second.closing, second.protocol._reader.headers) == ("overloaded", True, {})
    first.disconnect()
    assert not any(each.transport.value() for each in (light, park(stage, headers)))


def test_a_write_keeps_its_slot_while_the_application_holds_it_for_a_client_that_is_gone(stage):
    held = []
    stage.echo.routes[b"/write"] = lambda request: held.append(request) or UNCANCELLABLE
    connection = stage.connect()
    connection.request("PUT", "/write", LARGE, b"x")
    connection.disconnect()
    assert (len(stage.server.heavy), held[0].is_abandoned) == (1, True)
    held[0].resume(Response, 200)
    assert len(stage.server.heavy) == 0


def test_what_arrives_behind_a_wait_counts_too(stage):
    stage.server.heavy.limit = 1
    connections = [park(stage), park(stage)]
    for connection in connections:
        connection.send(b"x" * (LIGHT_BYTES + 1))
    assert [connection.closing for connection in connections] == [False, True]


def test_the_client_with_the_most_waits_makes_room_even_if_it_was_just_served(make_stage):
    stage = make_stage(max_connections=16)
    modest, greedy = park(stage, {"Authorization": "modest"}), [stage.connect() for _ in range(11)]
    for connection in greedy:
        connection.request("GET", "/")
        connection.request("GET", "/wait", {"Authorization": "greedy"})
    stage.clock.advance(2 * WAITED_S)
    late = stage.connect()
    late.request("GET", "/")
    assert (late.response().code, modest.closing, greedy[0].closing) == (200, False, True)


def test_each_link_local_address_is_a_client_of_its_own(stage):
    connections = [park(stage, host=host) for host in ("fe80::1%eth0", "fe80::2%eth0", "2001:db8::1", "2001:db8::2")]
    assert len({connection.protocol.network for connection in connections}) == 3
