"""The metrics, their names and their format."""

import gc
import sys

import prometheus_client
import pytest
from attrs import asdict
from msgspec.structs import replace
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse_openmetrics
from prometheus_client.parser import text_string_to_metric_families as parse_text

from minicloud import __version__
from minicloud.kv.commands import Put
from minicloud.kv.store import Store
from minicloud.metrics.counted import OPENMETRICS_TYPE, PROMETHEUS_TYPE, Metrics, prefers_openmetrics
from minicloud.metrics.gauges import NodeGauges, TroubleGauges
from minicloud.metrics.lockless import Counter, Histogram
from minicloud.node.instruments import NodeInstruments
from minicloud.node.status import MemberStatus, NodeStatus
from minicloud.raft.configuration import Configuration, Member

NODE1, NODE2, NODE3 = (Member(f"node{n}", f"127.0.0.1:901{n}", f"127.0.0.1:900{n}") for n in (1, 2, 3))


def twelve_keys() -> Store:
    """Return a store of 4,096 bytes."""
    store = Store()
    for index, key in enumerate("abcdefghijkl", 1):
        store.apply(index, Put(key, bytes(4084 if key == "a" else 0)))
    return store


class MeasuredLeader:
    """The leader of three nodes. It is in contact with one of its two followers."""

    store = twelve_keys()
    watchers = 3
    state = "Leader"
    last_contact_ms: int | None = 0

    def status(self) -> NodeStatus:
        return NodeStatus(
            node_id="node1",
            state=self.state,
            is_leader=self.state == "Leader",
            leader_id="node1" if self.state == "Leader" else None,
            term=3,
            commit_index=10,
            applied_index=9,
            last_log_index=11,
            snapshot_index=5,
            log_entries=6,
            log_bytes=900,
            last_contact_ms=self.last_contact_ms,
            pending_proposals=2,
            caught_up=True,
            cluster_id="c",
            instance_id="i",
            configuration=Configuration((NODE1, NODE2, NODE3)),
            configuration_index=1,
        )

    def members(self) -> list[MemberStatus]:
        return [
            MemberStatus(NODE1, True, True, 11, 0, 0, None),
            MemberStatus(NODE2, False, True, 11, 0, 15, 0.002),
            MemberStatus(NODE3, False, False, 4, 7, 2000, None),
        ]


class Storage:
    snapshot_bytes = 2048
    data_key_id = ""


def samples(metrics: Metrics) -> dict[str, float]:
    """Return the value of each sample by its name and labels."""
    body = metrics.page("")[1]()
    found = {}
    for family in parse_text(body.decode()):
        for sample in family.samples:
            labels = ",".join(f"{name}={value}" for name, value in sorted(sample.labels.items()))
            found[f"{sample.name}{{{labels}}}" if labels else sample.name] = sample.value
    return found


@pytest.fixture
def metrics() -> Metrics:
    metrics = Metrics()
    metrics.register(NodeGauges(MeasuredLeader(), Storage()))
    return metrics


COUNTERS = [
    "kv_put_operations_total",
    "kv_get_operations_total",
    "kv_delete_operations_total",
    "raft_elections_total",
    "raft_leader_changes_total",
    "raft_proposals_committed_total",
    "raft_proposals_applied_total",
    "raft_proposals_failed_total",
]
GAUGES = [
    "raft_is_leader",
    "raft_has_leader",
    "raft_term",
    "raft_commit_index",
    "raft_applied_index",
    "raft_log_entries",
    "raft_log_bytes",
    "raft_proposals_pending",
    "raft_failure_tolerance",
    "raft_leader_last_contact_seconds",
    "raft_snapshot_count",
    "raft_snapshot_size_bytes",
    "kv_keys",
    "kv_store_size",
    "kv_bytes",
    "kv_watchers",
    "kv_leases",
    "kv_lock_waiters",
]
HISTOGRAMS = [
    "raft_commit_duration_seconds",
    "raft_snapshot_duration_seconds",
    "wal_fsync_duration_seconds",
    "reactor_lag_seconds",
]


@pytest.mark.parametrize("name", [*COUNTERS, *GAUGES, *(f"{name}_count" for name in HISTOGRAMS)])
def test_these_metrics_exist_from_the_start(metrics: Metrics, name: str) -> None:
    assert name in samples(metrics)


