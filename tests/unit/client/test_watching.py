"""A watch continues on another server, without gaps and duplicates."""

import json
from collections.abc import AsyncGenerator
from typing import Any

import pytest

from minicloud.client import Compacted, InvalidResponse, Unavailable, WatchEvent
from minicloud.client.requests import STREAM_READ_TIMEOUT_S
from minicloud.client.routing.redirects import MEMBERS
from tests.support.scripted_servers import STEP_S, Network, Responder, problem, raw, silence, synced

A, B = "a:9001", "b:9002"

COMPACTED = problem(410, "compacted")


def put(key: str, revision: int, event_id: str = "") -> bytes:
    """Return an event as a node sends it."""
    data = json.dumps({"key": key, "value": "v", "revision": revision, "previous_revision": None, "expires_in": None})
    id_line = f"id: {event_id}\n" if event_id else ""
    return f"event: put\n{id_line}data: {data}\n\n".encode()


DELETE_C = b'event: delete\nid: 6\ndata: {"key":"c","revision":6,"previous_revision":3}\n\n'


def stream(*pieces: bytes, ends: bool = True, cluster: str = "first") -> Responder:
    """Respond with a stream of these pieces. ``ends``: close it then."""

    def reply(request: Any) -> int:
        request.setHeader("Content-Type", "text/event-stream")
        request.setHeader("Minicloud-Cluster", cluster)
        for piece in pieces:
            request.write(piece)
        if ends:
            request.finish()
        return silence(request)

    return reply


def seen(network: Network, events: AsyncGenerator[WatchEvent, None], count: int) -> list[tuple[str, str, int]]:
    """Return the next events."""
    found = [network.result(anext(events)) for _ in range(count)]
    return [(event.kind, event.key, event.revision) for event in found]


def resumed_after(network: Network) -> list[str | None]:
    """Return the id with which each request resumed."""
    return [request.headers.get("last-event-id") for request in network.seen]


def test_it_resumes_on_the_next_server_after_the_last_complete_event(network: Network) -> None:
    network.serve(A, stream(b"retry: 1000\nid: 5\n\n", put("k", 7, "7"), put("k", 8, "8")[:20]))
    network.serve(B, stream(put("k", 8, "8"), ends=False))
    events = network.client(A, B).watch("k")
    assert seen(network, events, 2) == [("put", "k", 7), ("put", "k", 8)]
    assert resumed_after(network) == [None, "7"]


def test_it_resumes_within_a_revision_that_changed_several_keys(network: Network) -> None:
    network.serve(A, stream(put("a", 7, "7.1")), stream(put("b", 7, "7"), ends=False))
    assert seen(network, network.client(A).watch(), 2) == [("put", "a", 7), ("put", "b", 7)]
    assert resumed_after(network) == [None, "7.1"]


def test_a_program_that_restarts_continues_within_a_revision_that_changed_several_keys(network: Network) -> None:
    network.serve(A, stream(put("a", 7, "7.1"), put("b", 7, "7.2")), stream(put("b", 7, "7.2"), ends=False))
    last = network.result(anext(network.client(A).watch()))
    assert seen(network, network.client(A).watch(after=last.id), 1) == [("put", "b", 7)]
    assert resumed_after(network) == [None, "7.1"]


def test_current_keys_are_no_place_to_continue_from(network: Network) -> None:
    network.serve(A, stream(put("a", 1), synced(6), ends=False))
    events = network.client(A).watch(initial=True)
    assert [network.result(anext(events)).id for _ in range(2)] == ["", "6"]
    with pytest.raises(ValueError, match="must not be empty"):
        network.result(anext(network.client(A).watch(after="")))


def test_an_empty_key_does_not_mean_all_keys(network: Network) -> None:
    with pytest.raises(ValueError, match="to watch all keys, omit the key"):
        network.result(anext(network.client(A).watch(key="")))


def test_heartbeats_move_the_point_from_which_it_resumes(network: Network) -> None:
    network.serve(A, stream(b": heartbeat\nid: 900\n\n"), stream(put("k", 901, "901"), ends=False))
    assert seen(network, network.client(A).watch("k"), 1) == [("put", "k", 901)]
    assert resumed_after(network) == [None, "900"]


