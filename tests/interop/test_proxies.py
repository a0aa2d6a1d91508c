"""The configs for HAProxy and Traefik in ``docs/deployment.md``. Only their addresses are changed."""

import io
import socket
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from threading import Barrier, Thread, current_thread

import pytest

from minicloud.client import Client
from tests.interop.programs import BackgroundProgram, needs
from tests.support import document
from tests.support.cluster import cluster_in, nodes_in, wait_for
from tests.support.plain_http import Connection, Request, ask_once
from tests.support.ports import free_ports
from tests.support.processes import START_LIMIT_S
from tests.support.threaded_server import POLL_S, ReceivedRequest, Reply, ThreadedServer

pytestmark = pytest.mark.parametrize(
    "mark",
    [pytest.param("behind-haproxy", marks=needs("haproxy")), pytest.param("behind-traefik", marks=needs("traefik"))],
)

CLIENT_PATIENCE_S = 5
"""Half of the default timeout of our clients."""

RECONNECT_S = 4
"""Linux repeats a connection attempt 7 s after the first, which is within this much more time."""


@contextmanager
def proxy_for(mark: str, folder: Path, node_ports: Sequence[int]) -> Iterator[int]:
    """Run a proxy with the guide's config, and return its port."""
    (port,) = free_ports(1)
    (text,) = (block.text for block in document.blocks("docs/deployment.md") if block.mark == mark)
    text = text.replace("bind :80", f"bind 127.0.0.1:{port}").replace("kv.example.com", "127.0.0.1")
    for number, node_port in enumerate(node_ports, start=1):
        text = text.replace(f"10.0.0.{number}:9001", f"127.0.0.1:{node_port}")
    assert "10.0.0." not in text
    if mark == "behind-haproxy":
        config = folder / "haproxy.cfg"
        command = ["haproxy", "-db", "-n", "100", "-f", config.name]
    else:
        config = folder / "routes.yml"
        command = [
            "traefik",
            f"--providers.file.filename={config.name}",
            f"--entrypoints.web.address=127.0.0.1:{port}",
            "--global.checknewversion=false",
            "--global.sendanonymoususage=false",
        ]
    config.write_text(text, encoding="utf-8")
    with BackgroundProgram(command, folder / "proxy.log", {}):
        wait_for(lambda: ask_once(port, "GET", "/readyz").status == 200, "the proxy serves")
        yield port


@contextmanager
def cut_off(servers: Sequence[ThreadedServer]) -> Iterator[None]:
    """Fill the servers' backlogs, so that the kernel drops each connection attempt in silence."""
    with ExitStack() as stack:
        for server in servers:
            server.shutdown()
            stack.callback(Thread(target=server.serve_forever, args=(POLL_S,), daemon=True).start)
            for _ in range(2 * server.request_queue_size):
                filler = stack.enter_context(socket.socket())
                filler.setblocking(False)
                filler.connect_ex(server.server_address)
        yield


def test_a_client_writes_restores_and_survives_the_loss_of_the_leader(mark: str, tmp_path: Path) -> None:
    with (
        cluster_in(tmp_path, follower_writes="forward") as cluster,
        proxy_for(mark, tmp_path, cluster.ports) as port,
        Client(f"http://127.0.0.1:{port}") as kv,
    ):
        kv["/app//host"] = "db1"
        backup = b"".join(kv.backup())
        kv["/app//host"] = "db2"
        kv.restore(io.BytesIO(backup), replace=True)
        cluster.kill(cluster.leader())
        survivor = cluster.members[cluster.leader()]
        kv["after"] = "the fail-over"
        assert survivor.get("%2Fapp%2F%2Fhost") == b"db1"
        assert survivor.get("after") == b"the fail-over"


def test_a_waiter_that_has_left_does_not_get_the_lock(mark: str, tmp_path: Path) -> None:
    with nodes_in(tmp_path) as cluster:
        node = cluster.add("solo", bootstrap_expect=1).start().wait_ready()
        fence = node.succeed("POST", "/locks/printer?ttl=5m", b"first").json()["fence"]
        with proxy_for(mark, tmp_path, [node.http_port] * 3) as port:
            with closing(Connection(port)) as waiter:
                waiter.send(Request("POST", "/locks/printer?ttl=5m&wait=5m", b"second"))
                wait_for(lambda: node.json("/locks")["locks"][0]["waiters"], "the client waits")
            wait_for(lambda: not node.json("/locks")["locks"][0]["waiters"], "the client has left the queue")
            node.succeed("DELETE", f"/kv/printer?fence={fence}")
            assert node.ask("GET", "/kv/printer").status == 404


def test_an_abandoned_request_is_not_delivered_when_a_cut_ends(mark: str, tmp_path: Path) -> None:
    targets = set()

    def respond(request: ReceivedRequest) -> Reply:
        targets.add(request.target)
        return Reply()

    with ExitStack() as stack:
        nodes = [stack.enter_context(ThreadedServer(respond)) for _ in range(3)]
        port = stack.enter_context(proxy_for(mark, tmp_path, [node.server_port for node in nodes]))
        with cut_off(nodes), ExitStack() as clients:
            # If a body fills the proxy's buffer, the proxy cannot see that the client has left.
            for size in (10, 50_000):
                client = clients.enter_context(closing(Connection(port)))
                client.send(Request("POST", "/restore", bytes(size)))
            time.sleep(CLIENT_PATIENCE_S)
        time.sleep(RECONNECT_S)
        wait_for(lambda: ask_once(port, "GET", "/kv/later").status == 200, "the proxy serves again")
    assert targets == {"/readyz", "/kv/later"}


def test_the_connections_to_a_node_are_used_again(mark: str, tmp_path: Path) -> None:
    client_count = 16
    all_arrived = Barrier(client_count, timeout=START_LIMIT_S)
    threads = set()  # The server has one thread for each connection.

    def respond(request: ReceivedRequest) -> Reply:
        if request.target == "/kv/k":
            threads.add(current_thread())
            all_arrived.wait()
        return Reply()

    with ExitStack() as stack:
        node = stack.enter_context(ThreadedServer(respond, keep_alive=True))
        node.socket.listen(2 * client_count)
        port = stack.enter_context(proxy_for(mark, tmp_path, [node.server_port] * 3))
        clients = [stack.enter_context(closing(Connection(port))) for _ in range(client_count)]
        pool = stack.enter_context(ThreadPoolExecutor(client_count))
        for _ in range(10):
            responses = pool.map(lambda client: client.ask(Request("GET", "/kv/k")), clients)
            assert {response.status for response in responses} == {200}
    # A proxy may keep a connection for each client and each of the three servers.
    assert len(threads) <= 3 * client_count
