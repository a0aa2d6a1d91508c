"""The rates event, which has a sample for each second."""

import pytest

from minicloud.common.latencies import Latencies
from minicloud.web.events.rates import Newest, Rates
from minicloud.web.limits import KEPT_SAMPLES, SAMPLE_LATENCIES, SHORTEST_SAMPLE_S
from tests.unit.web.event_stage import EventCluster

KEY = "/kv/{key}"


@pytest.fixture
def rates(clock):
    return Rates(clock.seconds, lambda: 1000.5 + clock.seconds())


def sample(rates, clock, seconds=1.0):
    clock.advance(seconds)
    rates.sample()
    return rates.samples.after(rates.samples.count - 1)[0]


def test_an_idle_second_has_zeros_and_no_latencies(rates, clock):
    found = sample(rates, clock)
    assert found.at == 1001.5
    assert (found.writes_applied_per_s, found.puts_per_s, found.gets_per_s) == (0, 0, 0)
    assert (found.deletes_per_s, found.errors_per_s) == (0, 0)
    assert [found.put_p50_ms, found.put_p99_ms, found.get_p50_ms, found.get_p99_ms] == [None] * 4


def test_requests_are_counted_by_method(rates, clock):
    for method, count in (("PUT", 2), ("GET", 3), ("HEAD", 1), ("DELETE", 5), ("POST", 7), ("other", 7)):
        for _ in range(count):
            rates.requests_finished(method, KEY, 200, [0.001])
    rates.applied(40)
    rates.applied(2)
    found = sample(rates, clock)
    assert (found.puts_per_s, found.gets_per_s, found.deletes_per_s, found.writes_applied_per_s) == (2, 4, 5, 42)


def test_the_counts_of_a_sample_begin_at_zero(rates, clock):
    rates.requests_finished("PUT", KEY, 500, [0.001])
    rates.applied(1)
    sample(rates, clock)
    found = sample(rates, clock)
    assert (found.puts_per_s, found.errors_per_s, found.writes_applied_per_s, found.put_p50_ms) == (0, 0, 0, None)


def test_a_late_sample_has_the_average_rates(rates, clock):
    for _ in range(100):
        rates.requests_finished("GET", KEY, 404, [0.001])
    rates.applied(50)
    found = sample(rates, clock, seconds=4.0)
    assert (found.gets_per_s, found.writes_applied_per_s) == (25, 12.5)


def test_there_is_no_sample_right_after_a_late_one(rates, clock):
    sample(rates, clock, seconds=1.99)
    rates.requests_finished("PUT", KEY, 200, [0.004])
    clock.advance(0.01)
    rates.sample()
    assert rates.samples.count == 1, "one request in 0.01 s would be a hundred per second"
    rates.requests_finished("PUT", KEY, 200, [0.004])
    rates.applied(2)
    found = sample(rates, clock, seconds=1.0)
    assert (found.puts_per_s, found.writes_applied_per_s, found.put_p50_ms) == (1.98, 1.98, 4)
    assert rates.samples.count == 2


def test_a_sample_covers_at_least_half_a_second(rates, clock):
    rates.applied(3)
    assert sample(rates, clock, seconds=SHORTEST_SAMPLE_S).writes_applied_per_s == 6


@pytest.mark.parametrize(
    ("route", "code", "errors"),
    [(KEY, 503, 1), ("/kv", 500, 1), (KEY, 404, 0), (KEY, 499, 0), ("/raft/join", 503, 0), ("/readyz", 503, 0)],
)
def test_errors_are_responses_with_5xx_to_requests_for_keys(rates, clock, route, code, errors):
    rates.requests_finished("GET", route, code, [0.001])
    assert sample(rates, clock).errors_per_s == errors


@pytest.mark.parametrize("code", [307, 499])
def test_redirects_and_clients_that_disconnect_are_not_counted(rates, clock, code):
    rates.requests_finished("PUT", KEY, code, [0.001])
    found = sample(rates, clock)
    assert (found.puts_per_s, found.put_p50_ms) == (0, None)


def test_other_routes_do_not_count_as_reads(rates, clock):
    for route in ("/kv", "/metrics", "/events", "/raft/status", "unmatched"):
        rates.requests_finished("GET", route, 200, [0.001])
    assert sample(rates, clock).gets_per_s == 0