def test_a_silent_server_is_replaced(network: Network) -> None:
    network.serve(A, stream(put("k", 7, "7"), ends=False))
    network.serve(B, stream(put("k", 8, "8"), ends=False))
    events = network.client(A, B).watch("k")
    assert seen(network, events, 1) == [("put", "k", 7)]
    event = network.result(anext(events), within_s=STREAM_READ_TIMEOUT_S + 10 * STEP_S)
    assert event.revision == 8


def test_a_server_that_does_not_know_the_changes_any_more_is_skipped(network: Network) -> None:
    """After a restart, a node knows only the changes since its last snapshot."""
    network.serve(A, COMPACTED)
    network.serve(B, stream(put("k", 8, "8"), ends=False))
    assert seen(network, network.client(A, B).watch("k", after=7), 1) == [("put", "k", 8)]


def test_it_ends_if_no_server_knows_the_changes_any_more(network: Network) -> None:
    network.serve(A, COMPACTED)
    network.serve(B, COMPACTED)
    with pytest.raises(Compacted):
        network.result(anext(network.client(A, B).watch("k", after=7)))
    assert len(network.seen) == 2


def test_the_current_keys_are_shown_once_although_the_connection_breaks(network: Network) -> None:
    network.serve(
        A,
        stream(put("a", 1), put("b", 2), put("c", 3)),
        stream(put("a", 1), put("b", 5), synced(6), put("a", 7, "7")),
        stream(put("a", 8, "8"), ends=False),
    )
    events = network.client(A).watch(initial=True)
    assert seen(network, events, 8) == [
        ("put", "a", 1),
        ("put", "b", 2),
        ("put", "c", 3),
        ("put", "b", 5),
        ("delete", "c", 6),
        ("synced", "", 6),
        ("put", "a", 7),
        ("put", "a", 8),
    ]
    assert ["initial" in request.uri for request in network.seen] == [True, True, False]


def test_a_watch_that_began_with_the_current_keys_shows_the_differences_if_the_changes_are_gone(
    network: Network,
) -> None:
    network.serve(
        A,
        stream(put("a", 1), put("b", 2), put("c", 3), synced(4), put("d", 5, "5"), DELETE_C),
        COMPACTED,
        stream(put("a", 1), put("d", 9), synced(9)),
        stream(put("a", 10, "10"), ends=False),
    )
    events = network.client(A).watch(initial=True)
    assert seen(network, events, 6)[3:] == [("synced", "", 4), ("put", "d", 5), ("delete", "c", 6)]
    assert seen(network, events, 3) == [("put", "d", 9), ("delete", "b", 9), ("put", "a", 10)]
    assert resumed_after(network) == [None, "6", None, "9"]


def test_the_last_difference_of_a_new_listing_ends_a_revision(network: Network) -> None:
    network.serve(A, stream(put("a", 1), synced(4)), COMPACTED, stream(put("b", 8), put("c", 9), synced(9), ends=False))
    events = network.client(A).watch(initial=True)
    assert [network.result(anext(events)).ends_revision for _ in range(5)] == [False, True, False, False, True]


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_short_waits_do_not_keep_it_from_leaving_silent_servers(network: Network, is_cancelled: bool) -> None:
    network.serve(A, stream(b"id: 7\n\n", ends=False))
    network.serve(B, silence)
    network.serve("c:9003", stream(put("k", 8, "8"), ends=False))
    events, event = network.client(A, B, "c:9003").watch("k"), None
    while event is None and network.clock.seconds() < STREAM_READ_TIMEOUT_S + 3:
        waiting = network.start(anext(events) if is_cancelled else events.poll(0.5))
        event = network.result(waiting.addTimeout(0.6, network.clock, lambda *_: None) if is_cancelled else waiting)
    assert event.revision == 8


def test_it_raises_at_once_if_no_server_can_be_reached_at_the_beginning(network: Network) -> None:
    with pytest.raises(Unavailable, match="connection refused"):
        network.result(anext(network.client(A).watch()), within_s=0.1)


def test_later_it_waits_for_as_long_as_the_whole_cluster_is_down(network: Network) -> None:
    network.serve(A, stream(put("k", 7, "7")))
    events = network.client(A, timeout_s=1.0).watch()
    seen(network, events, 1)
    del network.servers[A]
    event = network.start(anext(events))
    for _ in range(100):
        network.advance(1.0)
    network.serve(A, stream(put("k", 8, "8"), ends=False))
    assert network.result(event).revision == 8


