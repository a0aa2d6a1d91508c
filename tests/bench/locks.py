"""How fast a lock passes from one thread of the Python client to the next."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from math import inf
from statistics import median_low

from attrs import frozen

from minicloud import Client
from minicloud.common.latencies import percentile
from tests.bench.run import BenchmarkRun, Minicloud, print_head, print_row

LOCK = "bench/lock"

QUEUEING_S = (0.2, 0.005)
"""How long the first holder waits for the others to ask for the lock: in any case, and for each of them."""

Lock = Callable[[], AbstractContextManager[object]]


@frozen(order=True)
class _Hold:
    began: float
    ended: float
    thread: int


@frozen
class Contention:
    """The result of one run."""

    acquisitions_per_s: float
    hand_over_ms: float
    """The median time from the end of a ``with`` block until the block of another thread begins. Infinite if none does."""
    hand_over_p99_ms: float
    entries_per_acquisition: float


def measure_locks(run: BenchmarkRun) -> None:
    """acquisitions a second and hand-over time of a lock"""
    with run.versions() as systems:
        columns = ("acquisitions a second", "hand-over: median", "99th percentile", "log entries for each acquisition")
        print_head("lock", "waiters", *columns)
        for waiters in run.waiters:
            measures = {system.name: partial(contend, system, waiters, run.seconds) for system in systems}
            for name, results in run.alternate(measures).items():
                print_row(
                    name,
                    waiters,
                    f"{median_low(each.acquisitions_per_s for each in results):,.0f}",
                    f"{median_low(each.hand_over_ms for each in results):.1f} ms",
                    f"{median_low(each.hand_over_p99_ms for each in results):.1f} ms",
                    f"{median_low(each.entries_per_acquisition for each in results):.1f}",
                )


def contend(system: Minicloud, waiters: int, seconds: float) -> Contention:
    """Contend for a lock of the Python client, and count the log entries."""
    leader = system.cluster.members[system.cluster.leader()]
    first_index = leader.status()["commit_index"]
    with Client(f"127.0.0.1:{leader.http_port}") as kv:
        rate, median_ms, p99_ms, count = contend_for(partial(kv.lock, LOCK, timeout_s=60), waiters, seconds)
    return Contention(rate, median_ms, p99_ms, (leader.status()["commit_index"] - first_index) / count)


def contend_for(lock: Lock, waiters: int, seconds: float) -> tuple[float, float, float, int]:
    """Let one more thread than ``waiters`` take the lock again and again. Each releases it at once.

    Returns the first three fields of Contention, and the number of acquisitions.
    """
    holds: list[_Hold] = []
    end = inf

    def take_turns(thread: int) -> None:
        while time.perf_counter() < end:
            with lock():
                began = time.perf_counter()
                time.sleep(0)  # lets a second holder run, if there is one
                holds.append(_Hold(began, time.perf_counter(), thread))

    with ThreadPoolExecutor(waiters + 1) as threads:
        with lock():
            try:
                running = [threads.submit(take_turns, thread) for thread in range(waiters + 1)]
                time.sleep(QUEUEING_S[0] + QUEUEING_S[1] * waiters)
            finally:
                end = time.perf_counter() + seconds
        for thread in running:
            thread.result()
    pairs = list(itertools.pairwise(sorted(holds)))
    assert all(one.ended <= other.began for one, other in pairs), "two threads held the lock at the same time"
    # After the end, the queue gets shorter.
    pairs = [(one, other) for one, other in pairs if one.ended < end] or pairs[:1]
    gaps_ms = sorted((other.began - one.ended) * 1000 for one, other in pairs if one.thread != other.thread) or [inf]
    rate = len(pairs) / (pairs[-1][1].began - pairs[0][0].began)
    return rate, percentile(gaps_ms, 0.5), percentile(gaps_ms, 0.99), len(holds) + 1
