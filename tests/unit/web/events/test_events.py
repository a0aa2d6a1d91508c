"""The stream of GET /events. The content of the events has its own tests."""

from itertools import pairwise

import pytest
from attrs import evolve
from msgspec.structs import replace

from minicloud.http.limits import DRAIN_LIMIT_BYTES, STALL_TIMEOUT_S, STOP_LINGER_S, TIMEOUTS_S, Phase
from minicloud.web.events.overview import Overview
from minicloud.web.limits import MAX_STREAMS
from tests.support.memory_http import encode_request
from tests.unit.web.event_stage import EventClient, EventCluster, split_events

pytestmark = pytest.mark.medium

# The head


def test_the_headers_of_the_stream(stage):
    lines = stage.watch().head.split("\r\n")
    assert lines[0] == "HTTP/1.1 200 OK"
    assert {
        "Content-Type: text/event-stream; charset=utf-8",
        "Cache-Control: no-store",
        "X-Accel-Buffering: no",
        "Transfer-Encoding: chunked",
        "Minicloud-Node: node1",
        "Minicloud-Leader: node1",
        "Minicloud-Revision: 3",
        "X-Content-Type-Options: nosniff",
        "Connection: close",
    } <= set(lines)
    assert not [line for line in lines if line.startswith("Content-Length")]


