"""How a cluster behaves when it is full of keys."""

from __future__ import annotations

import compileall
import time
from collections.abc import Callable
from functools import partial
from statistics import median_low

from tests.bench import timed_node
from tests.bench.load import Load, wrk
from tests.bench.run import Minicloud, Run, print_head, print_row, rate_columns
from tests.support.cluster import Cluster, Node, wait_for
from tests.support.processes import TOP

CLIENTS = 64

MEMORY = "process_resident_memory_bytes"

TURN_S = 5
"""How long a cluster is written to before the next look at it."""

EMPTY_KEYS = 1000
"""The keys of the store that a full one is compared with."""

READY_TIMEOUT_S = 300
"""How long a full node may take to restart or to catch up."""


def measure_store(run: Run) -> None:
    """memory for each key, and the write rate of a full store and an empty one"""
    with run.versions() as systems:
        full = f"writes a second with {run.keys:,} keys"
        columns = rate_columns([full, f"with {EMPTY_KEYS:,} keys"])
        print_head("store", "memory for each key", *columns, "99th percentile, full and empty")
        for system in systems:
            bytes_per_key = _fill(system, run.keys)
            with run.minicloud("empty", system.cluster.command) as empty:
                loads = run.alternate(
                    {
                        "full": partial(_write, system, run.seconds, run.keys),
                        "empty": partial(_write, empty, run.seconds, EMPTY_KEYS),
                    }
                )
            p99_ms = " and ".join(f"{median_low(load.p99_ms or 0.0 for load in own):.0f} ms" for own in loads.values())
            print_row(system.name, f"{bytes_per_key:,.0f} bytes", *run.rate_cells(system.name, loads), p99_ms)


def measure_history(run: Run) -> None:
    """processor time of all nodes for each overwrite, with the past of the keys and with it switched off"""
    print_head("overwritten keys", "with the past", "switched off", "ratio")
    for keys in sorted({EMPTY_KEYS, min(run.keys, 100 * EMPTY_KEYS)}):
        with run.minicloud() as kept, run.minicloud("switched off") as off:
            off.cluster.members[off.cluster.leader()].succeed("PUT", "/history-rules?prefix=&versions=0")
            for system in (kept, off):
                _fill(system, keys)
            rounds = run.alternate({each.name: _cost_us(each, run.seconds, keys) for each in (kept, off)})
        kept_us, off_us = map(median_low, rounds.values())
        print_row(f"{keys:,}", f"{kept_us:.1f} µs", f"{off_us:.1f} µs", f"{kept_us / off_us:.2f}")


def _cost_us(system: Minicloud, seconds: int, keys: int) -> Callable[[], float]:
    """Return a measure of the processor time for each write."""

    def used_s() -> float:
        return sum(node.metrics()["process_cpu_seconds_total"] for node in system.cluster.up)

    def measure() -> float:
        before_s, load = used_s(), _write(system, seconds, keys)
        assert load.succeeded and not load.failed, load
        return (used_s() - before_s) / load.succeeded * 1e6

    return measure


def _write(system: Minicloud, seconds: int, keys: int, first_key: int = 0) -> Load:
    return wrk("PUT", [system.leader()], CLIENTS, seconds, first_key=first_key, keys=keys)


def _fill(system: Minicloud, keys: int) -> float:
    """Write each key with a PUT, and return the leader's memory for each.

    The last turn writes its keys again when it has reached the end. That gives them a past, so it counts only if it is the only one.
    """
    leader = system.cluster.members[system.cluster.leader()]
    written, before, bytes_per_key = 0, leader.metrics()[MEMORY], None
    while written < keys:
        turn = _write(system, TURN_S, keys - written, written)
        assert turn.succeeded and not turn.failed, turn
        written += turn.succeeded
        if written <= keys or bytes_per_key is None:
            bytes_per_key = (leader.metrics()[MEMORY] - before) / min(written, keys)
    system.cluster.wait_caught_up()
    return bytes_per_key


def measure_recovery(run: Run) -> None:
    """how soon a follower of a full cluster is back after a restart, and through a snapshot"""
    compileall.compile_dir(TOP / "minicloud", quiet=1)  # as pip does; otherwise each restart may compile the sources
    with run.minicloud(command=timed_node.COMMAND) as system:
        _fill(system, run.keys)
        print_head(f"with {run.keys:,} keys", system.name)
        restart_s = median_low(_restart_s(system.cluster) for _ in range(run.rounds))
        print_row("restart of a follower", f"{restart_s:.1f} s")
        seconds, ratio = _catch_up(system, run.keys)
        print_row("a follower that needs a snapshot catches up in", f"{seconds} s")
        print_row("write rate meanwhile", f"{100 * ratio:.0f} %")
        turns_ms = timed_node.long_turns_ms(system.cluster.folder)
        longest = f"{max(turns_ms):.0f}" if turns_ms else f"at most {timed_node.RECORDED_MS}"
        print_row("processor time of the longest event loop iteration", f"{longest} ms")


def _restart_s(cluster: Cluster) -> float:
    """Kill and start a follower. Return how long it takes until it is ready."""
    follower = cluster.members[cluster.others(cluster.leader())[0]]
    follower.kill()
    follower.start()
    began = time.monotonic()
    wait_for(lambda: follower.ask("GET", "/readyz").status == 200, "a restart", READY_TIMEOUT_S, interval_s=0.01)
    return time.monotonic() - began


def _catch_up(system: Minicloud, keys: int) -> tuple[int, float]:
    """Pause a follower until the leader has compacted the entries that it lacks. Then let it catch up while the writes go on.

    Returns the seconds that this takes, and the share of the write rate that remains.
    """
    cluster = system.cluster
    leader = cluster.members[cluster.leader()]
    follower = cluster.members[cluster.others(leader.name)[0]]

    def write(seconds: int) -> Load:
        return wrk("PUT", [leader.http_port], CLIENTS, seconds, keys=keys)

    before = write(TURN_S)
    cluster.freeze(follower.name)
    write(2 * TURN_S)  # until the leader keeps no more entries for this follower
    index = leader.status()["commit_index"]
    while leader.status()["snapshot_index"] <= index:
        write(1)
    cluster.thaw(follower.name)
    loads = [write(1)]
    while "installed a snapshot" not in follower.log or _lag(leader, follower) > loads[-1].rate / 10:
        assert len(loads) <= READY_TIMEOUT_S, f"the follower did not catch up within {READY_TIMEOUT_S} s"
        loads.append(write(1))
    return len(loads), sum(load.rate for load in loads) / len(loads) / before.rate


def _lag(leader: Node, follower: Node) -> int:
    return leader.status()["commit_index"] - follower.status()["applied_index"]
