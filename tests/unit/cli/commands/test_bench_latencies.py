"""``bench``: the number of concurrent requests, and the latencies that it shows."""

import json
import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import cycle
from typing import Any

import pytest
from attrs import define, field
from twisted.web.server import NOT_DONE_YET

from tests.support.scripted_servers import STEP_S, Network, document, found
from tests.unit.cli.in_process import SERVER, Cloudctl

KEYS = 20
SECONDS = 4.0

DELAYS_MS = {"PUT": [30] * 2 + [60] * 12 + [150] * 5 + [400], "GET": [10] * 3 + [20] * 14 + [50] * 2 + [90]}
"""The store's delays, in turn. Their percentiles 5, 50, 90 and 99 all differ."""


@define
class SlowStore:
    """Responds after a known delay, and counts the requests in flight."""

    network: Network
    delays_ms: dict[str, Iterator[int]] = field(factory=lambda: {name: cycle(all_) for name, all_ in DELAYS_MS.items()})
    taken_ms: dict[str, list[int]] = field(factory=lambda: defaultdict(list))
    """The delays for each method, in the order of the requests."""
    in_flight: int = 0
    most_in_flight: dict[str, int] = field(factory=lambda: defaultdict(int))
    """The most requests in flight at the arrival of a request with this method."""

    def __call__(self, request: Any) -> bytes | int:
        method = request.method.decode()
        self.in_flight += 1
        self.most_in_flight[method] = max(self.most_in_flight[method], self.in_flight)
        delay_ms = next(self.delays_ms[method]) if method in self.delays_ms else 10
        self.taken_ms[method].append(delay_ms)
        # The clock advances in steps. The response is sent in the step that completes the delay.
        self.network.clock.callLater(delay_ms / 1000 - STEP_S / 2, self._respond, method, request)
        return NOT_DONE_YET

    def _respond(self, method: str, request: Any) -> None:
        self.in_flight -= 1
        reply = found(b"v", 1) if method == "GET" else document({"revision": 1, "created": True, "deleted": 0})
        request.write(reply(request))
        request.finish()


@pytest.fixture
def store(network: Network) -> SlowStore:
    store = SlowStore(network)
    network.serve(SERVER, always=store)
    return store


def run_bench(cloudctl: Cloudctl, workload: str, connections: int, *more: str) -> dict[str, Any]:
    options = ("--duration", f"{SECONDS:g}", "--keys", str(KEYS), "--connections", str(connections), "-o", "json")
    done = cloudctl("bench", workload, *options, "--timeout", "60", *more)
    assert done.status == 0, done.err
    return json.loads(done.out)


def exact(delays_ms: Sequence[int], percent: float) -> int:
    """Return the smallest delay that this percentage of requests does not exceed."""
    return sorted(delays_ms)[max(1, math.ceil(len(delays_ms) * percent / 100)) - 1]


def assert_is_exact(result: dict[str, Any], delays_ms: Sequence[int]) -> None:
    assert result["requests"] == len(delays_ms)
    for name, percent in (("p50_ms", 50), ("p90_ms", 90), ("p99_ms", 99), ("max_ms", 100)):
        assert result[name] == pytest.approx(exact(delays_ms, percent), rel=0.01), name


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("connections", [1, 2, 7])
@pytest.mark.parametrize(("workload", "method"), [("put", "PUT"), ("get", "GET")])
def test_each_connection_always_has_a_request_in_flight(
    store: SlowStore, cloudctl: Cloudctl, workload: str, method: str, connections: int
) -> None:
    result = run_bench(cloudctl, workload, connections)
    assert store.most_in_flight[method] == connections == result["connections"]
    assert store.in_flight == 0
    # No connection is ever idle, except after its last request.
    busy_s = sum(store.taken_ms[method][-result["requests"] :]) / 1000
    assert busy_s == pytest.approx(connections * SECONDS, abs=connections * max(DELAYS_MS[method]) / 1000)


@pytest.mark.parametrize(
    ("percent", "put_ms", "get_ms"), [(5, 30, 10), (50, 60, 20), (90, 150, 50), (99, 400, 90), (100, 400, 90)]
)
def test_the_scripted_delays_have_distinct_percentiles(percent: float, put_ms: int, get_ms: int) -> None:
    assert (exact(DELAYS_MS["PUT"], percent), exact(DELAYS_MS["GET"], percent)) == (put_ms, get_ms)


@pytest.mark.thorough
@pytest.mark.parametrize("connections", [1, 4])
def test_the_latencies_of_reads_are_exact(store: SlowStore, cloudctl: Cloudctl, connections: int) -> None:
    result = run_bench(cloudctl, "get", connections)
    assert result["requests"] > 100
    assert_is_exact(result, store.taken_ms["GET"])
    assert (result["p50_ms"], result["p90_ms"]) == (pytest.approx(20, rel=0.01), pytest.approx(50, rel=0.01))
    assert (result["p99_ms"], result["max_ms"]) == (pytest.approx(90, rel=0.01), pytest.approx(90, rel=0.01))
    assert result["per_second"] == pytest.approx(result["requests"] / result["seconds"], abs=0.1)
    assert result["seconds"] == pytest.approx(SECONDS, abs=0.1)


@pytest.mark.thorough
def test_the_latencies_of_writes_do_not_include_the_first_test_write(store: SlowStore, cloudctl: Cloudctl) -> None:
    assert_is_exact(run_bench(cloudctl, "put", 4), store.taken_ms["PUT"][1:])


@pytest.mark.thorough
def test_a_mixed_load_has_latencies_for_each_method_and_for_both(store: SlowStore, cloudctl: Cloudctl) -> None:
    result = run_bench(cloudctl, "mixed", 4, "--reads", "50")
    puts, gets = store.taken_ms["PUT"][KEYS:], store.taken_ms["GET"]
    assert_is_exact(result["methods"]["put"], puts)
    assert_is_exact(result["methods"]["get"], gets)
    assert_is_exact(result, puts + gets)


@pytest.mark.thorough
def test_a_table_has_the_same_latencies(store: SlowStore, cloudctl: Cloudctl) -> None:
    few = ("--duration", f"{SECONDS:g}", "--keys", "5", "--connections", "2", "-o", "plain")
    heading, row = (line.split("\t") for line in cloudctl("bench", "get", *few).out.decode().splitlines())
    shown = dict(zip(heading, row, strict=True))
    assert (shown["load"], shown["requests"], shown["errors"]) == ("get", str(len(store.taken_ms["GET"])), "0")
    for column, percent in (("p50 ms", 50), ("p90 ms", 90), ("p99 ms", 99), ("max ms", 100)):
        assert float(shown[column]) == pytest.approx(exact(store.taken_ms["GET"], percent), rel=0.01), column