def test_every_event_of_the_node_is_counted(metrics: Metrics) -> None:
    ignoring = asdict(NodeInstruments())
    for name, callback in asdict(metrics.node_instruments, filter=lambda field, _: field.name != "audit").items():
        assert callback is not ignoring[name], f"Metrics.node_instruments does not connect {name}"


def test_counters_and_histograms_look_like_those_of_prometheus_client() -> None:
    ours, theirs, bounds = CollectorRegistry(), CollectorRegistry(), (0.0001, 0.5, 1.0)
    Metrics()  # turns off the _created series
    counters = Counter("things", "Things."), prometheus_client.Counter("things", "Things.", registry=theirs)
    histograms = (
        Histogram("times", "Times.", bounds),
        prometheus_client.Histogram("times", "Times.", buckets=bounds, registry=theirs),
    )
    ours.register(counters[0])
    ours.register(histograms[0])
    for counter, histogram in zip(counters, histograms, strict=True):
        counter.inc()
        counter.inc(3)
        for value in (0.0, 0.0001, 0.3, 0.5, 0.50001, 7.0):
            histogram.observe(value)
    assert generate_latest(ours) == generate_latest(theirs)


@pytest.mark.skipif(sys.platform != "linux", reason="prometheus_client reads them from Linux's /proc")
def test_there_are_metrics_of_the_process(metrics: Metrics) -> None:
    assert samples(metrics)["process_resident_memory_bytes"] > 0


def test_there_are_metrics_of_the_garbage_collector(metrics: Metrics) -> None:
    before = gc.get_stats()[2]["collections"]
    found = samples(metrics)
    assert before <= found["python_gc_collections_total{generation=2}"] <= gc.get_stats()[2]["collections"]


@pytest.mark.parametrize(("key_id", "value"), [("", 0), ("0123456789abcdef", 1)])
def test_a_gauge_says_whether_the_data_is_encrypted(metrics: Metrics, monkeypatch, key_id: str, value: int) -> None:
    monkeypatch.setattr(Storage, "data_key_id", key_id)
    assert samples(metrics)["storage_encrypted"] == value


def test_gauges_show_the_state_of_the_node(metrics: Metrics) -> None:
    found = samples(metrics)
    expected = {
        "raft_is_leader": 1,
        "raft_has_leader": 1,
        "raft_term": 3,
        "raft_commit_index": 10,
        "raft_applied_index": 9,
        "raft_log_entries": 6,
        "raft_log_bytes": 900,
        "raft_proposals_pending": 2,
        "raft_failure_tolerance": 0,
        "raft_leader_last_contact_seconds": 0,
        "raft_snapshot_size_bytes": 2048,
        "kv_keys": 12,
        "kv_store_size": 12,
        "kv_bytes": 4096,
        "kv_watchers": 3,
    }
    assert {name: found[name] for name in expected} == expected


def test_peer_metrics_have_only_known_values(metrics: Metrics) -> None:
    found = {name: value for name, value in samples(metrics).items() if name.startswith("raft_peer_")}
    assert found == {
        "raft_peer_up{peer=node2}": 1,
        "raft_peer_up{peer=node3}": 0,
        "raft_peer_match_index{peer=node2}": 11,
        "raft_peer_match_index{peer=node3}": 4,
        "raft_peer_round_trip_seconds{peer=node2}": 0.002,
    }


def test_a_node_without_a_leader_has_no_metric_for_its_last_contact() -> None:
    node = MeasuredLeader()
    node.state, node.last_contact_ms = "Candidate", None
    metrics = Metrics()
    metrics.register(NodeGauges(node, Storage()))
    found = samples(metrics)
    assert (found["raft_is_leader"], found["raft_has_leader"]) == (0, 0)
    assert "raft_leader_last_contact_seconds" not in found


