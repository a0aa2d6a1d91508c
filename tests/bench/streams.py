"""How soon a watcher gets the event of a write, and how fast keys are imported and exported."""

from __future__ import annotations

import http.client
import json
import secrets
import socket
import time
from contextlib import ExitStack, closing
from functools import partial
from statistics import median_low

from minicloud.common.latencies import percentile
from minicloud.service.runtime.open_files import _raised_limit
from tests.bench.load import VALUE, LoadResult
from tests.bench.run import BenchmarkRun, Minicloud, cost_cells, print_head, print_row, rate_columns

OTHER_WATCHERS = 100
FLEETS = (200, 2000)
"""How many watchers follow one prefix."""

APPLIED_KEYS = (1, 1000, 1001)
"""Above 1,000 changes, watchers read from the node's buffer, like those that are behind."""

SMALL_APPLIES = 20
"""How often a round applies one key. The system counts processor time in steps of 10 ms."""

MOVED_KEYS = 100_000
"""The most keys to import and export."""

TIMEOUT_S = 60


def measure_watches(run: BenchmarkRun) -> None:
    """the time from a write to its event, and the cost of many watchers"""
    with run.versions() as systems:
        print_head("from a write to its event", "watchers on other keys", "median", "99th percentile")
        for others in (0, OTHER_WATCHERS):
            measures = {system.name: partial(_delays_ms, system, others, run.seconds) for system in systems}
            for name, rounds in run.alternate(measures).items():
                ranks = (median_low(percentile(delays, rank) for delays in rounds) for rank in (0.5, 0.99))
                print_row(name, others, *(f"{delay:.1f} ms" for delay in ranks))
    _measure_fleets(run)


def _measure_fleets(run: BenchmarkRun) -> None:
    _raised_limit()  # Many systems allow only 1,024 open files by default.
    with run.versions(run.lone_node) as systems:
        print_head("watchers", "keys in the apply", *rate_columns([system.name for system in systems]))
        for size in FLEETS:
            with ExitStack() as open_connections:
                fleets = [_Fleet(system, size, open_connections) for system in systems]
                for keys in APPLIED_KEYS:
                    costs = run.alternate({fleet.system.name: partial(fleet.cost_ms, keys) for fleet in fleets})
                    print_row(f"{size:,}", f"{keys:,}", *cost_cells(list(costs.values()), "{:,.0f} ms"))


class _Fleet:
    """Many watchers of one prefix."""

    def __init__(self, system: Minicloud, size: int, open_connections: ExitStack) -> None:
        self.system = system
        self._prefix = f"fleet-{size}/"
        self._watchers = []
        address = ("127.0.0.1", system.leader())
        for _ in range(size):
            watcher = open_connections.enter_context(socket.create_connection(address, TIMEOUT_S))
            watcher.sendall(f"GET /watch?prefix={self._prefix} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            _read_until(watcher, b"200 OK")
            self._watchers.append(watcher)

    def cost_ms(self, keys: int) -> float:
        """Return the node's processor time for an apply, until all watchers have its last event."""
        return self.system.cost_us(partial(self._apply, keys, SMALL_APPLIES if keys == 1 else 1)) / 1000

    def _apply(self, keys: int, times: int) -> LoadResult:
        began = time.monotonic()
        for _ in range(times):
            values = {f"{number:04}": secrets.token_hex(len(VALUE) // 2) for number in range(keys)}
            body = json.dumps({"values": values}).encode()
            self.system.leading_node.succeed("POST", f"/apply?prefix={self._prefix}", body)
            last_value = values[max(values)].encode()
            for watcher in self._watchers:
                _read_until(watcher, last_value)
        return LoadResult(times, 0, time.monotonic() - began)


def _read_until(watcher: socket.socket, wanted: bytes) -> None:
    received = b""
    while wanted not in received:
        piece = watcher.recv(256 * 1024)
        assert piece, f"a watch has ended with {received[-300:]!r}"
        received = received[-len(wanted) :] + piece


def _delays_ms(system: Minicloud, others: int, seconds: float) -> list[float]:
    """Write a watched key again and again, and wait for each event. Return the delays in order."""
    port = system.leader()
    delays_ms: list[float] = []
    with ExitStack() as open_connections:
        for number in range(others):
            open_connections.enter_context(closing(_watch(port, f"other-{number}")))
        events = open_connections.enter_context(closing(_watch(port, "watched")))
        writer = open_connections.enter_context(closing(_connect(port)))
        end = time.monotonic() + seconds
        while (sent_at := time.monotonic()) < end:
            writer.request("PUT", "/kv/watched", b"v")
            next(line for line in events if b'"key"' in line)
            delays_ms.append((time.monotonic() - sent_at) * 1000)
            writer.getresponse().read()
    return sorted(delays_ms)


def _watch(port: int, key: str) -> http.client.HTTPResponse:
    """Return the stream of events of a key. It has begun when this returns."""
    connection = _connect(port)
    # So that the response owns the connection.
    connection.request("GET", f"/watch?key={key}", headers={"Connection": "close"})
    response = connection.getresponse()
    response.readline()
    return response


def _connect(port: int) -> http.client.HTTPConnection:
    return http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)


def measure_transfers(run: BenchmarkRun) -> None:
    """keys a second in an import and in an export"""
    keys = min(run.keys, MOVED_KEYS)
    with run.versions() as systems:
        print_head(f"{keys:,} keys", "imported a second", "exported a second")
        for name, rounds in run.alternate({each.name: partial(_transfer, each, keys) for each in systems}).items():
            print_row(name, *(f"{median_low(rates):,.0f}" for rates in zip(*rounds, strict=True)))


def _transfer(system: Minicloud, keys: int) -> tuple[float, float]:
    """Import new keys, export them, and return both rates."""
    lines = b"".join(b'{"key":"moved/%011d","value":"%b"}\n' % (number, VALUE) for number in range(keys))
    with closing(_connect(system.leader())) as connection:
        began = time.monotonic()
        connection.request("POST", "/kv", lines, {"Content-Type": "application/x-ndjson"})
        written = json.load(connection.getresponse())["written"]
        imported = time.monotonic()
        connection.request("GET", "/kv?prefix=moved/", headers={"Accept": "application/x-ndjson"})
        exported_keys = connection.getresponse().read().count(b"\n")
        exported = time.monotonic()
        connection.request("DELETE", "/kv?prefix=moved/")
        deleted = json.load(connection.getresponse())["deleted"]
    assert written == exported_keys == deleted == keys, f"{written=}, {exported_keys=}, {deleted=} of {keys} keys"
    return keys / (imported - began), keys / (exported - imported)
