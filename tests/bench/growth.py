"""How a cluster behaves while it is filled with keys, and when it is full."""

from __future__ import annotations

import compileall
import re
import time
from collections.abc import Sequence
from statistics import median_low

from attrs import define, field

from tests.bench.load import HEADER, KEYS, ROUNDS, Load, Wrk, compare
from tests.bench.systems import READY_TIMEOUT_S, Minicloud, System, wait_ready
from tests.bench.timed_node import RECORDED_MS, long_turns_ms
from tests.support.cluster import Cluster, Node, cluster_in
from tests.support.plain_http import ask_once
from tests.support.processes import TOP

CONNECTIONS = 64
TURN_S = 10
"""How long a system is loaded before it is the other's turn. Both systems share the disturbances of the machine."""

SMALLER_STORE_KEYS = 400_000
"""On the way to a larger store, restarts are also measured at this size."""

LONG_TURN_MS = 20
"""No turn of a reactor should need more processor time."""

_LAYOUT = "{:12}{:>10}{:>10}{:>11}{:>11}{:>12}{:>12}{:>11}"


@define
class Growth:
    """The measurements of a system while it is filled."""

    system: System
    keys: int = 0
    turns: list[Load] = field(factory=list)
    empty_bytes: float = 0.0

    def fill(self, wrk: Wrk, size: int) -> None:
        """Write new keys for a turn. Once the store has ``size`` keys, write the keys of this turn again."""
        port = self.system.leader()
        if not self.turns:
            self.empty_bytes = memory(port)
        turn = wrk.measure("PUT", self.system.name, [port], CONNECTIONS, TURN_S, self.keys, size - self.keys)
        if turn.errors:
            raise SystemExit(f"{self.system.name}: {turn.errors} of {turn.requests} writes failed")
        self.turns.append(turn)
        self.keys = min(size, self.keys + turn.requests)

    def figures(self) -> tuple[float, ...]:
        """Return the columns of the table."""
        first, last = self.turns[0], self.turns[-1]
        bytes_per_key = (memory(self.system.leader()) - self.empty_bytes) / self.keys
        return (first.rate, last.rate, first.p99_ms, last.p99_ms, first.worst_ms, last.worst_ms, bytes_per_key)


def memory(port: int) -> float:
    """Return the resident memory of a node in bytes, from its metrics."""
    found = re.search(rb"^process_resident_memory_bytes (\S+)", ask_once(port, "GET", "/metrics").body, re.MULTILINE)
    return float(found[1]) if found else 0.0


def measure_growth(systems: Sequence[System], cluster: Cluster, wrk: Wrk, keys: int) -> None:
    """Fill the systems in turns, and print the tables. The first system is ``cluster``, which runs timed nodes."""
    print(f"\nFilled with {keys:,} keys of 100 bytes over {CONNECTIONS} connections, {TURN_S} s at a time.\n")
    compileall.compile_dir(TOP / "minicloud", quiet=1)  # as pip does; otherwise each restart may compile the sources
    growths = [Growth(system) for system in systems]
    for size in sorted({min(keys, SMALLER_STORE_KEYS), keys}):
        while behind := [growth for growth in growths if growth.keys < size]:
            for growth in behind:
                growth.fill(wrk, size)
        measure_restarts(systems, size)
    print_growths(growths)
    compare_with_empty(cluster, wrk, keys)
    measure_catching_up(cluster, wrk, keys)
    turns_ms = long_turns_ms(cluster.folder)
    longest = f"{max(turns_ms):.0f}" if turns_ms else f"at most {RECORDED_MS}"
    print(f"\nThe longest reactor turn of any node took {longest} ms of processor time;", end=" ")
    print(f"{sum(turn > LONG_TURN_MS for turn in turns_ms)} took more than {LONG_TURN_MS} ms.")


def print_growths(growths: Sequence[Growth]) -> None:
    """Print a row for each system. With two systems, print their ratios, too."""
    print("\n" + _LAYOUT.format("", "writes/s", "at end", "p99 ms", "at end", "worst ms", "at end", "bytes/key"))
    rows = [growth.figures() for growth in growths]
    for growth, figures in zip(growths, rows, strict=True):
        print(_LAYOUT.format(growth.system.name, *(f"{figure:,.0f}" for figure in figures)))
    if len(rows) > 1:
        print(
            _LAYOUT.format("ratio", *(f"{our / their:.2f}x" if their else "" for our, their in zip(*rows, strict=True)))
        )


def measure_restarts(systems: Sequence[System], keys: int) -> None:
    """Kill and start a follower of each system, in turns. Print how long it takes until it is ready."""
    rounds = [[_restart_s(system) for system in systems] for _ in range(ROUNDS)]
    medians = [f"{system.name} {median_low(times):.2f} s" for system, *times in zip(systems, *rounds, strict=True)]
    print(f"Restart with {keys:,} keys, median of {ROUNDS}: {', '.join(medians)}.", flush=True)


def _restart_s(system: System) -> float:
    leader = system.leader()
    port = next(port for port in system.ports() if port != leader)
    system.restart(port)
    began = time.monotonic()
    wait_ready(system, port)
    return time.monotonic() - began


def compare_with_empty(cluster: Cluster, wrk: Wrk, keys: int) -> None:
    """Write to the full cluster and to a nearly empty one, in turns. The speed of the machine may have changed since the first keys."""
    folder = cluster.folder / "empty"
    folder.mkdir()
    with cluster_in(folder, command=cluster.command) as other:
        full, empty = Minicloud(cluster, "full"), Minicloud(other, "empty")

        def write(system: System) -> Load:
            count = keys if system is full else KEYS
            return wrk.measure("PUT", "minicloud", [system.leader()], CONNECTIONS, TURN_S // 2, keys=count)

        print("\n" + HEADER)
        compare("PUT, leader", CONNECTIONS, (full, empty), write)


def measure_catching_up(cluster: Cluster, wrk: Wrk, keys: int) -> None:
    """Pause a follower until the leader has compacted the entries that it lacks. Then let it catch up while the writes go on."""
    leader = cluster.members[cluster.leader()]
    follower = cluster.members[cluster.others(leader.name)[0]]

    def write(seconds: int) -> Load:
        return wrk.measure("PUT", "minicloud", [leader.http_port], CONNECTIONS, seconds, keys=keys)

    before = write(TURN_S)
    cluster.freeze(follower.name)
    write(TURN_S)  # until the leader keeps no more entries for this follower
    index = leader.status()["commit_index"]
    while leader.status()["snapshot_index"] <= index:
        write(1)
    cluster.thaw(follower.name)
    loads = [write(1)]
    while "installed a snapshot" not in follower.log or _lag(leader, follower) > loads[-1].rate / 10:
        if len(loads) > READY_TIMEOUT_S:
            raise SystemExit(f"the follower did not catch up within {READY_TIMEOUT_S} s")
        loads.append(write(1))
    rate = sum(load.rate for load in loads) / len(loads)
    print(f"\nA follower that needed a snapshot caught up in {len(loads)} s.", end=" ")
    print(f"Writes/s: {before.rate:,.0f} before, {rate:,.0f} meanwhile ({rate / before.rate:.2f}x).")


def _lag(leader: Node, follower: Node) -> int:
    return leader.status()["commit_index"] - follower.status()["applied_index"]
