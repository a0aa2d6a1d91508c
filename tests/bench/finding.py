"""Compares ``cloudctl find`` of a rare text with ``list --values``, whose output one could search instead."""

from __future__ import annotations

import subprocess
import time
from functools import partial
from statistics import median_low

from tests.bench.run import BenchmarkRun, cost_cells, print_head, print_row, rate_columns
from tests.support.processes import PYTHON_M_CLOUDCTL, environment

KEYS = 300_000


def measure_find(run: BenchmarkRun) -> None:
    """time of `cloudctl find` for a text in one of 300,000 values, and of `list --values`"""
    keys = [f"settings/{number:07}" for number in range(min(run.keys, KEYS))]
    with run.lone_node() as system:
        system.import_keys(keys)
        system.import_keys(keys[-1:], b"postgres://DB-old/shop")
        timed = partial(_seconds_of, system.leader())
        seconds = run.alternate(
            {
                "`find`": partial(timed, "find", "db-old", lines=1),
                "`list --values`": partial(timed, "list", "--values", lines=len(keys)),
            }
        )
    find_s, list_s = seconds.values()
    print_head("keys", *rate_columns(list(seconds)))
    print_row(f"{len(keys):,}", *cost_cells([find_s, list_s], "{:.2f} s"))
    # With few keys, both commands take only the time to start.
    if len(keys) == KEYS and median_low(find_s) >= median_low(list_s):
        run.failures.append("find is not faster than list --values")


def _seconds_of(port: int, *arguments: str, lines: int) -> float:
    """Time a whole run of cloudctl, and check that it has printed so many lines."""
    command = [*PYTHON_M_CLOUDCTL, *arguments, "-s", f"127.0.0.1:{port}"]
    began = time.monotonic()
    done = subprocess.run(command, env=environment(), capture_output=True, check=True)
    seconds = time.monotonic() - began
    assert done.stdout.count(b"\n") == lines, done.stdout[:300]
    return seconds
