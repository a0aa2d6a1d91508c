"""Measures rates and latencies with wrk or ``cloudctl bench``."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median_low
from typing import Protocol

import msgspec
from attrs import frozen

from tests.bench.systems import System
from tests.support.processes import TOP, environment

SCRIPT = Path(__file__).with_name("load.lua")
KEYS = 1000
VALUE_BYTES = 100
"""The same as in load.lua."""

FILLING = (64, 2)
"""Connections and seconds that are enough to write each key at least once."""

ROUNDS = 5
"""How often two systems take turns. The median of all rounds is printed."""

GRACE_S = 60
"""How long a driver may run beyond the length of its load, in seconds."""

_LAYOUT = "{:15}{:>11}  {:12}{:>11}{:>10}{:>10}{:>8}"
HEADER = _LAYOUT.format("", "connections", "", "requests/s", "p50 ms", "p99 ms", "errors")


class Load(msgspec.Struct):
    """The result of a load."""

    requests: int
    """The number of responses with any status."""
    seconds: float
    p50_ms: float
    p99_ms: float
    worst_ms: float
    errors: int
    """Responses with a status of 400 or more, and requests without a response."""

    @property
    def rate(self) -> float:
        """Successful requests a second."""
        return (self.requests - min(self.errors, self.requests)) / self.seconds


class Driver(Protocol):
    """A load generator."""

    name: str
    loads: tuple[str, ...]
    """The loads that it can make: the method, and the nodes."""

    def measure(self, method: str, system: str, ports: Sequence[int], connections: int, seconds: int) -> Load: ...


def load_driver(name: str | None) -> Driver:
    """Return the driver with that name. The default is wrk if it is installed."""
    if name == "treq" or (name is None and shutil.which("wrk") is None):
        return Treq()
    return Wrk()


class Wrk:
    """wrk with one thread for each node. It can send several times more requests than three local nodes can serve."""

    name = "wrk"
    loads: tuple[str, ...] = ("PUT, leader", "GET, leader", "GET, all nodes", "TXN, leader")

    def __init__(self) -> None:
        path = shutil.which("wrk")
        if path is None:
            raise SystemExit("wrk is not installed; only --driver treq works without it")
        self._path = path

    def measure(
        self,
        method: str,
        system: str,
        ports: Sequence[int],
        connections: int,
        seconds: int,
        first_key: int = 0,
        keys: int = KEYS,
    ) -> Load:
        """Load nodes with PUTs, GETs or transactions (TXN) of numbered keys."""
        ports = ports[:connections]
        options = [f"-t{len(ports)}", f"-c{connections}", f"-d{seconds}s", "--timeout", "30s", "-s", str(SCRIPT)]
        arguments = [system.split()[0], method, *map(str, (first_key, keys, *ports))]
        found = _run(seconds, [self._path, *options, f"http://127.0.0.1:{ports[0]}", "--", *arguments])
        return msgspec.json.decode(found, type=Load)


class Treq:
    """``cloudctl bench``. It is slower than wrk, so the results also depend on its own speed."""

    name = "treq"
    loads: tuple[str, ...] = Wrk.loads[:2]

    def measure(self, method: str, system: str, ports: Sequence[int], connections: int, seconds: int) -> Load:
        """Load a node of minicloud."""
        (port,) = ports
        command = [sys.executable, "-m", "minicloud.cli", "bench", method.lower(), "-s", f"127.0.0.1:{port}"]
        options = {"connections": connections, "duration": seconds, "keys": KEYS, "value-size": VALUE_BYTES}
        arguments = [part for name, value in options.items() for part in (f"--{name}", str(value))]
        found = json.loads(_run(seconds, [*command, *arguments, "-o", "json"]))
        requests = found["requests"] + found["errors"]
        return Load(requests, found["seconds"], found["p50_ms"], found["p99_ms"], found["max_ms"], found["errors"])


def _run(seconds: int, command: list[str]) -> str:
    """Run a driver, and return the last line of its output."""
    done = subprocess.run(
        command, cwd=TOP, env=environment(), capture_output=True, text=True, timeout=seconds + GRACE_S, check=False
    )
    if done.returncode != 0:
        raise SystemExit(f"{command[0]} failed: {(done.stderr or done.stdout).strip()}")
    return done.stdout.splitlines()[-1]


@frozen
class Row:
    """The medians of several loads of a system."""

    rate: float
    p50_ms: float
    p99_ms: float
    errors: int


def measure_load(systems: Sequence[System], driver: Driver, connections: Sequence[int], seconds: int) -> None:
    """Load each system with writes and reads, and print a table. With two systems, it has their ratios."""
    print(f"\nLoad made by {driver.name}, {rounds(systems)} x {seconds} s each.", end=" ")
    print(f"{KEYS} keys, values of {VALUE_BYTES} bytes.\n")
    for system in systems:
        driver.measure("PUT", system.name, [system.leader()], *FILLING)
    print(HEADER, flush=True)
    for count in connections:
        for what in driver.loads:
            compare(what, count, systems, partial(_load, driver, what, count, seconds))


def _load(driver: Driver, what: str, connections: int, seconds: int, system: System) -> Load:
    ports = [system.leader()] if what.endswith("leader") else system.ports()
    return driver.measure(what[:3], system.name, ports, connections, seconds)


def rounds(systems: Sequence[System]) -> int:
    """Return how often each system is measured."""
    return ROUNDS if len(systems) > 1 else 1


def compare(what: str, connections: int, systems: Sequence[System], measure: Callable[[System], Load]) -> None:
    """Measure the systems in turns, and print a row for each. With two systems, print their ratios, too."""
    loads: list[list[Load]] = [[] for _ in systems]
    for _ in range(rounds(systems)):
        for system, found in zip(systems, loads, strict=True):
            found.append(measure(system))
    _print_rows(what, connections, systems, [_median(found) for found in loads])


def _median(loads: Sequence[Load]) -> Row:
    return Row(
        median_low([load.rate for load in loads]),
        median_low([load.p50_ms for load in loads]),
        median_low([load.p99_ms for load in loads]),
        sum(load.errors for load in loads),
    )


def _print_rows(what: str, connections: int, systems: Sequence[System], rows: Sequence[Row]) -> None:
    for system, row in zip(systems, rows, strict=True):
        figures = (f"{row.rate:,.0f}", f"{row.p50_ms:.2f}", f"{row.p99_ms:.2f}", row.errors)
        print(_LAYOUT.format(what, connections, system.name, *figures))
    if len(rows) > 1:
        ours, theirs = rows
        ratios = (ours.rate / theirs.rate, ours.p50_ms / theirs.p50_ms, ours.p99_ms / theirs.p99_ms)
        print(_LAYOUT.format("", "", "ratio", *(f"{ratio:.2f}x" for ratio in ratios), ""))
    sys.stdout.flush()
