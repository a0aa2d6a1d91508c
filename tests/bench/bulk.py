"""How long ``cloudctl import`` and ``export`` take, beside ``consul kv import`` and ``export``."""

from __future__ import annotations

import base64
import contextlib
import json
import secrets
import subprocess
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.bench.load import PREFIX, VALUE
from tests.bench.peers import Consul, consul_in
from tests.bench.run import BenchmarkRun, Minicloud, cost_cells, print_head, print_row, rate_columns
from tests.support.processes import CLOUDCTL, environment

# The number of keys, and the bytes of each value. Consul needs a request for each key, so more keys would take minutes.
JOBS = ((50, len(VALUE)), (5000, len(VALUE)), (50, 200_000))


class Times(NamedTuple):
    import_s: float
    export_s: float


def _timed(*words: str) -> tuple[float, bytes]:
    began = time.monotonic()
    done = subprocess.run(words, env=environment(), capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return time.monotonic() - began, done.stdout


def _cloudctl(store: Minicloud, file: Path, prefix: str, values: Mapping[str, str]) -> Times:
    lines = (json.dumps({"key": key, "value": value}) + "\n" for key, value in values.items())
    file.write_text("".join(lines), encoding="utf-8")
    command = partial(_timed, *CLOUDCTL, "--server", f"127.0.0.1:{store.leader()}")
    import_s, _ = command("import", str(file))
    export_s, printed = command("export", prefix)
    assert {item["key"]: item["value"] for item in map(json.loads, printed.splitlines())} == values
    return Times(import_s, export_s)


def _consul_command(store: Consul, file: Path, prefix: str, values: Mapping[str, str]) -> Times:
    items = [{"key": key, "value": base64.b64encode(value.encode()).decode()} for key, value in values.items()]
    file.write_text(json.dumps(items), encoding="utf-8")
    address = f"-http-addr=127.0.0.1:{store.leader()}"
    import_s, _ = _timed("consul", "kv", "import", address, f"@{file}")
    export_s, printed = _timed("consul", "kv", "export", address, prefix)
    assert {item["key"]: base64.b64decode(item["value"]).decode() for item in json.loads(printed)} == values
    return Times(import_s, export_s)


def _with_new_keys(job: Callable[[str, Mapping[str, str]], Times], keys: int, value_bytes: int) -> Times:
    prefix = f"{PREFIX}{secrets.token_hex(4)}/"
    return job(prefix, {f"{prefix}{number:09}": secrets.token_hex(value_bytes // 2) for number in range(keys)})


def measure_bulk(run: BenchmarkRun) -> None:
    """the time of `cloudctl import` and `cloudctl export`"""
    file = run.new_folder() / "keys.json"
    with contextlib.ExitStack() as stack:
        jobs = {"cloudctl": partial(_cloudctl, stack.enter_context(run.minicloud()), file)}
        if run.peers:
            consul = stack.enter_context(consul_in(run.new_folder()))
            jobs[consul.name] = partial(_consul_command, consul, file)
        print_head("time for a command", *rate_columns(list(jobs)))
        for most_keys, value_bytes in JOBS:
            keys = min(run.keys, most_keys)
            measures = {name: partial(_with_new_keys, job, keys, value_bytes) for name, job in jobs.items()}
            rounds = run.alternate(measures).values()
            what = f"{keys:,} keys of {value_bytes:,} bytes"
            print_row(f"import {what}", *cost_cells([[each.import_s for each in own] for own in rounds], "{:.2f} s"))
            print_row("export them", *cost_cells([[each.export_s for each in own] for own in rounds], "{:.2f} s"))