def test_an_http_1_0_client_gets_no_chunks(stage):
    connection = stage.connect()
    connection.send(b"GET /events HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    page = EventClient(connection, stage.clock)
    assert "Transfer-Encoding" not in page.head
    assert "Connection: close" in page.head
    assert page.names() == ["cluster", "rates", "changes"]
    stage.servers["node1"].shut_down(1.0)
    assert connection.closing
    assert len(split_events(page.body)) == 3


def test_head_returns_the_headers_and_keeps_the_connection(stage):
    connection = stage.connect()
    connection.request("HEAD", "/events")
    connection.request("GET", "/health")
    head, rest = connection.transport.value().split(b"\r\n\r\n", 1)
    assert b"Content-Type: text/event-stream; charset=utf-8" in head
    assert not {b"Content-Length", b"Transfer-Encoding", b"Connection"} & {
        line.partition(b":")[0] for line in head.split(b"\r\n")
    }
    assert rest.startswith(b"HTTP/1.1 200 OK\r\n")
    assert rest.endswith(b"\r\n\r\nOK")


def test_the_events_need_no_token():
    stage = EventCluster(settings={"auth_token": "secret", "auth_reads": True})
    assert "200 OK" in stage.watch().head
    assert stage.ask("/events?format=json").code == 200


def test_an_unknown_host_is_rejected(stage):
    assert stage.ask("/events", host="evil.example").code == 421


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE"])
def test_other_methods_return_405(stage, method):
    response = stage.ask("/events", method=method)
    assert (response.code, response["Allow"]) == (405, "GET, HEAD")


@pytest.mark.parametrize(
    "query",
    [
        "format=xml",
        "format=",
        "samples_after=5",
        "changes_after=5",
        "format=json&samples_after=",
        "format=json&samples_after=-1",
        "format=json&samples_after=nan",
        "format=json&samples_after=1e9",
        "format=json&samples_after=1.5",
        "format=json&samples_after=1234567890123",
        "format=json&changes_after=%D9%A3",
        "format=json&changes_after=1&changes_after=1",
        "format=json&since=5",
        "format=json&format=json",
        "prefix=a",
    ],
)
def test_invalid_parameters_are_rejected(stage, query):
    response = stage.ask(f"/events?{query}")
    assert (response.code, response.problem) == (400, "bad_parameter")


# The events


def test_the_stream_begins_with_one_event_of_each_kind(stage):
    assert stage.watch().names() == ["cluster", "rates", "changes"]


@pytest.mark.thorough
def test_there_is_a_cluster_event_at_least_every_second(stage):
    page = stage.watch()
    stage.pass_time(2.0)  # the status of the other members no longer changes
    page.fresh()
    arrived = []
    for _ in range(500):
        stage.pass_time(0.01)
        arrived += [stage.clock.seconds() for _ in page.fresh("cluster")]
    gaps = [after - before for before, after in pairwise(arrived)]
    assert 4 <= len(arrived) <= 6
    assert max(gaps) <= 1.0 + 0.02


def _lose_leader(stage):
    stage.cluster.leader = None


def _change_state(stage):
    stage.cluster.nodes["node1"].state = "Candidate"


def _change_term(stage):
    node = stage.cluster.nodes["node1"]
    status = node.status
    node.status = lambda: replace(status(), term=2)


def _remove_member(stage):
    stage.cluster.configuration = stage.cluster.configuration.without("node3")


def _silence_member(stage):
    node = stage.cluster.nodes["node1"]
    members = node.members
    node.members = lambda: [evolve(each, healthy=each.member.node_id != "node3") for each in members()]


@pytest.mark.parametrize("change", [_lose_leader, _change_state, _change_term, _remove_member, _silence_member])
def test_a_change_is_sent_within_a_quarter_of_a_second(stage, change):
    page = stage.watch()
    stage.pass_time(2.07)
    page.fresh()
    change(stage)
    stage.pass_time(0.25)
    assert page.fresh("cluster")


def test_all_clients_get_the_same_events(stage, monkeypatch):
    monkeypatch.setattr(stage.cluster.nodes["node1"], "wall_s", lambda: 1_800_000_000.0)  # The status has the time.
    pages = [stage.watch() for _ in range(3)]
    stage.pass_time(3.3)
    assert pages[0].body == pages[1].body == pages[2].body
    assert len(pages[0].events("rates")) == 4


@pytest.mark.thorough
def test_a_stream_has_no_deadline(stage):
    page = stage.watch()
    for _ in range(400):
        stage.clock.advance(1.0)
    assert not page.connection.closing
    assert len(page.events("cluster")) > 300


# As JSON


def test_format_json_returns_the_same_events_as_one_document(stage):
    stage.pass_time(3.0)
    page = stage.watch()
    response = stage.ask("/events?format=json")
    assert response["Content-Type"] == "application/json"
    assert response["Cache-Control"] == "no-store"
    document = response.json
    assert list(document) == ["cluster", "rates", "changes", "member_rates"]
    assert list(document["cluster"]) == list(page.events("cluster")[0])
    assert document["rates"] == page.events("rates")[0]
    assert document["changes"] == page.events("changes")[0]


def test_a_client_can_request_only_newer_items(stage):
    stage.pass_time(5.0)
    before = stage.ask("/events?format=json").json
    newest, item = before["rates"]["samples"][-1], before["changes"]["items"][-1]
    stage.pass_time(3.0)
    after = stage.ask(f"/events?format=json&samples_after={newest['number']}&changes_after={item['number']}").json
    assert [round(sample["at"] - newest["at"], 1) for sample in after["rates"]["samples"]] == [1.0, 2.0, 3.0]
    assert [sample["number"] - newest["number"] for sample in after["rates"]["samples"]] == [1, 2, 3]
    assert after["changes"]["items"] == []
    without_changes = stage.ask(f"/events?format=json&changes_after={item['number']}").json
    assert without_changes["rates"]["samples"][0]["number"] == 1
    assert without_changes["changes"]["items"] == []


@pytest.mark.parametrize("step_s", [-3600.0, 3600.0])
def test_a_step_of_the_wall_clock_does_not_omit_or_repeat_items(stage, step_s):
    stage.pass_time(5.3)
    stage.time_of_day_step_s = step_s
    stage.cluster.leader = None
    stage.pass_time(2.0)
    after = stage.ask("/events?format=json&samples_after=5&changes_after=2").json
    assert [sample["number"] for sample in after["rates"]["samples"]] == [6, 7]
    assert [item["kind"] for item in after["changes"]["items"]] == ["no_leader"]


def test_numbers_from_before_a_restart_return_all_items(stage):
    stage.pass_time(5.3)
    everything = stage.ask("/events?format=json").json
    found = stage.ask("/events?format=json&samples_after=6&changes_after=400").json
    assert len(found["rates"]["samples"]) == 5
    assert found["changes"] == everything["changes"]


def test_head_of_format_json_returns_its_headers(stage):
    get, head = stage.ask("/events?format=json"), stage.ask("/events?format=json", method="HEAD")
    assert (head.code, head.body) == (200, b"")
    assert abs(int(head["Content-Length"]) - len(get.body)) < 20


# Metrics


def test_a_stream_is_counted_when_it_begins(stage):
    stage.kill("node2")  # The other members would count the requests for their samples.
    stage.kill("node3")
    page = stage.watch()
    assert stage.counted == [("GET", "/events", 200, 0.0)]
    stage.pass_time(5.0)
    page.connection.disconnect()
    assert [labels for labels in stage.counted if labels[1] == "/events"] == [("GET", "/events", 200, 0.0)]


# Clients that disconnect, do not read, or continue to send


def test_nothing_is_sent_to_a_client_that_has_disconnected(stage):
    page = stage.watch()
    stage.pass_time(1.0)
    page.connection.disconnect()
    received = page.body
    stage.pass_time(2.0)
    assert page.body == received


def test_requests_after_a_stream_are_ignored(stage):
    connection = stage.connect()
    connection.send(encode_request("GET", "/events") + encode_request("GET", "/health"))
    connection.request("PUT", "/kv/a", body=b"x" * 100_000)
    stage.pass_time(2.0)
    assert connection.transport.producerState == "producing", "the data is dropped, so the client need not wait"
    assert connection.transport.value().count(b"HTTP/1.1 ") == 1
    stage.servers["node1"].shut_down(1.0)
    assert connection.transport.value().endswith(b"\r\n0\r\n\r\n")
    assert {labels[1] for labels in stage.counted} == {"/events", "/raft/status"}


def test_a_client_that_sends_too_much_is_disconnected(stage):
    page = stage.watch()
    megabyte = b"x" * 1024 * 1024
    for _ in range(DRAIN_LIMIT_BYTES // len(megabyte)):
        page.connection.send(megabyte)
    assert not page.connection.closing
    page.connection.send(b"x")
    assert page.connection.closing


@pytest.mark.thorough
def test_nothing_is_sent_while_a_client_does_not_read(stage):
    page = stage.watch()
    page.stop_reading()
    received = page.body
    stage.pass_time(10.0)
    _lose_leader(stage)
    stage.pass_time(5.0)
    assert page.body == received


@pytest.mark.thorough
def test_a_client_that_reads_again_gets_the_newest_cluster_and_all_samples_and_changes(stage):
    page = stage.watch()
    page.stop_reading()
    page.fresh()
    stage.pass_time(10.0)
    _lose_leader(stage)
    stage.pass_time(5.3)
    page.read_again()
    (cluster,) = page.fresh("cluster")
    assert cluster["leader"] is None
    samples = [sample for event in page.events("rates") for sample in event["samples"]]
    assert len(samples) == 15
    items = [item for event in page.events("changes") for item in event["items"]]
    assert [item["number"] for item in items] == list(range(1, len(items) + 1))
    assert items[-1]["kind"] == "no_leader"
    stage.pass_time(1.0)
    assert page.fresh("rates") != []


@pytest.mark.thorough
def test_a_client_that_does_not_read_for_a_long_time_is_disconnected(stage):
    page = stage.watch()
    page.stop_reading()
    stage.pass_time(STALL_TIMEOUT_S - 1)
    assert not page.connection.transport.aborted
    stage.pass_time(2.3)
    assert page.connection.transport.aborted


@pytest.mark.thorough
def test_a_client_that_reads_from_time_to_time_stays_connected(stage):
    page = stage.watch()
    for _ in range(3):
        page.stop_reading()
        stage.pass_time(STALL_TIMEOUT_S - 1)
        page.read_again()
    assert not page.connection.transport.aborted


def test_the_server_still_reads_from_a_client_that_does_not_read(stage):
    """Otherwise, it would not notice that the client disconnects."""
    page = stage.watch()
    page.stop_reading()
    assert page.connection.transport.producerState == "producing"


# Faults in our own code


def _break(stage, once):
    """Make the list of members raise an error."""
    node = stage.cluster.nodes["node1"]
    members = node.members

    def broken():
        if once:
            node.members = members
        raise RuntimeError("a fault")

    node.members = broken


@pytest.mark.logs_failure(of=[RuntimeError])
def test_all_events_continue_after_a_fault(stage):
    page = stage.watch()
    stage.pass_time(2.0)
    page.fresh()
    _break(stage, once=True)
    stage.pass_time(3.0)
    stage.cluster.leader = None
    stage.pass_time(0.3)
    names = [name for name, _ in split_events(page.body)[-20:]]
    assert {"cluster", "rates", "changes"} <= set(names)
    assert page.events("changes")[-1]["items"][-1]["kind"] == "no_leader"
    assert page.events("cluster")[-1]["leader"] is None


@pytest.mark.logs_failure(of=[RuntimeError])
def test_samples_and_deadlines_do_not_depend_on_the_list_of_members(stage):
    page = stage.watch()
    page.stop_reading()
    _break(stage, once=False)
    stage.pass_time(STALL_TIMEOUT_S + 1.3)
    assert page.connection.transport.aborted
    assert stage.rates["node1"].samples.count >= STALL_TIMEOUT_S


@pytest.mark.logs_failure(of=[RuntimeError])
def test_cluster_events_do_not_depend_on_the_list_of_changes(stage, monkeypatch):
    page = stage.watch()
    stage.pass_time(2.0)
    page.fresh()

    def broken(changes):
        raise RuntimeError("a fault")

    monkeypatch.setattr("minicloud.web.events.changes.ChangeLog.check", broken)
    stage.pass_time(3.3)
    assert len(page.fresh("cluster")) >= 3


@pytest.mark.logs_failure(of=[RuntimeError])
def test_there_are_more_samples_after_a_fault(stage, monkeypatch):
    page = stage.watch()
    page.fresh()

    def broken(latencies, *ranks):
        raise RuntimeError("a fault")

    with monkeypatch.context() as patch:
        patch.setattr("minicloud.common.latencies.Latencies.percentiles_ms", broken)
        stage.pass_time(2.3)
        assert page.fresh("rates") == []
    stage.pass_time(2.0)
    assert len(page.fresh("rates")) == 2


# Limits


def test_the_number_of_streams_is_limited(stage):
    pages = [stage.watch() for _ in range(MAX_STREAMS)]
    response = stage.ask("/events")
    assert (response.code, response.problem, response["Retry-After"]) == (503, "overloaded", "1")
    assert stage.ask("/events?format=json").code == 200
    pages[0].connection.disconnect()
    assert "200 OK" in stage.watch().head


@pytest.mark.thorough
def test_an_aborted_stream_does_not_count(stage):
    pages = [stage.watch() for _ in range(MAX_STREAMS)]
    for page in pages:
        page.stop_reading()
    stage.pass_time(STALL_TIMEOUT_S + 1.3)
    assert "200 OK" in stage.watch().head


# The node stops


def test_a_stream_ends_when_the_node_stops(stage):
    page = stage.watch()
    stopped = []
    stage.servers["node1"].shut_down(10.0).addCallback(stopped.append)
    assert page.has_ended
    assert page.connection.closing
    page.connection.disconnect()
    assert stopped == [None]


def test_a_client_that_does_not_read_is_disconnected_when_the_node_stops(stage):
    page = stage.watch()
    page.stop_reading()
    stage.servers["node1"].shut_down(10.0)
    assert page.connection.transport.aborted


def test_a_client_has_little_time_to_read_the_end_of_the_stream(stage):
    page = stage.watch()
    stage.servers["node1"].shut_down(10.0)
    assert not page.connection.transport.aborted
    stage.pass_time(TIMEOUTS_S[Phase.ENDING] + 1.01)
    assert page.connection.transport.aborted


@pytest.mark.parametrize("target", ["/events", "/events?format=json"])
def test_a_stopping_node_begins_no_stream(stage, target):
    connection = stage.connect()
    stage.servers["node1"].shut_down(10.0)
    stage.pass_time(STOP_LINGER_S / 2)
    connection.request("GET", target)
    response = connection.response()
    assert (response.code, response.problem, response["Connection"]) == (503, "stopping", "close")


def test_no_timer_remains_after_the_end():
    stage = EventCluster()
    pages = [stage.watch(node_id) for node_id in stage.servers]
    stage.pass_time(1.05)
    for server, page in zip(stage.servers.values(), pages, strict=True):
        server.shut_down(0.0)
        page.connection.disconnect()
    stage.pass_time(STOP_LINGER_S + 3.0)
    assert [call for call in stage.clock.getDelayedCalls() if "HTTPConnectionPool" not in str(call)] == []


def test_without_a_client_the_members_are_judged_only_after_a_change(monkeypatch):
    cluster = EventCluster()
    cluster.pass_time(1.0)
    judged = []
    check = Overview.check
    monkeypatch.setattr(Overview, "check", lambda overview: judged.append(overview) or check(overview))
    cluster.pass_time(1.0)
    assert not judged
    cluster.cluster.leader = cluster.cluster.configuration.get("node2")
    cluster.pass_time(1.0)
    assert len(judged) == len(set(judged)) == 3