def test_requests_and_operations_are_counted(metrics: Metrics) -> None:
    metrics.requests.finished("PUT", "/kv/{key}", 200, [0.003, 0.003])
    metrics.requests.finished("PUT", "/kv/{key}", 503, [0.004])
    metrics.operations.puts, metrics.operations.gets, metrics.operations.deletes = 1, 2, 1
    found = samples(metrics)
    assert found["http_requests_total{code=200,method=PUT,route=/kv/{key}}"] == 2
    assert found["http_requests_total{code=503,method=PUT,route=/kv/{key}}"] == 1
    assert found["http_request_duration_seconds_count{method=PUT,route=/kv/{key}}"] == 3
    assert found["http_request_duration_seconds_bucket{le=0.0025,method=PUT,route=/kv/{key}}"] == 0
    assert found["http_request_duration_seconds_bucket{le=0.005,method=PUT,route=/kv/{key}}"] == 3
    names = ("kv_put_operations_total", "kv_get_operations_total", "kv_delete_operations_total")
    assert [found[name] for name in names] == [1, 2, 1]


def test_the_version_is_a_label(metrics: Metrics) -> None:
    (build,) = [name for name in samples(metrics) if name.startswith("minicloud_build_info")]
    assert f"version={__version__}" in build
    assert "twisted=" in build


def test_two_nodes_in_one_process_have_separate_metrics() -> None:
    one, other = Metrics(), Metrics()
    one.operations.puts += 1
    assert samples(one)["kv_put_operations_total"] == 1
    assert samples(other)["kv_put_operations_total"] == 0


def test_counters_have_no_created_series(metrics: Metrics) -> None:
    metrics.requests.finished("GET", "/livez", 200, [0.1])
    assert not [name for name in samples(metrics) if "_created" in name]


def test_plain_text_is_the_default_and_prometheus_gets_openmetrics(metrics: Metrics) -> None:
    content_type, build = metrics.page("*/*")
    assert content_type == PROMETHEUS_TYPE
    assert list(parse_text(build().decode()))
    content_type, build = metrics.page(
        "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.2"
    )
    assert content_type == OPENMETRICS_TYPE
    body = build()
    assert body.endswith(b"# EOF\n")
    assert list(parse_openmetrics(body.decode()))


@pytest.mark.parametrize(
    ("accept", "openmetrics"),
    [
        ("", False),
        ("text/html, */*", False),
        ("application/openmetrics-text", True),
        ("APPLICATION/OpenMetrics-Text ; version=1.0.0", True),
        ("application/openmetrics-text;q=0", False),
        ("application/openmetrics-text;q=0.2,text/plain", False),
        ("application/openmetrics-text; version=x ; q=high", False),
        (";;,,;q=1", False),
    ],
)
def test_the_accept_header_selects_the_format(accept: str, openmetrics: bool) -> None:
    assert prefers_openmetrics(accept) is openmetrics


@pytest.mark.parametrize(
    ("fields", "troubles"),
    [
        ({}, {"disk_full": 0}),
        ({"disk_free_bytes": 2**20, "disk_total_bytes": 2**30}, {"disk_full": 1}),
        ({"problem_code": "disk_full", "problem": "It is full."}, {"disk_full": 2}),
        ({"problem_code": "data_lost", "problem": "It is gone."}, {"disk_full": 0, "data_lost": 2}),
        ({"other_token_ids": ["node2"]}, {"disk_full": 0, "other_token": 1}),
        ({"failed_links": {"node3": "wrong_instance"}}, {"disk_full": 0, "wrong_data_folder": 2}),
        ({"failed_links": {"node2": "wrong_instance"}}, {"disk_full": 0}),
    ],
)
def test_a_trouble_in_the_status_is_a_metric(fields: dict, troubles: dict[str, int]) -> None:
    metrics = Metrics()
    status = replace(MeasuredLeader().status().document(), unlinked_ids=["node3"], unix_time=1.8e9, **fields)
    metrics.register(TroubleGauges(MeasuredLeader(), lambda: status))
    found = samples(metrics)
    assert {name: value for name, value in found.items() if name.startswith("minicloud_trouble")} == {
        f"minicloud_trouble{{code={code}}}": level for code, level in troubles.items()
    }
    assert (found["raft_peer_linked{peer=node2}"], found["raft_peer_linked{peer=node3}"]) == (1, 0)
    assert found["minicloud_time_seconds"] == 1.8e9
    assert found.get("disk_free_bytes") == fields.get("disk_free_bytes")
