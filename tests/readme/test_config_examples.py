"""The examples in ``configs/`` for nginx, systemd and logrotate, checked with these programs."""

from __future__ import annotations

import http.client
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.ports import free_ports
from tests.harness.processes import START_LIMIT_S, TOP
from tests.process.cluster import Cluster, cluster_in
from tests.readme.document import examples
from tests.readme.terminal import run_as_root

HOST = "kv.example.com"
CONFIGS = TOP / "configs"


def program(name: str) -> str:
    """Return the path of a program. Skips if it is not installed."""
    found = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
    if found is None:
        pytest.skip(f"{name} is not installed")
    return found


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=START_LIMIT_S, check=False)


class Proxy:
    """nginx with the shipped example, in front of a cluster."""

    def __init__(self, port: int, cluster: Cluster) -> None:
        self.cluster = cluster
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


@pytest.fixture
def proxy(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Proxy]:
    nginx = program("nginx")
    (port,) = free_ports(1)
    location = getattr(request, "param", "/")
    with cluster_in(tmp_path, follower_writes="forward", allowed_hosts=[HOST]) as cluster:
        example = (CONFIGS / "nginx.conf").read_text(encoding="utf-8")
        example = example.replace("listen 80;", f"listen 127.0.0.1:{port};")
        example = example.replace("location / {", f"location {location} {{")
        for number, node in enumerate(cluster.members.values(), 1):
            # Without max_fails=0, nginx would not use a dead node again for ten seconds.
            example = example.replace(f"10.0.0.{number}:9001", f"127.0.0.1:{node.http_port} max_fails=0")
        assert "10.0.0." not in example
        config = tmp_path / "nginx.conf"
        folders = "".join(
            f"{name}_temp_path {tmp_path}/{name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        )
        config.write_text(
            f"daemon off; master_process off; pid {tmp_path}/nginx.pid; error_log stderr; events {{}}\n"
            f"http {{ access_log off; {folders}\n{example} }}"
        )
        with subprocess.Popen([nginx, "-p", str(tmp_path), "-e", "stderr", "-c", str(config)]) as process:
            try:
                wait_until_it_listens(port, process)
                yield Proxy(port, cluster)
            finally:
                process.terminate()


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


@pytest.mark.skipif(os.name == "nt", reason="needs kill -9")
def test_nginx_retries_reads_but_no_writes(proxy: Proxy) -> None:
    assert proxy.ask("PUT", "/kv/color", b"blue")[0] == 200
    proxy.cluster.kill(proxy.cluster.others(proxy.cluster.leader())[0])
    assert [proxy.ask("GET", "/kv/color") for _each_node in range(3)] == [(200, b"blue")] * 3
    writes = [proxy.ask("PUT", "/kv/color", b"red")[0] for _each_node_twice in range(6)]
    assert set(writes) == {200, 502}, "the dead node gets some of them"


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
