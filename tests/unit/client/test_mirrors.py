"""A mirror shows only whole revisions, and knows when it is stale."""

import json
import logging
import operator
import time
from collections import OrderedDict
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.selectreactor import SelectReactor

from minicloud.client import (
    Client,
    ClientClosed,
    InvalidResponse,
    MirrorSnapshot,
    TwistedClient,
    Unauthorized,
    Unavailable,
)
from minicloud.client.runtime import Runtime
from minicloud.client.streams.mirror_feed import QUIET_S, STALE_AFTER_S, Feed
from minicloud.web.limits import HEARTBEAT_S, SLOW_HEARTBEAT_S
from tests.support.scripted_servers import document, problem, raw, silence, synced

A = "a:9001"


def put(key, revision, event_id="", **more):
    data = json.dumps({"key": f"app/{key}", "value": str(revision), "revision": revision} | more)
    return (f"id: {event_id}\n" * bool(event_id) + f"event: put\ndata: {data}\n\n").encode()


def heartbeat(event_id):
    return f": heartbeat\nid: {event_id}\n\n".encode()


def timed_heartbeat(seconds, event_id):
    return b": current: %d\n" % (seconds * 1000) + heartbeat(event_id)


class StreamingNode:
    """Keeps each stream open, and sends what the test says."""

    def __init__(self, network):
        self.network = network
        self.cluster = "first"
        self.started_at = -1000.0
        network.serve(A, always=self.respond)

    def respond(self, request):
        self.request = request
        request.setHeader("Minicloud-Cluster", self.cluster)
        request.setHeader("Minicloud-Uptime-Ms", f"{1000 * (self.network.clock.seconds() - self.started_at):.0f}")
        request.write(b"retry: 1000\n\n")
        return silence(request)

    def send(self, *pieces):
        for piece in pieces:
            self.request.write(piece)
            self.network.advance(0)

    def reconnect(self, *responses):
        self.network.cut(A)
        self.network.serve(A, *responses, always=self.respond)
        for _ in range(30):
            self.network.advance(0.1)


@pytest.fixture
def node(network):
    return StreamingNode(network)


@pytest.fixture
def settings(network, node):
    mirror = network.client(A).mirror("app/")
    beginning = network.start(mirror.__aenter__())
    node.send(put("host", 1), put("port", 1))
    assert not beginning.called
    with pytest.raises(RuntimeError, match="until its 'with' block begins"):
        len(mirror)
    node.send(synced(2))
    yield network.result(beginning)
    network.result(mirror.__aexit__())
    network.settle()
    assert (network.links, network.clock.getDelayedCalls()) == ([], [])


def pair(revision):
    return {"host": b"%d" % revision, "port": b"%d" % revision}


def test_a_revision_shows_with_its_last_event_even_on_another_connection(network, node, settings):
    waiting = network.start(settings.wait())
    node.send(put("host", 5, "5.1", ends_revision=False), heartbeat("5.1"))
    node.reconnect()
    assert (settings, waiting.called) == (pair(1), False)
    node.send(put("port", 5, "5.2", ends_revision=True) + put("host", 6, "6.1", ends_revision=False))
    assert (settings, settings.snapshot().revision, waiting.result) == (pair(5), 5, True)


@pytest.mark.parametrize(
    "copy",
    [
        dict,
        lambda mirror: {**mirror},
        lambda mirror: (lambda **arguments: arguments)(**mirror),
        lambda mirror: dict(mirror.items()),
        lambda mirror: {key: mirror[key] for key in mirror},
        lambda mirror: {key: mirror.get(key) for key in mirror.keys() if key in mirror},  # noqa: SIM118
    ],
)
def test_a_copy_has_one_revision_although_the_mirror_changes_after_each_read(node, settings, monkeypatch, copy):
    def read_and_change(snapshot, key):
        revision = next(revisions)
        node.send(put("host", revision, f"{revision}.1"), put("port", revision, f"{revision}.2", ends_revision=True))
        return read(snapshot, key)

    read, revisions = MirrorSnapshot.__getitem__, count(5)
    monkeypatch.setattr(MirrorSnapshot, "__getitem__", read_and_change)
    for _ in range(20):  # Python rewrites instructions that run often.
        revision = int(settings.snapshot()._values["host"])
        assert copy(settings) == pair(revision)


