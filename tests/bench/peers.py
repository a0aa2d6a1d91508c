"""The stores to compare with: three nodes of etcd or of Consul, which listen and connect only on the loopback."""

from __future__ import annotations

import contextlib
import json
import re
import struct
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from attrs import frozen

from tests.bench.load import KEY, VALUE, Load, h2load, program, wrk
from tests.support.cluster import NAMES, wait_for
from tests.support.plain_http import ask_once
from tests.support.ports import free_ports


@frozen
class Etcd:
    """etcd over gRPC."""

    name: str
    ports: Sequence[int]
    folder: Path
    shares_connection: bool = False
    """Whether all clients use one connection, as the threads of a program do. Otherwise, each has its own."""

    def leader(self) -> int:
        """Return the client port of the leader."""

        def leads(port: int) -> bool:
            return b"\netcd_server_is_leader 1\n" in ask_once(port, "GET", "/metrics").body

        return wait_for(lambda: next(filter(leads, self.ports), 0), "etcd has a leader")

    def load(self, method: str, clients: int, seconds: int) -> Load:
        """Load the leader with ``Put`` or with ``Range``, which is linearizable by default."""
        key = _field(1, KEY.encode())
        if method == "PUT":
            return self.call("Put", key + _field(2, VALUE), clients, seconds)
        return self.call("Range", key, clients, seconds, response_bytes=len(VALUE))

    def call(self, name: str, message: bytes, clients: int, seconds: int, response_bytes: int = 0) -> Load:
        """Repeat a call. It has succeeded only if etcd has counted it with the status OK, and its response is long enough."""
        file = self.folder / "message"
        file.write_bytes(struct.pack(">BI", 0, len(message)) + message)
        port = self.leader()
        before = _count_ok(port, name)
        connections, streams = (1, clients) if self.shares_connection else (clients, 1)
        url = f"http://127.0.0.1:{port}/etcdserverpb.KV/{name}"
        load, body_bytes = h2load(url, file, connections, streams, seconds)
        succeeded = min(load.succeeded, _count_ok(port, name) - before)
        if body_bytes < succeeded * response_bytes:
            succeeded = 0
        return Load(succeeded, load.failed + load.succeeded - succeeded, load.seconds)


def _field(number: int, value: bytes) -> bytes:
    """Return a field of a protobuf message. Its length must fit in one byte."""
    assert len(value) < 128
    return bytes((number << 3 | 2, len(value))) + value


def _count_ok(port: int, call: str) -> int:
    pattern = rf'^grpc_server_handled_total{{grpc_code="OK",grpc_method="{call}",.*}} (\S+)'
    found = re.search(pattern, ask_once(port, "GET", "/metrics").body.decode(), re.MULTILINE)
    return int(float(found[1])) if found else 0


@contextlib.contextmanager
def etcd_in(folder: Path, relay: Callable[[int], int] = lambda port: port) -> Iterator[Etcd]:
    """Run the etcd on PATH with default settings, except for a larger quota for the data.

    ``relay`` returns the port at which the peers reach a node's port.
    """
    etcd = program("etcd", "Debian's etcd-server")
    ports = {name: free_ports(2) for name in NAMES}
    urls = {name: [f"http://127.0.0.1:{port}" for port in own] for name, own in ports.items()}
    dialled = {name: f"http://127.0.0.1:{relay(peer)}" for name, (_, peer) in ports.items()}
    members = ",".join(f"{name}={url}" for name, url in dialled.items())
    commands = [
        [
            *(etcd, "--name", name, "--data-dir", name, "--quota-backend-bytes", str(2**33)),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
            *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", dialled[name]),
            *("--initial-cluster", members),
            *("--logger", "zap", "--log-level", "error"),
        ]
        for name, (client, peer) in urls.items()
    ]
    with _running(folder, commands):
        yield Etcd(f"etcd {_version(etcd)}, gRPC", [client for client, _ in ports.values()], folder)


@frozen
class Consul:
    """Consul over HTTP."""

    name: str
    ports: Mapping[str, int]
    """The HTTP ports, by the address of each server for Raft."""

    def leader(self) -> int:
        """Return the HTTP port of the leader, once all three servers vote."""

        def look() -> int:
            response = ask_once(next(iter(self.ports.values())), "GET", "/v1/operator/raft/configuration")
            voters = [each for each in response.json()["Servers"] if each["Voter"]] if response.status == 200 else []
            leaders = [self.ports[each["Address"]] for each in voters if each["Leader"]]
            return leaders[0] if leaders and len(voters) == len(self.ports) else 0

        return wait_for(look, "Consul has a leader and three voters")

    def load(self, method: str, clients: int, seconds: int) -> Load:
        """Load the leader with PUTs or consistent GETs."""
        return load_as_consul(method, self.leader(), clients, seconds)


def load_as_consul(method: str, port: int, clients: int, seconds: int) -> Load:
    """Load a node through Consul's routes. Without ``consistent``, Consul's reads are not linearizable."""
    return wrk(method, [port], clients, seconds, path="/v1/kv/%s?consistent" if method == "GET" else "/v1/kv/%s")


@contextlib.contextmanager
def consul_in(folder: Path) -> Iterator[Consul]:
    """Run the Consul on PATH with the timing that it recommends for production, and room for many connections."""
    consul = program("consul", "conda-forge's consul")
    ports = {name: dict(zip(("http", "server", "serf_lan"), free_ports(3), strict=True)) for name in NAMES}
    for name, own in ports.items():
        config = {
            "node_name": name,
            "data_dir": name,
            "server": True,
            "bootstrap_expect": len(NAMES),
            "bind_addr": "127.0.0.1",
            "client_addr": "127.0.0.1",
            "ports": own | {"dns": -1, "serf_wan": -1, "grpc": -1},
            "retry_join": [f"127.0.0.1:{other['serf_lan']}" for other in ports.values() if other is not own],
            "retry_interval": "1s",
            "disable_update_check": True,
            "log_level": "err",
            "performance": {"raft_multiplier": 1},
            "limits": {"http_max_conns_per_client": 2000},
        }
        (folder / f"{name}.json").write_text(json.dumps(config), encoding="utf-8")
    with _running(folder, [[consul, "agent", "-config-file", f"{name}.json"] for name in NAMES]):
        yield Consul(
            f"Consul {_version(consul)}", {f"127.0.0.1:{own['server']}": own["http"] for own in ports.values()}
        )


def _version(path: str) -> str:
    printed = subprocess.run([path, "--version"], capture_output=True, text=True, check=True).stdout
    return re.findall(r"\d+\.\d+", printed)[0]


@contextlib.contextmanager
def _running(folder: Path, commands: Sequence[Sequence[str]]) -> Iterator[None]:
    """Run servers, and kill them afterwards. An error in the block gets the end of their log."""
    path = folder / "servers.log"
    with contextlib.ExitStack() as stack, path.open("ab") as log:
        for command in commands:
            # Without the user's variables, which could add addresses or proxies.
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, env={}, stdout=log, stderr=log))
            stack.callback(process.kill)
        try:
            yield
        except AssertionError as error:
            error.add_note(path.read_text(encoding="utf-8", errors="replace")[-1000:])
            raise
