"""Runs nginx, with the shipped ``nginx.conf`` or with another config."""

from __future__ import annotations

import contextlib
import http.client
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.ports import free_ports
from tests.support.processes import START_LIMIT_S, TOP

HOST = "kv.example.com"
CONFIGS = TOP / "configs"


def program(name: str) -> str:
    """Return the path of a program. Skips if it is not installed."""
    if sys.platform == "win32":
        pytest.skip("the examples are for Linux")
    found = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
    if found is None:
        pytest.skip(f"{name} is not installed")
    return found


class NginxProxy:
    """nginx with the shipped example, in front of a cluster."""

    def __init__(self, port: int) -> None:
        self._port = port

    def ask(self, method: str, path: str, body: bytes | None = None, **headers: str) -> tuple[int, bytes]:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=START_LIMIT_S)
        try:
            connection.request(method, path, body, {"Host": HOST, "Origin": f"http://{HOST}", **named})
            response = connection.getresponse()
            return response.status, response.read(4096 if path.endswith("/events") else None)
        finally:
            connection.close()


@contextlib.contextmanager
def nginx_for(folder: Path, node_ports: Sequence[int], location: str = "/") -> Iterator[NginxProxy]:
    """Run nginx with the shipped example. Only what the guide names is changed: the addresses and the location."""
    (port,) = free_ports(1)
    example = (CONFIGS / "nginx.conf").read_text(encoding="utf-8")
    example = example.replace("listen 80;", f"listen 127.0.0.1:{port};")
    example = example.replace("location / {", f"location {location} {{")
    for number, node_port in enumerate(node_ports, 1):
        example = example.replace(f"10.0.0.{number}:9001", f"127.0.0.1:{node_port}")
    assert "10.0.0." not in example
    with running_nginx(folder, example, port):
        yield NginxProxy(port)


@contextlib.contextmanager
def running_nginx(folder: Path, directives: str, port: int) -> Iterator[None]:
    """Run nginx with these directives in its ``http`` block. They must make it listen on ``port``."""
    nginx = program("nginx")
    config = folder / "nginx.conf"
    config.write_text(whole_config(folder, directives))
    with subprocess.Popen([nginx, "-p", str(folder), "-e", "stderr", "-c", str(config)]) as process:
        try:
            wait_until_it_listens(port, process)
            yield
        finally:
            process.terminate()


def whole_config(folder: Path, directives: str) -> str:
    """Return a config for one process in the foreground, which keeps its files in ``folder``."""
    folders = "".join(
        f"{name}_temp_path {folder}/{name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    return (
        f"daemon off; master_process off; pid {folder}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; {folders}\n{directives} }}"
    )


def wait_until_it_listens(port: int, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + START_LIMIT_S
    while True:
        assert process.poll() is None, "nginx rejected its config"
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=START_LIMIT_S)
        try:
            connection.connect()
            return
        except ConnectionRefusedError:
            assert time.monotonic() < deadline
            time.sleep(0.05)
        finally:
            connection.close()