@pytest.mark.parametrize("job", [dict, OrderedDict, list, operator.methodcaller("keys")])
def test_an_earlier_job_of_a_thread_pool_does_not_hide_later_changes(node, settings, job):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(job, settings).result()
        node.send(put("host", 5, "5"))
        assert pool.submit(operator.getitem, settings, "host").result() == b"5"


def test_going_through_the_keys_does_not_hide_later_changes(network, node, settings):
    copied, keys = dict(settings), list(settings)
    node.send(put("host", 5, "5.1"), put("port", 5, "5.2", ends_revision=True))
    assert [settings[key] for key in (*keys[::-1], *copied)] == [b"5"] * 4
    for revision, key in enumerate(settings, 6):
        node.send(put(key, revision, str(revision)))
        assert (settings[key], settings[key]) == (b"5", b"%d" % revision)
    for revision, key in enumerate(settings, 8):
        node.send(put(key, revision, str(revision)))
        assert (network.result(settings.wait()), settings[key]) == (True, b"%d" % revision)


def test_a_new_listing_shows_as_a_whole_even_if_it_interrupts_a_revision_and_is_interrupted(node, settings):
    node.send(put("host", 5, "5.1"), put("user", 5, "5.2"))
    node.reconnect(problem(410, "compacted"))
    node.send(put("host", 8), put("other", 7))
    node.reconnect()
    node.send(put("host", 9), put("port", 9))
    assert (settings, settings.is_stale) == (pair(1), True)
    node.send(synced(9))
    assert (settings, settings.is_stale) == (pair(9), False)


def test_it_is_not_stale_between_the_heartbeats_of_a_node_with_many_watchers(network, settings):
    network.advance(SLOW_HEARTBEAT_S + HEARTBEAT_S)  # One is skipped during an election.
    assert not settings.is_stale


def test_it_is_stale_until_a_node_shows_that_it_has_a_leader(network, node, settings):
    assert not settings.is_stale
    network.advance(STALE_AFTER_S + 0.1)
    assert settings.is_stale
    node.send(heartbeat(2))
    assert not settings.is_stale
    node.reconnect()
    node.send(b"id: 2\n\n")
    assert (settings, settings.is_stale) == (pair(1), True)
    node.send(heartbeat(2))
    assert not settings.is_stale


def test_a_refusal_is_shown_and_logged_once_and_does_not_end_it(network, node, settings, caplog):
    node.reconnect(*[problem(401, "unauthorized")] * 4)
    assert (type(settings.error), settings.is_stale, len(caplog.records)) == (Unauthorized, True, 1)
    for _ in range(30):
        network.advance(0.1)
    node.send(put("host", 5, "5"), heartbeat(5))
    assert (settings.error, settings.is_stale, settings["host"]) == (None, False, b"5")


def test_it_does_not_wait_for_ever_for_a_listing_that_broke_off(network, node):
    beginning = network.start(network.client(A, timeout_s=1).mirror().__aenter__())
    network.cut(A)
    del network.servers[A]
    with pytest.raises(Unavailable):
        network.result(beginning, within_s=13)
    assert network.clock.getDelayedCalls() == []


def pass_time(network, seconds):
    for _ in range(round(seconds * 10)):
        network.advance(0.1)


def test_a_heartbeat_that_was_long_on_its_way_does_not_make_it_current(network, node, settings):
    pass_time(network, STALE_AFTER_S - 1)
    node.send(timed_heartbeat(0.5, 2))
    assert not settings.is_stale
    pass_time(network, 1.8)
    assert settings.is_stale
    node.send(timed_heartbeat(STALE_AFTER_S, 2))
    assert not settings.is_stale


