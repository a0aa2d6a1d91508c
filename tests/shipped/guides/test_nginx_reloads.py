"""The guide to config files keeps a real nginx up to date."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from minicloud import Client
from tests.shipped.guides.nginx import NginxProxy, program, wait_until_it_listens
from tests.support.cluster import nodes_in, wait_for
from tests.support.document import blocks
from tests.support.ports import free_ports
from tests.support.processes import START_LIMIT_S, environment

pytestmark = pytest.mark.thorough

EXAMPLES = {block.mark: block.text for block in blocks("docs/config-files.md")}


@contextmanager
def in_background(*command: str, **options: object) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def install_nginx(folder: Path, backends: dict[str, int]) -> Path:
    """Return a command ``nginx`` that has its files in the folder, and logs its arguments. Each backend tells its name."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    temporary = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    servers = "".join(f"server {{ listen 127.0.0.1:{port}; return 200 {name}; }}" for name, port in backends.items())
    (folder / "conf.d").mkdir()
    (folder / "nginx.conf").write_text(
        f"daemon off; pid {folder}/nginx.pid; events {{}}\n"
        f"http {{ access_log off; {temporary} {servers} include {folder}/conf.d/*.conf; }}"
    )
    command = folder / "nginx"
    real = f"{program('nginx')} -p {folder} -e stderr -c {folder}/nginx.conf"
    command.write_text(f'#!/bin/sh\necho "$*" >> {folder}/calls\nexec {real} "$@"\n')
    command.chmod(0o755)
    return command


def test_nginx_is_reloaded_once_for_each_good_change(tmp_path: Path) -> None:
    """Only the folder of nginx and the ports differ from the guide."""
    port, blue, green = free_ports(3)
    nginx = install_nginx(tmp_path, {"blue": blue, "green": green})
    (tmp_path / "update-nginx.sh").write_text(EXAMPLES["update-nginx.sh"].replace("/etc/nginx", str(tmp_path)))
    (tmp_path / "catalog.conf.j2").write_text(EXAMPLES["catalog.conf.j2"])
    commands = EXAMPLES["nginx-reload"]
    messages = tmp_path / "messages"

    def is_served_by(backend: bytes) -> bool:
        try:
            return NginxProxy(port).ask("GET", "/") == (200, backend)
        except ConnectionError:
            return False

    with ExitStack() as stack:
        node = stack.enter_context(nodes_in(tmp_path)).add("solo", bootstrap_expect=1).start().wait_ready()
        server = f"{node.host}:{node.http_port}"
        kv = stack.enter_context(Client(server))
        kv.apply("catalog/", {"port": port, "upstreams/blue": f"127.0.0.1:{blue}"})
        wait_until_it_listens(blue, stack.enter_context(in_background(str(nginx))))
        programs = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]])
        variables = environment(MINICLOUD_SERVER=server, PATH=programs)
        log = stack.enter_context(messages.open("wb"))
        stack.enter_context(in_background("sh", "-ec", commands, cwd=tmp_path, env=variables, stderr=log))
        wait_for(lambda: is_served_by(b"blue"), "the first config", START_LIMIT_S)

        good_config = (tmp_path / "conf.d/catalog.conf").read_text()
        kv.put("catalog/upstreams/blue", "127.0.0.1:no port")
        wait_for(lambda: "exited with status 1" in messages.read_text(), "the script's failure", START_LIMIT_S)
        assert (tmp_path / "conf.d/catalog.conf").read_text() == good_config

        unused = {f"setting{number}": number for number in range(20)}
        kv.apply("catalog/", {"port": port, "upstreams/green": f"127.0.0.1:{green}", **unused}, exact=True)
        wait_for(lambda: is_served_by(b"green"), "the new config", START_LIMIT_S)
        # Its failure shows that all runs for the apply are over.
        kv.delete("catalog/upstreams/green")
        wait_for(lambda: "reads an empty folder" in messages.read_text(), "the last run", START_LIMIT_S)
        assert (tmp_path / "calls").read_text().count("-s reload") == 2
