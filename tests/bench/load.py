"""The load generators: wrk, h2load and ``cloudctl bench``."""

from __future__ import annotations

import json
import os
import re
import secrets
import shutil
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from tests.support.processes import TOP, environment

SCRIPT = Path(__file__).with_name("load.lua")

PREFIX = "bench/"
VALUE = b"v" * 100
"""Both are the same as in load.lua."""

KEY = f"{PREFIX}{0:09}"
"""The first key of load.lua. Unless a load asks for more keys, it is the only one: h2load can send only one message."""

LISTED_PREFIX = f"{PREFIX}listed/"
LISTED_KEYS = [f"{LISTED_PREFIX}{number:04}" for number in range(1000)]
"""The keys of a listing. Each has VALUE."""

WARM_UP_S = 1
"""How long several clients with TLS work before their requests count. Their handshakes would be a large part of a short load.

h2load hangs if a handshake outlasts the whole load, which happens only on a very busy machine."""

GRACE_S = 60
"""How long a generator may run beyond the length of its load, in seconds."""


class Missing(Exception):
    """A program that a measurement needs is not installed."""


class LoadResult(msgspec.Struct):
    """The result of a load."""

    succeeded: int
    failed: int
    """Responses with an error, and requests without a response."""
    seconds: float
    p99_ms: float | None = None

    @property
    def rate(self) -> float:
        """Successful requests a second."""
        return self.succeeded / self.seconds


def program(name: str, source: str) -> str:
    """Return the path of a program. Raises Missing."""
    path = shutil.which(name)
    if path is None:
        raise Missing(f"{name} is not on PATH. It is in {source}.")
    return path


def load_with_each(values: Sequence[bytes], make_load: Callable[[bytes], LoadResult]) -> LoadResult:
    """Run a generator for each value at the same time, and add up their results."""
    with ThreadPoolExecutor(len(values)) as pool:
        loads = list(pool.map(make_load, values))
    return LoadResult(
        succeeded=sum(load.succeeded for load in loads),
        failed=sum(load.failed for load in loads),
        seconds=max(load.seconds for load in loads),
    )


def wrk(
    method: str,
    ports: Sequence[int],
    connections: int,
    seconds: int,
    *,
    path: str = "/kv/%s",
    token: str = "",
    first_key: int = 0,
    keys: int = 1,
    in_series: bool = False,
    after: int = 0,
    scheme: str = "http",
) -> LoadResult:
    """Load nodes with PUTs, GETs or transactions (TXN) of numbered keys, with one thread for each node.

    The method CHANGE makes PUTs whose values differ. ``after``: continue a load that has made so many requests.
    ``in_series``: whether each request has a new Idempotency-Key like those of our clients. Only for one node and one key.
    """
    ports = ports[:connections]
    warm_up_s = WARM_UP_S if scheme == "https" and connections > 1 else 0
    options = [
        f"-t{len(ports)}",
        f"-c{connections}",
        f"-d{warm_up_s + seconds}s",
        "--timeout",
        "30s",
        "-s",
        str(SCRIPT),
    ]
    if token:
        options += ["-H", f"Authorization: Bearer {token}"]
    if in_series:
        options += ["-H", f"Idempotency-Key: minicloud:{secrets.token_hex(14)}SERIES"]
    arguments = [method, path, *map(str, (first_key, keys, after, warm_up_s, *ports))]
    command = [program("wrk", "Debian's wrk"), *options, f"{scheme}://127.0.0.1:{ports[0]}", "--", *arguments]
    return msgspec.json.decode(_run(seconds, command).splitlines()[-1], type=LoadResult)


def grpc_load(
    url: str, message: bytes, connections: int, streams: int, seconds: int, token: str = ""
) -> tuple[LoadResult, int]:
    """Repeat a gRPC call, with ``streams`` calls at a time on each connection. Also return the bytes in the responses' bodies.

    h2load does not read ``grpc-status``, so it counts a call that has failed as a success.
    """
    options = [f"-m{streams}", "-H", "content-type: application/grpc", "-H", "te: trailers"]
    if token:
        options += ["-H", f"token: {token}"]
    with tempfile.TemporaryDirectory() as folder:
        body = Path(folder, "body")
        body.write_bytes(struct.pack(">BI", 0, len(message)) + message)
        return _h2load(url, connections, seconds, [*options, "-d", str(body)])


def https_load(
    method: str,
    port: int,
    target: str,
    token: str,
    connections: int,
    seconds: int,
    *,
    requests: int = 0,
    value: bytes = VALUE,
    curve: str = "",
) -> LoadResult:
    """Repeat a PUT or a GET over TLS, with h2load.

    If ``requests`` is given, make that many instead, and count all of them.
    With a ``curve``, each request has a new connection, whose key exchange uses that curve.
    """
    options = ["--h1", "-H", f":method: {method}", "-H", f"Authorization: Bearer {token}"]
    if curve:
        options += [f"--groups={curve}", "-H", "Connection: close"]
    with tempfile.TemporaryDirectory() as folder:
        if method == "PUT":
            body = Path(folder, "body")
            body.write_bytes(value)
            options += ["-d", str(body)]
        load, _ = _h2load(f"https://127.0.0.1:{port}{target}", connections, seconds, options, requests)
    return load


def https_puts(port: int, target: str, token: str, values: Sequence[bytes], seconds: int) -> LoadResult:
    """Repeat PUTs over TLS, with one client for each value."""
    return load_with_each(values, lambda value: https_load("PUT", port, target, token, 1, seconds, value=value))


def _h2load(
    url: str, connections: int, seconds: int, options: Sequence[str], requests: int = 0
) -> tuple[LoadResult, int]:
    command = [program("h2load", "Debian's nghttp2-client"), f"-c{connections}", *options]
    if requests:
        command.append(f"-n{requests}")
    else:
        command.append(f"-D{seconds}")
        if url.startswith("https:") and connections > 1:
            command.append(f"--warm-up-time={WARM_UP_S}s")
    began = time.monotonic()
    printed = _run(seconds, [*command, url])
    counts = re.search(r"(\d+) succeeded, (\d+) failed.* (\d+) 3xx.*\((\d+)\) data", printed, re.DOTALL)
    assert counts is not None, printed
    succeeded, failed, redirected, body_bytes = map(int, counts.groups())
    return LoadResult(
        succeeded - redirected, failed + redirected, time.monotonic() - began if requests else seconds
    ), body_bytes


def cloudctl_bench(method: str, port: int, connections: int, seconds: int) -> LoadResult:
    """Load a node of minicloud. This is slower than wrk, so the result also depends on its own speed."""
    command = [sys.executable, "-m", "minicloud.cli", "bench", method.lower(), "-s", f"127.0.0.1:{port}"]
    options = {"connections": connections, "duration": seconds, "keys": 1, "value-size": len(VALUE)}
    arguments = [part for name, value in options.items() for part in (f"--{name}", str(value))]
    found = json.loads(_run(seconds, [*command, *arguments, "-o", "json"]))
    return LoadResult(found["requests"], found["errors"], found["seconds"], found["p99_ms"])


def _run(seconds: int, command: list[str]) -> str:
    """Run a generator, and return its output.

    Some machines' OpenSSL configuration prefers P-384. Consul's handshakes with wrk would then outlast the warm-up.
    """
    variables = environment(OPENSSL_CONF=os.devnull)
    done = subprocess.run(
        command, cwd=TOP, env=variables, capture_output=True, text=True, timeout=seconds + GRACE_S, check=False
    )
    assert done.returncode == 0, f"{command[0]} failed: {(done.stderr or done.stdout).strip()}"
    return done.stdout