@pytest.mark.parametrize("step_s", [-3600, 3600])
def test_a_step_of_the_wall_clock_does_not_change_when_it_is_stale(network, node, step_s):
    """A real reactor's time is the wall clock."""
    passed_s = 0
    reactor = SelectReactor()
    mirror = TwistedClient(A, reactor=reactor, agent=network.agent(), runtime=Runtime(now=lambda: passed_s)).mirror()
    try:
        beginning = network.start(mirror.start())
        node.send(synced(2))
        network.result(beginning)
        reactor.seconds = lambda: time.time() + step_s
        assert not mirror.is_stale
        passed_s = STALE_AFTER_S
        assert mirror.is_stale
        network.result(mirror.close())
    finally:
        reactor.waker.connectionLost(None)


def test_a_node_whose_clock_is_slightly_slow_keeps_it_current(network, node, settings):
    for beat in range(1, 400):
        network.advance(SLOW_HEARTBEAT_S)
        assert not settings.is_stale
        node.send(timed_heartbeat(beat * SLOW_HEARTBEAT_S * 0.995, 2))


def test_it_leaves_a_node_that_sends_old_changes_but_no_heartbeat(network, node, settings):
    node.send(heartbeat(2))
    for revision in range(3, 13):
        node.send(put("host", revision, str(revision)))
        pass_time(network, 1)
    assert settings.is_stale
    assert [seen.headers.get("last-event-id") for seen in network.seen] in ([None, "11"], [None, "12"])


def test_it_stays_on_a_slow_connection_until_a_large_value_has_arrived(network, node, settings):
    node.reconnect()
    event = put("host", 5, "5")
    node.send(event[:-30])
    for byte in event[-30:]:
        pass_time(network, 0.5)
        node.send(bytes([byte]))
    assert (settings["host"], len(network.seen)) == (b"5", 2)


def test_it_lists_the_keys_again_in_another_cluster_where_the_same_revision_means_another_value(
    network, node, settings
):
    node.cluster = "second"
    node.reconnect()
    assert (settings.is_stale, "initial" in network.seen[-1].uri) == (True, True)
    node.send(put("host", 1, value="other"), synced(2))
    assert (settings, settings.is_stale) == ({"host": b"other"}, False)


@pytest.mark.parametrize(("started_s", "lists_again"), [(0.5, False), (1.5, True)])
def test_it_lists_the_keys_again_if_its_node_has_started_since_it_was_last_current(
    network, node, settings, started_s, lists_again
):
    """The heartbeat was sent after a second. It arrives late, as it does in a frozen program."""
    node.started_at = network.clock.seconds() + started_s
    network.advance(3)
    node.send(timed_heartbeat(1, "2"))
    node.reconnect()
    assert ("initial" in network.seen[-1].uri) == lists_again
    if lists_again:
        node.send(put("host", 1, value="older"), synced(2))
        assert settings == {"host": b"older"}
        node.reconnect()
        assert "initial" not in network.seen[-1].uri


def test_after_a_new_listing_it_has_the_revision_of_the_listing_and_only_a_difference_ends_a_wait(
    network, node, settings
):
    waiting = network.start(settings.wait())
    node.reconnect(problem(410, "compacted"))
    node.send(put("host", 1), put("port", 1), synced(20))
    assert (settings.snapshot().revision, waiting.called) == (20, False)
    node.reconnect(problem(410, "compacted"))
    node.send(put("host", 21), put("port", 1), synced(30))
    assert (settings.snapshot().revision, waiting.result) == (30, True)


def sync_at_revision(network, node, settings, revision, timeout_s=3):
    """Begin a ``sync`` whose read returns this revision."""
    node.network.serve(A, document({"items": [], "revision": revision, "next_cursor": None}), always=node.respond)
    return network.start(settings.sync(timeout_s))