def test_percentiles_are_in_milliseconds(rates, clock):
    for number in range(1, 101):
        rates.requests_finished("PUT", KEY, 200, [number / 1000])
        rates.requests_finished("GET", KEY, 200, [number / 10_000])
    found = sample(rates, clock)
    assert (found.put_p50_ms, found.put_p99_ms) == (50, 99)
    assert (found.get_p50_ms, found.get_p99_ms) == (5, 9.9)


def test_the_percentiles_of_one_request_are_its_latency(rates, clock):
    rates.requests_finished("PUT", KEY, 200, [0.0123456])
    found = sample(rates, clock)
    assert (found.put_p50_ms, found.put_p99_ms) == (12.346, 12.346)


def test_a_limited_number_of_latencies_is_kept_and_represents_all():
    latencies, count = Latencies(SAMPLE_LATENCIES), 100_000
    for number in range(count):
        latencies.add(number / count)
    assert latencies.count == count
    assert SAMPLE_LATENCIES // 2 <= len(latencies._selected) <= SAMPLE_LATENCIES
    median, high = latencies.percentiles_ms(0.5, 0.99)
    assert abs(median - 500) < 5
    assert abs(high - 990) < 5


def test_the_oldest_items_are_dropped_and_the_numbers_continue():
    newest = Newest(3)
    assert (newest.count, newest.after(0)) == (0, [])
    for thing in "abcde":
        newest.add(thing)
    assert newest.count == 5
    assert newest.after(0) == newest.after(2) == ["c", "d", "e"]
    assert newest.after(4) == ["e"]
    assert newest.after(5) == []


# On the stream


def test_a_new_client_gets_all_samples():
    stage = EventCluster()
    stage.pass_time(5.3)
    (first,) = stage.watch().events("rates")
    assert len(first["samples"]) == 5
    assert [sample["number"] for sample in first["samples"]] == [1, 2, 3, 4, 5]
    assert list(first["samples"][0]) == [
        "number",
        "at",
        "writes_applied_per_s",
        "puts_per_s",
        "gets_per_s",
        "deletes_per_s",
        "errors_per_s",
        "put_p50_ms",
        "put_p99_ms",
        "get_p50_ms",
        "get_p99_ms",
        "forwarded_puts_per_s",
        "forwarded_deletes_per_s",
        "forwarded_errors_per_s",
    ]


def test_a_client_gets_a_new_sample_every_second():
    stage = EventCluster()
    page = stage.watch()
    page.fresh()
    stage.pass_time(4.3)
    fresh = page.fresh("rates")
    assert [len(event["samples"]) for event in fresh] == [1, 1, 1, 1]
    times = [event["samples"][0]["at"] for event in fresh]
    assert [round(at - times[0]) for at in times] == [0, 1, 2, 3]


@pytest.mark.thorough
def test_only_the_newest_are_kept():
    stage = EventCluster()
    for _ in range(KEPT_SAMPLES + 20):
        stage.clock.advance(1.0)
    (first,) = stage.watch().events("rates")
    assert len(first["samples"]) == KEPT_SAMPLES
    assert first["samples"][-1]["at"] == stage.now()


def test_requests_to_this_node_are_in_its_rates():
    stage = EventCluster()
    for number in range(5):
        assert stage.ask(f"/kv/{number}", method="PUT", body=b"x").code == 200
    assert stage.ask("/kv/1").code == 200
    assert stage.ask("/kv/9", method="DELETE").code == 200
    stage.cluster.leader = None
    assert stage.ask("/kv/1").code == 503
    stage.rates["node1"].applied(6)
    stage.pass_time(1.3)
    (sample,) = stage.watch().events("rates")[0]["samples"]
    counts = [sample[f"{name}_per_s"] for name in ("puts", "gets", "deletes", "errors", "writes_applied")]
    assert [round(count) for count in counts] == [5, 2, 1, 1, 6]
    assert sample["put_p50_ms"] is not None
    (other,) = stage.watch("node2").events("rates")[0]["samples"]
    assert other["puts_per_s"] == 0
