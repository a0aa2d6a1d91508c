"""Metrics for HTTP requests, key operations and connections.

Requests are counted in batches, because updating the metrics after each request would cost more
than parsing the request.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from attrs import define, field, frozen
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from minicloud.http.server import Server
from minicloud.node.instruments import Operations


@define
class _Durations:
    """Durations of the requests with the same method and route."""

    below: list[int]  # For each bucket, how many requests took no longer than its upper bound.
    count: int = 0
    sum_s: float = 0.0


@define(eq=False)
class HttpRequests(Collector):
    """``route`` is a template such as ``/kv/{key}``, which keeps the number of series small."""

    buckets_s: Sequence[float]
    _counts: defaultdict[tuple[str, str, str], int] = field(factory=lambda: defaultdict(int))
    _durations: dict[tuple[str, str], _Durations] = field(factory=dict)

    def finished(self, method: str, route: str, status: int, seconds: list[float]) -> None:
        """Count requests with the same labels. ``seconds`` has the time of each."""
        self._counts[method, route, str(status)] += len(seconds)
        durations = self._durations.get((method, route))
        if durations is None:
            durations = _Durations([0] * len(self.buckets_s))
            self._durations[method, route] = durations
        ordered = sorted(seconds)
        for number, bound_s in enumerate(self.buckets_s):
            durations.below[number] += bisect_right(ordered, bound_s)
        durations.count += len(seconds)
        durations.sum_s += sum(seconds)

    def collect(self) -> Iterable[Metric]:
        requests = CounterMetricFamily("http_requests", "HTTP requests served.", labels=("method", "route", "code"))
        for labels, count in self._counts.items():
            requests.add_metric(labels, count)
        yield requests
        durations = HistogramMetricFamily(
            "http_request_duration_seconds",
            "Time from the end of a request's header to its response.",
            labels=("method", "route"),
        )
        for (method, route), found in self._durations.items():
            buckets: list[Any] = [
                (str(bound_s), below) for bound_s, below in zip(self.buckets_s, found.below, strict=True)
            ]
            durations.add_metric((method, route), [*buckets, ("+Inf", found.count)], found.sum_s)
        yield durations


@frozen(eq=False)
class OperationCounters(Collector):
    operations: Operations

    def collect(self) -> Iterable[Metric]:
        operations = self.operations
        yield CounterMetricFamily(
            "kv_put_operations", "Writes to keys. A forwarded write is counted on the leader.", value=operations.puts
        )
        yield CounterMetricFamily("kv_get_operations", "Reads of single keys through this node.", value=operations.gets)
        yield CounterMetricFamily(
            "kv_delete_operations",
            "Deletions of keys. A forwarded deletion is counted on the leader.",
            value=operations.deletes,
        )


@frozen(eq=False)
class ConnectionCounters(Collector):
    server: Server

    def collect(self) -> Iterable[Metric]:
        # At its connection limit, the server either closes an existing connection (sheds it) or
        # closes the new connection (refuses it).
        counters = self.server.counters
        yield GaugeMetricFamily("http_connections", "Open connections.", value=len(self.server.connections))
        yield CounterMetricFamily("http_connections_accepted", "Connections accepted.", value=counters.accepted)
        yield CounterMetricFamily(
            "http_connections_shed", "Connections closed to make room for others.", value=counters.shed
        )
        yield CounterMetricFamily(
            "http_connections_refused", "New connections closed for lack of room.", value=counters.refused
        )