def test_sync_waits_for_the_whole_revision_and_then_says_why_it_gives_up(network, node, settings):
    syncing = sync_at_revision(network, node, settings, 5)
    node.send(put("host", 5, "5.1", ends_revision=False))
    with pytest.raises(Unavailable, match="the mirror of 'app/' has not caught up"):
        network.result(syncing, within_s=3.1)


@pytest.mark.parametrize("cluster", ["first", "second"], ids=["in its first event", "in a listing"])
def test_sync_leaves_a_silent_connection_and_waits_twice_as_long_for_the_next(network, node, settings, cluster):
    def seconds_until_next_connection():
        node.send(b"event: put\ndata: ")
        silent = node.request
        began_s = network.clock.seconds()
        while node.request is silent:
            network.advance(0.1)
        return int(network.clock.seconds() - began_s)

    node.cluster = cluster
    syncing = sync_at_revision(network, node, settings, 5, timeout_s=30)
    pass_time(network, 0.2)
    assert [seconds_until_next_connection() for _ in range(2)] == [2, 4]
    node.send(put("host", 5, "5"), synced(5), heartbeat(5))
    network.result(syncing)

    syncing = sync_at_revision(network, node, settings, 6, timeout_s=30)
    pass_time(network, 0.2)
    assert seconds_until_next_connection() == 2
    node.send(heartbeat(6))
    network.result(syncing)


def test_sync_does_not_take_the_lower_revision_of_another_cluster_for_an_old_one(network, node, settings):
    node.cluster = "second"
    syncing = sync_at_revision(network, node, settings, 1)
    pass_time(network, 0.5)
    assert not syncing.called
    node.send(put("host", 1, value="other"), synced(1))
    assert (syncing.result, settings) == (None, {"host": b"other"})


def test_it_lists_the_keys_again_after_an_event_that_it_cannot_read(network, node, settings):
    node.send(b"id: 5\nevent: put\ndata: damaged\n\n")
    assert (type(settings.error), settings.is_stale) == (InvalidResponse, True)
    pass_time(network, 2)
    assert "initial" in network.seen[-1].uri


def test_the_page_of_a_proxy_is_an_error(network, node, settings):
    node.reconnect(*[raw(200, b"<html>Back soon</html>\n")] * 4)
    assert (type(settings.error), settings.is_stale) == (InvalidResponse, True)


@pytest.mark.parametrize(("fault", "reason"), [("down", "connection refused"), ("silent", "has not confirmed")])
def test_an_outage_logs_one_warning_with_the_reason_and_one_line_at_its_end(
    network, node, settings, caplog, fault, reason
):
    caplog.set_level(logging.INFO, "minicloud")
    if fault == "down":
        network.cut(A)
        del network.servers[A]
    pass_time(network, 3 * STALE_AFTER_S)
    node.reconnect()
    node.send(heartbeat(2))
    warning, end = caplog.records
    assert (warning.levelname, end.getMessage()) == ("WARNING", "The mirror of 'app/' is current again.")
    assert reason in warning.getMessage()


def test_a_quick_change_of_the_connection_logs_nothing(network, node, settings, caplog):
    network.cut(A)
    pass_time(network, QUIET_S / 2)
    node.send(heartbeat(2))
    pass_time(network, 2 * QUIET_S)
    assert (settings.is_stale, caplog.records) == (False, [])


def test_the_loop_of_one_task_does_not_make_another_read_an_older_value(network, node, settings):
    async def loop():
        seen = {}
        for key in settings:
            await network.client(A)._session.transport.pause(1)
            seen[key] = settings[key]
        return seen

    looping = network.start(loop())
    node.send(put("host", 5, "5.1"), put("port", 5, "5.2", ends_revision=True))
    assert settings["host"] == b"5"
    assert network.result(looping) == pair(1)


