"""How rate and latency of a cluster change while it is filled. Then: its memory, the restart of a node, and a follower that catches up."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence

from attrs import define, field

from tests.bench.load import Load, Wrk
from tests.bench.systems import PATIENCE_S, System, ask, wait_until
from tests.bench.timed_node import RECORDED_MS, take_turns_ms
from tests.process.cluster import Cluster, Node

CONNECTIONS = 64
TURN_S = 10
"""How long a system is loaded before it is the other's turn. Both systems share the disturbances of the machine."""

ALWAYS_NEW = 10**9
"""More keys than can be written in a turn, so that each write creates a key."""

LONG_TURN_MS = 20
"""No turn of a reactor should need more processor time."""

_LAYOUT = "{:12}{:>10}{:>10}{:>11}{:>11}{:>12}{:>12}{:>11}{:>11}"


@define
class Growth:
    """The measurements of a system while it is filled."""

    system: System
    keys: int = 0
    turns: list[Load] = field(factory=list)
    empty_bytes: float = 0.0
    bytes_per_key: float = 0.0
    restart_s: float = 0.0

    def fill(self, wrk: Wrk) -> None:
        """Write new keys for a turn."""
        port = self.system.leader()
        if not self.turns:
            self.empty_bytes = memory(port)
        turn = wrk.measure("PUT", self.system.name, [port], CONNECTIONS, TURN_S, self.keys, ALWAYS_NEW)
        if turn.errors:
            raise SystemExit(f"{self.system.name}: {turn.errors} of {turn.requests} writes failed")
        self.turns.append(turn)
        self.keys += turn.requests

    def finish(self) -> None:
        """Measure the memory of the leader, and how long it takes to restart."""
        port = self.system.leader()
        self.bytes_per_key = (memory(port) - self.empty_bytes) / self.keys
        self.system.restart(port)
        began = time.monotonic()
        wait_until(lambda: self.system.is_ready(port))
        self.restart_s = time.monotonic() - began

    @property
    def figures(self) -> tuple[float, ...]:
        """The columns of the table."""
        first, last = self.turns[0], self.turns[-1]
        latencies = (first.p99_ms, last.p99_ms, first.worst_ms, last.worst_ms)
        return (first.rate, last.rate, *latencies, self.bytes_per_key, self.restart_s)


def memory(port: int) -> float:
    """Return the resident memory of a node in bytes, from its metrics."""
    found = re.search(rb"^process_resident_memory_bytes (\S+)", ask(port, "GET", "/metrics")[1], re.MULTILINE)
    return float(found[1]) if found else 0.0


def measure_growth(systems: Sequence[System], cluster: Cluster, wrk: Wrk, keys: int) -> None:
    """Fill the systems in turns, and print a table. With two systems, it has their ratios. The first system is ``cluster``."""
    print(f"\nFilled with {keys:,} keys of 100 bytes over {CONNECTIONS} connections, {TURN_S} s at a time.\n")
    print(_LAYOUT.format("", "writes/s", "at end", "p99 ms", "at end", "worst ms", "at end", "bytes/key", "restart s"))
    growths = [Growth(system) for system in systems]
    while any(growth.keys < keys for growth in growths):
        for growth in growths:
            if growth.keys < keys:
                growth.fill(wrk)
    turns_ms = {"filling": take_turns_ms(cluster.folder)}
    for growth in growths:
        growth.finish()
        print(row(growth.system.name, growth.figures), flush=True)
    if len(growths) > 1:
        ours, theirs = (growth.figures for growth in growths)
        ratios = [f"{our / their:.2f}x" if their else "" for our, their in zip(ours, theirs, strict=True)]
        print(_LAYOUT.format("ratio", *ratios))
    turns_ms["restart"] = take_turns_ms(cluster.folder)
    measure_catching_up(cluster, wrk, keys)
    turns_ms["catching up"] = take_turns_ms(cluster.folder)
    print(
        f"\nProcessor time of reactor turns, on all nodes.\n\n{'':12}{'longest ms':>12}{f'over {LONG_TURN_MS} ms':>12}"
    )
    for phase, turns in turns_ms.items():
        longest = f"{max(turns):.0f}" if turns else f"< {RECORDED_MS}"
        print(f"{phase:12}{longest:>12}{sum(turn > LONG_TURN_MS for turn in turns):>12}")


def measure_catching_up(cluster: Cluster, wrk: Wrk, keys: int) -> None:
    """Pause a follower until the leader has compacted the entries that it lacks. Then let it catch up while the writes go on."""
    leader = cluster.members[cluster.leader()]
    follower = cluster.members[cluster.others(leader.name)[0]]

    def write(seconds: int) -> Load:
        return wrk.measure("PUT", "minicloud", [leader.http_port], CONNECTIONS, seconds, keys=keys)

    before = write(TURN_S)
    cluster.freeze(follower.name)
    write(TURN_S)  # until the leader no longer counts on the follower
    paused_at = leader.status()["commit_index"]
    while leader.status()["snapshot_index"] <= paused_at:
        write(1)
    cluster.thaw(follower.name)
    loads = [write(1)]
    while "installed a snapshot" not in follower.log or _lag(leader, follower) > loads[-1].rate / 10:
        if len(loads) > PATIENCE_S:
            raise SystemExit(f"the follower did not catch up within {PATIENCE_S} s")
        loads.append(write(1))
    rate = sum(load.rate for load in loads) / len(loads)
    print(f"\nA follower that needed a snapshot caught up in {len(loads)} s.", end=" ")
    print(f"Writes/s: {before.rate:,.0f} before, {rate:,.0f} meanwhile ({rate / before.rate:.2f}x).")


def _lag(leader: Node, follower: Node) -> int:
    return leader.status()["commit_index"] - follower.status()["applied_index"]


def row(name: str, figures: tuple[float, ...]) -> str:
    return _LAYOUT.format(name, *(f"{figure:,.0f}" for figure in figures[:-1]), f"{figures[-1]:.2f}")
