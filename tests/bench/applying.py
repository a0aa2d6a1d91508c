"""The memory and the time that ``cloudctl apply`` takes for a few keys of a large backup."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from hashlib import sha256
from pathlib import Path

from minicloud.backups.format import BackupStart, end_document
from tests.bench.load import VALUE, Missing
from tests.bench.run import BenchmarkRun, print_head, print_row
from tests.support.processes import PYTHON_M_CLOUDCTL, environment

CHOSEN_KEYS = 100
MOST_MEGABYTES = 200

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
