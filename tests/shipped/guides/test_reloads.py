"""The guide to reloads, with a real nginx. ``tests/interop`` has its example for HAProxy."""

import socket
from pathlib import Path

import pytest

from tests.shipped.guides.nginx import program
from tests.support.cluster import wait_for
from tests.support.processes import START_LIMIT_S
from tests.support.reloading_servers import EXAMPLES, backend, reloading_server

pytestmark = pytest.mark.thorough


def template_for(folder: Path) -> str:
    """Only root may write nginx's default directories."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    return EXAMPLES["reload-nginx-template"].replace("http {", f"http {{ access_log off; {paths}")


def test_nginx_confirms_a_good_change_and_a_port_in_use_is_rolled_back(tmp_path: Path) -> None:
    """``nginx -t`` accepts a port that is in use, and nginx stays healthy with its old config."""
    config, pid_file, cache = tmp_path / "run/nginx.conf", tmp_path / "run/nginx.pid", tmp_path / "proxy.cache"
    with (
        backend(b"green") as green,
        socket.create_server(("127.0.0.1", 0)) as taken,
        reloading_server(tmp_path, program("nginx"), template_for(tmp_path), EXAMPLES["reload-nginx"]) as nginx,
    ):
        master = pid_file.read_text()
        assert nginx.body() == b"blue"
        nginx.kv.put("proxy/backend", green)
        assert (nginx.wait_for_rollout().returncode, nginx.body()) == (0, b"green")

        good_config, good_cache = config.read_text(), cache.read_text()
        nginx.kv.put("proxy/listen", f"127.0.0.1:{taken.getsockname()[1]}")
        rollout = nginx.wait_for_rollout()
        assert rollout.returncode == 4
        assert "LISTEN" in rollout.stdout and "it has not loaded its files; see its log" in rollout.stdout
        wait_for(lambda: config.read_text() == good_config, "the earlier file", START_LIMIT_S)
        assert (nginx.body(), pid_file.read_text(), cache.read_text()) == (b"green", master, good_cache)
