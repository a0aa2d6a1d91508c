"""Runs an example of the guide to reloads. Only its paths, its ports and the length of a trial differ."""

from __future__ import annotations

import http.client
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from attrs import frozen

from minicloud import Client
from tests.support.cluster import nodes_in
from tests.support.document import blocks
from tests.support.ports import free_ports
from tests.support.processes import CLOUDCTL, START_LIMIT_S, environment, run
from tests.support.threaded_server import Reply, ThreadedServer

EXAMPLES = {block.mark: block.text for block in blocks("docs/reloads.md")}


@frozen
class ReloadingServer:
    folder: Path
    kv: Client
    node_address: str
    port: int

    def body(self) -> bytes:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=START_LIMIT_S)) as connection:
            connection.request("GET", "/")
            return connection.getresponse().read()

    def wait_for_rollout(self) -> subprocess.CompletedProcess[str]:
        return run(self.folder, CLOUDCTL, "rollout", "proxy", "--wait", "2m", "--expect", "1", "-s", self.node_address)


@contextmanager
def backend(name: bytes) -> Iterator[str]:
    """Yield the address of a server that responds with its name."""
    with ThreadedServer(lambda _: Reply(200, name)) as server:
        yield server.url.removeprefix("http://")


@contextmanager
def reloading_server(folder: Path, program: str, template: str, commands: str) -> Iterator[ReloadingServer]:
    """Start the example for the program with this path. Its first backend is "blue"."""
    name = Path(program).name
    port, health_port = free_ports(2)
    with ExitStack() as stack:
        changes = {
            "/run/proxy": str(folder / "run"),
            "127.0.0.1:8000": stack.enter_context(backend(b"blue")),
            "127.0.0.1:8080": f"127.0.0.1:{port}",
            "127.0.0.1:8001": f"127.0.0.1:{health_port}",
            "--service proxy": "--service proxy --rollback 2s",
            "cloudctl run": "exec cloudctl run",
            f"-- {name}": f"-- {program}",
        }
        for old, new in changes.items():
            commands, template = commands.replace(old, new), template.replace(old, new)
        (folder / f"{name}.j2").write_text(template)
        node = stack.enter_context(nodes_in(folder)).add("solo", bootstrap_expect=1).start().wait_ready()
        address = f"{node.host}:{node.http_port}"
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        variables = environment(MINICLOUD_SERVER=address, PATH=path)
        process = stack.enter_context(subprocess.Popen(["sh", "-ec", commands], cwd=folder, env=variables))
        stack.callback(process.kill)
        server = ReloadingServer(folder, stack.enter_context(Client(address)), address, port)
        assert server.wait_for_rollout().returncode == 0
        yield server
        process.terminate()
        assert process.wait(START_LIMIT_S) == 0, "the stop signal ends the server in order"
