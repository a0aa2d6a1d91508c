"""How long ``cloudctl run`` takes to start a program, compared with ``cloudctl get``."""

from __future__ import annotations

import os
import subprocess
import time
from functools import partial
from operator import attrgetter
from pathlib import Path
from statistics import median_low

from attrs import frozen

from tests.bench.run import BenchmarkRun, print_head, print_row, ratio_of
from tests.support.processes import PYTHON_M_CLOUDCTL, TOP, environment

SETTINGS = 100

STARTS_PER_ROUND = 4
"""A start takes a fraction of a second, so a round has several."""

COMMANDS = {
    "`cloudctl get`": ("get", "shop/setting0"),
    f"`cloudctl run` with {SETTINGS} settings": ("run", "shop/", "--", "true"),
    "the same in two prefixes": ("run", "first/", "second/", "--", "true"),
}


@frozen
class Start:
    """The time of one command."""

    elapsed_ms: float
    processor_ms: float


def measure_run(run: BenchmarkRun) -> None:
    """the time of cloudctl run with 100 settings, and of cloudctl get"""
    with run.minicloud() as system:
        for prefix, count in (("shop/", SETTINGS), ("first/", SETTINGS // 2), ("second/", SETTINGS // 2)):
            system.import_keys([f"{prefix}setting{number}" for number in range(count)])
        measures = {name: partial(start, system.leader(), arguments) for name, arguments in COMMANDS.items()}
        start(system.leader(), ("run", "shop/", "--", "true"))  # The first start compiles modules.
        rounds = [run.alternate(measures) for _ in range(STARTS_PER_ROUND)]
    print_head("command", "time", "ratio", "processor time", "ratio")
    starts = {name: [each for some in rounds for each in some[name]] for name in COMMANDS}
    for name, own in starts.items():
        cells = []
        for time_of in (attrgetter("elapsed_ms"), attrgetter("processor_ms")):
            own_ms, get_ms = list(map(time_of, own)), list(map(time_of, starts["`cloudctl get`"]))
            cells += [f"{median_low(own_ms):.0f} ms", f"{ratio_of(own_ms, get_ms):.2f}"]
        print_row(name, *cells)


def start(port: int, arguments: tuple[str, ...], checkout: Path = TOP, folder: Path | None = None) -> Start:
    """Run a checkout's cloudctl in a folder to its end. The time includes that of its program."""
    variables = environment(MINICLOUD_SERVER=f"127.0.0.1:{port}", PYTHONPATH=str(checkout))
    began = time.perf_counter()
    process = subprocess.Popen([*PYTHON_M_CLOUDCTL, *arguments], cwd=folder, env=variables, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    elapsed_s = time.perf_counter() - began
    process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0, arguments
    return Start(elapsed_ms=elapsed_s * 1000, processor_ms=(usage.ru_utime + usage.ru_stime) * 1000)
