"""How soon a watcher gets the event of a write, and how fast keys are imported and exported."""

from __future__ import annotations

import http.client
import json
import time
from contextlib import ExitStack, closing
from functools import partial
from statistics import median_low

from minicloud.common.latencies import percentile
from tests.bench.load import VALUE
from tests.bench.run import Minicloud, Run, print_head, print_row

OTHER_WATCHERS = 100
MOVED_KEYS = 100_000
"""The most keys to import and export."""

TIMEOUT_S = 60


def measure_watches(run: Run) -> None:
    """the time from a write to its event"""
    with run.versions() as systems:
        print_head("from a write to its event", "watchers on other keys", "median", "99th percentile")
        for others in (0, OTHER_WATCHERS):
            measures = {system.name: partial(_delays_ms, system, others, run.seconds) for system in systems}
            for name, rounds in run.alternate(measures).items():
                ranks = (median_low(percentile(delays, rank) for delays in rounds) for rank in (0.5, 0.99))
                print_row(name, others, *(f"{delay:.1f} ms" for delay in ranks))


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


def measure_transfers(run: Run) -> None:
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
