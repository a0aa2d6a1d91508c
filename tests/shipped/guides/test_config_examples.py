"""The examples in ``configs/`` for nginx, systemd and logrotate, checked with these programs."""

from __future__ import annotations

import contextlib
import http.client
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, cluster_in
from tests.support.document import examples
from tests.support.ports import free_ports
from tests.support.processes import START_LIMIT_S, TOP
from tests.support.terminal import run_as_root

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


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=START_LIMIT_S, check=False)


class Proxy:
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
def nginx_for(folder: Path, node_ports: Sequence[int], location: str = "/") -> Iterator[Proxy]:
    """Run nginx with the shipped example. Only what the guide names is changed: the addresses and the location."""
    nginx = program("nginx")
    (port,) = free_ports(1)
    example = (CONFIGS / "nginx.conf").read_text(encoding="utf-8")
    example = example.replace("listen 80;", f"listen 127.0.0.1:{port};")
    example = example.replace("location / {", f"location {location} {{")
    for number, node_port in enumerate(node_ports, 1):
        example = example.replace(f"10.0.0.{number}:9001", f"127.0.0.1:{node_port}")
    assert "10.0.0." not in example
    config = folder / "nginx.conf"
    folders = "".join(
        f"{name}_temp_path {folder}/{name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    config.write_text(
        f"daemon off; master_process off; pid {folder}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; {folders}\n{example} }}"
    )
    with subprocess.Popen([nginx, "-p", str(folder), "-e", "stderr", "-c", str(config)]) as process:
        try:
            wait_until_it_listens(port, process)
            yield Proxy(port)
        finally:
            process.terminate()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    program("nginx")
    with cluster_in(tmp_path, follower_writes="forward", allowed_hosts=[HOST]) as cluster:
        yield cluster


@pytest.fixture
def proxy(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Proxy]:
    with nginx_for(cluster.folder, cluster.ports, getattr(request, "param", "/")) as proxy:
        yield proxy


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


@pytest.mark.thorough
@pytest.mark.parametrize(("proxy", "path"), [("/", ""), ("/minicloud/", "/minicloud")], indirect=["proxy"])
def test_keys_dashboard_and_events_work_through_nginx_also_under_a_path(proxy: Proxy, path: str) -> None:
    for key in ("color", "a//b", "a%2Fb", "a/../b"):
        for _each_node in range(3):
            assert proxy.ask("PUT", f"{path}/kv/{key}", key.encode())[0] == 200
            assert proxy.ask("GET", f"{path}/kv/{key}") == (200, key.encode())
    assert proxy.ask("PUT", f"{path}/kv/large", bytes(1024 * 1024))[0] == 200, "as large as max_value_bytes"
    lines = {"Content_Type": "application/x-ndjson", "Content_Length": str(1024**3)}
    rejected = proxy.ask("POST", f"{path}/kv", b"not JSON\n" * 100_000, **lines)
    assert rejected[0] == 400, "a node gets the beginning of a long body before the rest is sent"
    assert b"<html" in proxy.ask("GET", f"{path}/dashboard")[1]
    assert b"event: cluster" in proxy.ask("GET", f"{path}/events")[1]


@pytest.mark.thorough
def test_reads_and_writes_go_on_through_nginx_if_a_node_is_killed(proxy: Proxy, cluster: Cluster) -> None:
    assert proxy.ask("PUT", "/kv/color", b"blue")[0] == 200
    cluster.kill(cluster.others(cluster.leader())[0])
    assert [proxy.ask("PUT", "/kv/color", b"red")[0] for _each_node in range(3)] == [200] * 3
    assert [proxy.ask("GET", "/kv/color") for _each_node in range(3)] == [(200, b"red")] * 3


NGINX = """\
mkdir -p /etc/nginx/conf.d /var/lib/nginx
cat > /etc/nginx/nginx.conf <<END
user root;
pid $PWD/pid;
events {}
http { access_log off; include /etc/nginx/conf.d/*.conf; }
END
nginx() { command nginx -c /etc/nginx/nginx.conf -e stderr "$@"; }
nginx
"""
"""Runs nginx with a config like that of a Linux distribution."""

NGINX_SERVES = f"""\
until curl -s -H 'Host: {HOST}' http://127.0.0.1/ | grep -q '502 Bad Gateway'; do sleep 0.05; done
"""
"""Waits until nginx uses the example. The response is 502 because the nodes do not run."""


def test_the_steps_of_the_guide_load_the_example_into_nginx(tmp_path: Path) -> None:
    folder = str(Path(program("nginx")).parent)
    steps = next(found.block.text for found in examples("docs/deployment.md") if found.block.mark == "nginx")
    (tmp_path / "configs").symlink_to(CONFIGS)
    run_as_root(NGINX + steps + NGINX_SERVES, tmp_path, PATH=os.pathsep.join([folder, os.environ["PATH"]]))


def test_systemd_accepts_the_service(tmp_path: Path) -> None:
    analyze = program("systemd-analyze")
    text = (CONFIGS / "minicloud.service").read_text(encoding="utf-8")
    unit = tmp_path / "minicloud.service"
    unit.write_text(re.sub(r"^ExecStart=\S+", f"ExecStart={shutil.which('true')}", text, flags=re.MULTILINE))
    checked = run(analyze, "verify", str(unit))
    assert (checked.returncode, checked.stdout + checked.stderr) == (0, "")


def test_logrotate_accepts_its_config() -> None:
    checked = run(program("logrotate"), "--debug", str(CONFIGS / "logrotate.conf"))
    assert checked.returncode == 0
    assert "error" not in checked.stderr