def test_it_works_without_a_block_until_it_is_closed(network, node):
    starting = network.start(network.client(A).mirror("app/").start())
    node.send(put("host", 1), synced(2))
    settings = network.result(starting)
    assert network.result(settings.start()) is settings
    node.send(put("host", 5, "5"))
    network.result(settings.close())
    network.settle()
    assert (settings, settings.is_stale, network.links) == ({"host": b"5"}, True, [])
    with pytest.raises(RuntimeError, match="used before"):
        network.result(settings.start())


def test_a_read_after_the_end_of_its_client_logs_one_warning(network, node, caplog):
    client = network.client(A)
    starting = network.start(client.mirror("app/").start())
    node.send(put("host", 1), synced(2))
    settings = network.result(starting)
    network.result(client.close())
    network.settle()
    assert caplog.messages == []
    assert (settings["host"], settings["host"], settings.is_stale) == (b"1", b"1", True)
    assert caplog.messages == ["The mirror of 'app/' is stale for good: its client is closed."]


@pytest.mark.parametrize("step", ["_take", "_wait_until"], ids=["following", "guarding"])
def test_an_unexpected_error_ends_the_mirror_and_is_reported(network, node, settings, monkeypatch, caplog, step):
    waiting = network.start(settings.wait())
    monkeypatch.setattr(Feed, step, lambda *arguments: 1 / 0)
    for _ in range(2):
        network.advance(STALE_AFTER_S / 2)
        if not settings.is_stale:
            node.send(heartbeat(2))
    assert (settings.is_stale, settings["host"]) == (True, b"1")
    assert isinstance(settings.error.__cause__, ZeroDivisionError)
    for call in (waiting, settings.sync()):
        with pytest.raises(ClientClosed, match="ZeroDivisionError"):
            network.result(call)
    assert caplog.messages == ["The mirror of 'app/' is stale for good: ZeroDivisionError('division by zero')"]


def test_start_reports_an_unexpected_error(network, node, monkeypatch):
    monkeypatch.setattr(Feed, "_take", lambda *arguments: 1 / 0)
    with pytest.raises(ClientClosed, match="ZeroDivisionError"):
        network.result(network.client(A).mirror("app/").start())


def test_each_start_waits_for_the_keys(network, node):
    mirror = network.client(A).mirror("app/")
    starts = [network.start(mirror.start()) for _ in range(2)]
    node.send(put("host", 1))
    assert not any(each.called for each in starts)
    node.send(synced(1))
    assert [dict(network.result(each)) for each in starts] == [{"host": b"1"}] * 2
    assert len(network.seen) == 1
    network.result(mirror.close())


def test_a_start_that_is_cancelled_leaves_the_mirror_to_the_other(network, node):
    mirror = network.client(A).mirror("app/")
    first, second = (network.start(mirror.start()) for _ in range(2))
    first.addErrback(lambda _: None).cancel()
    node.send(put("host", 1), synced(1), put("host", 2, "2", ends_revision=True))
    assert network.result(second) == {"host": b"2"}
    network.result(mirror.close())


def test_a_start_that_ends_late_hides_no_change_from_wait(network, node):
    mirror = network.client(A).mirror("app/")
    start = network.start(mirror.start())
    for number in range(int(STALE_AFTER_S) + 1):
        node.send(put(f"key{number}", 1))
        network.advance(1)
    node.send(synced(1))
    assert not start.called, "after a slow listing, it waits for a heartbeat"
    assert network.result(mirror.wait(0))
    node.send(put("host", 2, "2", ends_revision=True), timed_heartbeat(STALE_AFTER_S, 2))
    network.result(start)
    assert network.result(mirror.wait(0))
    network.result(mirror.close())


def test_each_start_gets_the_refusal(network):
    network.serve(A, problem(401, "unauthorized"))
    mirror = network.client(A).mirror("app/")
    for start in [Deferred.fromCoroutine(mirror.start()) for _ in range(2)]:
        with pytest.raises(Unauthorized):
            network.result(start)


def test_a_prefix_of_none_is_refused_at_once():
    with Client("a:9001") as kv, pytest.raises(TypeError, match="must be str"):
        kv.mirror(None)