def test_events_of_later_versions_are_ignored(network: Network) -> None:
    network.serve(A, stream(b"event: moved\nid: 6\ndata: {}\n\n", put("k", 7, "7"), ends=False))
    assert seen(network, network.client(A).watch(), 1) == [("put", "k", 7)]


@pytest.mark.parametrize(
    "response", [stream(b"event: put\ndata: hello\n\n"), raw(204), raw(200, b"<html>Log in</html>")]
)
def test_a_response_that_no_node_would_send_is_an_error(network: Network, response: Responder) -> None:
    network.serve(A, response)
    with pytest.raises(InvalidResponse, match="is that a minicloud node"):
        network.result(anext(network.client(A).watch()))


def test_the_connection_is_closed_when_nobody_reads_any_more(network: Network) -> None:
    network.serve(A, stream(put("k", 7, "7"), ends=False))
    events = network.client(A).watch()
    seen(network, events, 1)
    assert network.links
    network.result(events.aclose())
    network.settle()
    assert not network.links


FORGOTTEN = stream(b"retry: 1000\nid: 7\n\n", b": compacted: This node knows only the changes after revision 9\n\n")
"""How a node ends a stream if it has dropped a change after revision 7 meanwhile."""


def test_it_lists_the_keys_again_if_the_changes_are_gone_although_the_status_is_200(network: Network) -> None:
    network.serve(A, stream(synced(7)), FORGOTTEN, COMPACTED, stream(put("k", 10), synced(10), ends=False))
    assert seen(network, network.client(A).watch(initial=True), 2) == [("synced", "", 7), ("put", "k", 10)]


def test_it_goes_on_if_another_node_has_the_changes_that_a_slow_stream_has_missed(network: Network) -> None:
    network.serve(A, FORGOTTEN)
    network.serve(B, stream(put("k", 8, "8"), ends=False))
    assert seen(network, network.client(A, B).watch(after=7), 1) == [("put", "k", 8)]


def test_it_does_not_resume_in_another_cluster(network: Network) -> None:
    network.serve(A, stream(put("k", 7, "7")), stream(put("k", 8, "8"), ends=False, cluster="second"))
    events = network.client(A).watch()
    seen(network, events, 1)
    with pytest.raises(Compacted, match="another cluster"):
        network.result(anext(events))
    network.settle()
    assert not network.links


def test_in_another_cluster_every_key_is_a_difference(network: Network) -> None:
    resumed, listed = (stream(*pieces, ends=False, cluster="second") for pieces in ([b":\n"], [put("a", 1), synced(5)]))
    network.serve(A, stream(put("a", 1), put("b", 2), synced(4)), resumed, listed)
    assert seen(network, network.client(A).watch(initial=True), 5)[3:] == [("put", "a", 1), ("delete", "b", 5)]


def test_it_leaves_a_failed_server_although_other_calls_prefer_it(network: Network) -> None:
    network.serve(A, stream(put("k", 7, "7"), ends=False))
    network.serve(B, stream(put("k", 8, "8"), ends=False))
    client = network.client(A, B)
    events = client.watch()
    seen(network, events, 1)
    event = network.start(anext(events))
    network.cut(A)
    network.settle()
    client._session.router.order.prefer(f"http://{A}", MEMBERS)  # As when a call that began earlier gets its response.
    assert network.result(event).revision == 8


def test_streams_that_bring_nothing_are_opened_at_a_falling_rate(network: Network) -> None:
    network.serve(A, always=stream(b"retry: 1000\nid: 7\n\n"))
    events = network.client(A).watch(after=7)
    assert network.result(events.poll(5)) is None
    network.result(events.aclose())
    assert len(network.seen) < 12


def test_a_prefix_of_none_means_all_keys(network: Network) -> None:
    network.serve(A, stream(put("k", 7, "7"), ends=False))
    assert seen(network, network.client(A).watch(None), 1) == [("put", "k", 7)]
    assert "prefix" not in repr(network.seen[0])


@pytest.mark.parametrize("keys_only", [False, True])
def test_keys_only_is_sent_only_if_it_was_asked_for_and_again_when_resuming(network: Network, keys_only: bool) -> None:
    network.serve(A, stream(put("k", 7, "7")))
    network.serve(B, stream(put("k", 8, "8"), ends=False))
    seen(network, network.client(A, B).watch("k", keys_only=keys_only), 2)
    assert ["keys_only" in request.uri for request in network.seen] == [keys_only] * 2
