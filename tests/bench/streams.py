"""How soon a watcher gets the event of a write, and how fast keys are imported and exported."""

from __future__ import annotations

import http.client
import json
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from functools import partial

from minicloud.latencies import percentile
from tests.bench.load import HEADER, VALUE_BYTES, Load, compare, rounds
from tests.bench.systems import System

OTHER_WATCHERS = 100
MOVED_KEYS = 100_000
"""The number of keys to import and export."""

TIMEOUT_S = 60


def measure_watches(systems: Sequence[System], seconds: float) -> None:
    """Measure the time from a write to its event, and print a table. With two systems, it has their ratios."""
    print(f"\nTime from sending a write to its event, {rounds(systems)} x {seconds} s each.", end=" ")
    print("One connection writes and one watches; the others watch other keys.\n")
    print(HEADER, flush=True)
    for others in (0, OTHER_WATCHERS):
        compare("watch, leader", others + 2, systems, partial(_load, others, seconds))


def _load(others: int, seconds: float, system: System) -> Load:
    """Write a watched key again and again, and wait for each event."""
    port = system.leader()
    delays_ms: list[float] = []
    with ExitStack() as open_connections:
        for number in range(others):
            open_connections.enter_context(closing(_watch(system, port, f"other-{number}")))
        events = open_connections.enter_context(closing(_watch(system, port, "watched")))
        writer = open_connections.enter_context(closing(_connect(port)))
        end = time.monotonic() + seconds
        while (sent_at := time.monotonic()) < end:
            writer.request(*system.put("watched"))
            next(line for line in events if b'"key"' in line)
            delays_ms.append((time.monotonic() - sent_at) * 1000)
            writer.getresponse().read()
    delays_ms.sort()
    p50, p99, worst = (percentile(delays_ms, rank) if delays_ms else 0.0 for rank in (0.5, 0.99, 1))
    return Load(len(delays_ms), seconds, p50, p99, worst, errors=0)


def _watch(system: System, port: int, key: str) -> http.client.HTTPResponse:
    """Return the stream of events of a key. It has begun when this returns."""
    connection = _connect(port)
    connection.request(*system.watch(key), {"Connection": "close"})  # so that the response owns the connection
    response = connection.getresponse()
    response.readline()
    return response


def _connect(port: int) -> http.client.HTTPConnection:
    return http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)


def measure_transfers(port: int, keys: int = MOVED_KEYS) -> None:
    """Import keys into a node of minicloud, export them, and print the rates."""
    value = b"v" * VALUE_BYTES
    lines = b"".join(b'{"key":"moved/%011d","value":"%b"}\n' % (number, value) for number in range(keys))
    with closing(_connect(port)) as connection:
        began = time.monotonic()
        connection.request("POST", "/kv", lines, {"Content-Type": "application/x-ndjson"})
        written = json.load(connection.getresponse())["written"]
        imported = time.monotonic()
        connection.request("GET", "/kv?prefix=moved/", headers={"Accept": "application/x-ndjson"})
        exported_keys = connection.getresponse().read().count(b"\n")
        exported = time.monotonic()
    if (written, exported_keys) != (keys, keys):
        raise SystemExit(f"of {keys} keys, {written} were imported and {exported_keys} exported")
    print(f"\nImport: {keys / (imported - began):,.0f} keys/s. Export: {keys / (exported - imported):,.0f} keys/s.")
