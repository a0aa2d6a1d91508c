"""What ``cloudctl apply`` costs for a few keys of a large backup, and for a directory of many files."""

from __future__ import annotations

import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from hashlib import sha256
from pathlib import Path

from minicloud.backups.format import BackupStart, end_document
from tests.bench.load import VALUE, LoadResult, Missing
from tests.bench.run import BenchmarkRun, Minicloud, cost_cells, print_head, print_row, rate_columns, ratio_of
from tests.support.processes import PYTHON_M_CLOUDCTL, environment

CHOSEN_KEYS = 100
MOST_MEGABYTES = 200

DIRECTORY_FACTORS = {24: 1.3, 500: 3.0}
"""The most that a directory of so many files may cost, as a multiple of one file with the same keys."""

KEYS_A_FILE = 10

_PRINT_PEAK = (
    "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True); "
    "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
)
"""Starts a command from a small process, because a child's peak begins at the size of its parent."""

_LINE = b'{"key":"%b/%011d","value":"%b","revision":5,"create_revision":5,"version":1,"expires_in":null}\n'


def measure_apply(run: BenchmarkRun) -> None:
    """memory and time of `cloudctl apply --only` for 100 keys of a large backup"""
    if sys.platform != "linux":
        raise Missing("the peak of the memory is measured only on Linux")
    file = run.new_folder() / "backup.ndjson"
    keys = max(run.keys, CHOSEN_KEYS)
    _write_backup(file, keys)
    with run.minicloud() as system:
        apply = ("apply", str(file), "--only", "wanted/", "--yes", "-o", "json", "-s", f"127.0.0.1:{system.leader()}")
        command = [sys.executable, "-c", _PRINT_PEAK, *PYTHON_M_CLOUDCTL, *apply]
        began = time.monotonic()
        done = subprocess.run(command, env=environment(), capture_output=True, check=True)
        seconds = time.monotonic() - began
    result, peak_kib = done.stdout.splitlines()
    assert json.loads(result)["written"] == CHOSEN_KEYS, result
    megabytes = int(peak_kib) * 1024 / 1e6
    print_head(f"{CHOSEN_KEYS} keys from a backup with", "size of the file", "most memory", "time")
    print_row(f"{keys:,} keys", f"{file.stat().st_size / 1e6:.0f} MB", f"{megabytes:.0f} MB", f"{seconds:.1f} s")
    if megabytes > MOST_MEGABYTES:
        run.failures.append(f"apply took more than {MOST_MEGABYTES} MB")


def _write_backup(file: Path, keys: int) -> None:
    """Write what a node would. That is much faster than to fill a cluster first."""
    start = BackupStart(cluster_id="c", revision=5, keys=keys, time="")
    line = json.dumps(start.document()).encode() + b"\n"
    checksum = sha256(line)
    with file.open("wb") as stream:
        stream.write(line)
        for number in range(keys):
            line = _LINE % (b"other" if number < keys - CHOSEN_KEYS else b"wanted", number, VALUE)
            checksum.update(line)
            stream.write(line)
        stream.write(json.dumps(end_document(keys, checksum.hexdigest())).encode() + b"\n")


def measure_directory(run: BenchmarkRun) -> None:
    """processor time of `cloudctl apply` for a directory, compared with one file that has the same keys"""
    if sys.platform == "win32":
        raise Missing("Windows does not report the processor time of child processes")
    prefixes = (f"apply{number}/" for number in itertools.count())
    with run.minicloud() as system:
        print_head("processor time for", *rate_columns(["a directory", "one file"]))
        for files, factor in DIRECTORY_FACTORS.items():
            keys = files * KEYS_A_FILE
            sources = _write_settings(run.new_folder(), files)
            measures = {path.name: partial(_apply_cost_s, system, path, keys, prefixes) for path in sources}
            costs_s = list(run.alternate(measures).values())
            print_row(f"{files} files with {keys:,} keys", *cost_cells(costs_s, "{:.2f} s"))
            if (ratio := ratio_of(*costs_s)) > factor:
                run.failures.append(f"{files} files cost {ratio:.2f} times as much as one, not at most {factor}")


def _write_settings(parent: Path, files: int) -> tuple[Path, Path]:
    """Return a directory of YAML files, and one file that gives the same keys."""
    lines = [f"setting{number}: value {number}\n" for number in range(KEYS_A_FILE)]
    services = [f"service{number}" for number in range(files)]
    directory = parent / "settings"
    directory.mkdir()
    for service in services:
        (directory / f"{service}.yaml").write_text("".join(lines), encoding="ascii")
    file = parent / "settings.yaml"
    file.write_text("".join("  ".join([f"{service}:\n", *lines]) for service in services), encoding="ascii")
    return directory, file


def _apply_cost_s(system: Minicloud, source: Path, keys: int, prefixes: Iterator[str]) -> float:
    """Apply settings to a new prefix, and return the processor time of cloudctl and of all nodes."""
    options = ("--prefix", next(prefixes), "--yes", "-o", "json", "-s", f"127.0.0.1:{system.leader()}")
    command = [*PYTHON_M_CLOUDCTL, "apply", str(source), *options]

    def apply() -> LoadResult:
        began = time.monotonic()
        done = subprocess.run(command, env=environment(), capture_output=True, check=True)
        assert json.loads(done.stdout)["written"] == keys, done.stdout
        system.cluster.wait_caught_up()
        return LoadResult(1, 0, time.monotonic() - began)

    before_s = _processor_s_of_ended_children()
    nodes_s = system.cost_us(apply) / 1e6
    return nodes_s + _processor_s_of_ended_children() - before_s


def _processor_s_of_ended_children() -> float:
    times = os.times()
    return times.children_user + times.children_system
