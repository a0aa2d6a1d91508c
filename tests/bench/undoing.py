"""How long it takes to undo one service's part of a revision, in a small store and in a large one."""

from __future__ import annotations

import itertools
import subprocess
import time
from collections.abc import Callable
from functools import partial
from statistics import median_low

from minicloud import Client
from tests.bench.run import BenchmarkRun, Minicloud, print_head, print_row
from tests.support.processes import PYTHON_M_CLOUDCTL, environment

SERVICES = 24
SETTINGS = 10
OTHER_KEYS = 300_000
PREFIX = "staging/service7/"


def measure_undo(run: BenchmarkRun) -> None:
    """time of `undo --revision --prefix` for one of 24 services, with and without 300,000 other keys"""
    with run.versions(run.lone_node) as systems:
        print_head("undo of one service", "other keys", "through", "time")
        for count in (0, min(run.keys, OTHER_KEYS)):
            for system in systems:
                # A search in the order of the keys has to pass these before it reaches the settings.
                system.import_keys([f"data/{number:07}" for number in range(count)])
                for name, times_s in _times_s(run, system).items():
                    print_row(system.name, f"{count:,}", name, f"{median_low(times_s) * 1000:,.0f} ms")


def _times_s(run: BenchmarkRun, system: Minicloud) -> dict[str, list[float]]:
    server = f"127.0.0.1:{system.leader()}"
    names = [f"service{service}/setting{number}" for service in range(SERVICES) for number in range(SETTINGS)]
    values = (str(number) for number in itertools.count(time.time_ns()))
    with Client(server) as kv:

        def timed(undo: Callable[[int], object]) -> float:
            before, after = next(values), next(values)
            kv.apply("staging/", dict.fromkeys(names, before))
            revision = kv.apply("staging/", dict.fromkeys(names, after)).revision
            began = time.monotonic()
            undo(revision)
            seconds = time.monotonic() - began
            assert {item.value for item in kv.list(PREFIX)} == {before.encode()}
            return seconds

        return run.alternate(
            {
                "`Client`": partial(timed, lambda revision: kv.undo(revision=revision, prefix=PREFIX)),
                "`cloudctl`": partial(timed, partial(_undo_with_cloudctl, server)),
            }
        )


def _undo_with_cloudctl(server: str, revision: int) -> None:
    command = [*PYTHON_M_CLOUDCTL, "undo", "--revision", str(revision), "--prefix", PREFIX, "--yes", "-s", server]
    subprocess.run(command, env=environment(), capture_output=True, check=True)
