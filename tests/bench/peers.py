"""The stores to compare with: three nodes of etcd or of Consul, which listen and connect only on the loopback."""

from __future__ import annotations

import base64
import contextlib
import json
import re
import ssl
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from attrs import evolve, field, frozen

from tests.bench.load import (
    KEY,
    LISTED_KEYS,
    LISTED_PREFIX,
    PREFIX,
    VALUE,
    LoadResult,
    grpc_load,
    https_load,
    https_puts,
    load_with_each,
    program,
    wrk,
)
from tests.support.certificates import Authority
from tests.support.cluster import NAMES, wait_for
from tests.support.plain_http import Response, ask_once
from tests.support.ports import free_ports

SECRET = "0a0a0a0a-0b0b-0c0c-0d0d-0e0e0e0e0e0e"
"""The password of etcd's users, and the token of Consul's administrator."""


@frozen
class Certificates:
    """The files for TLS. All three nodes use the same ones, for clients and among themselves."""

    ca: Path
    cert: Path
    key: Path

    @classmethod
    def make(cls, folder: Path) -> Certificates:
        authority = Authority(folder)
        return cls(authority.file, *authority.issue("node"))

    def client_context(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self.ca)


def _scheme(https: object) -> str:
    return "http" if https is None else "https"


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")


def _end_of(prefix: str) -> bytes:
    """Return the first key after all that begin with a prefix."""
    return (prefix[:-1] + chr(ord(prefix[-1]) + 1)).encode()


@frozen
class Etcd:
    """etcd over gRPC."""

    name: str
    ports: Sequence[int]
    https: ssl.SSLContext | None = None
    """If it is set, the loads also log in as a user who has only the keys under PREFIX."""
    shares_connection: bool = False
    """Whether all clients use one connection, as the threads of a program do. Otherwise, each has its own."""
    pids: Mapping[int, int] = field(factory=dict)
    """The id of each process, by its client port."""

    def on_one_connection(self) -> Etcd:
        return evolve(self, name=f"{self.name} on one connection", shares_connection=True)

    def leader(self) -> int:
        """Return the client port of the leader."""

        def leads(port: int) -> bool:
            return "\netcd_server_is_leader 1\n" in self._metrics(port)

        return wait_for(lambda: next(filter(leads, self.ports), 0), "etcd has a leader")

    def follower(self) -> int:
        """Return the client port of a follower."""
        leader = self.leader()
        return next(port for port in self.ports if port != leader)

    def load(self, method: str, clients: int, seconds: int, *, on_follower: bool = False) -> LoadResult:
        """Load the leader, or a follower, with ``Put`` or with ``Range``, which is linearizable by default."""
        port = self.follower() if on_follower else self.leader()
        key = _field(1, KEY.encode())
        if method == "PUT":
            return self.call("Put", key + _field(2, VALUE), clients, seconds, port=port)
        return self.call("Range", key, clients, seconds, response_bytes=len(VALUE), port=port)

    def write_listed_keys(self) -> None:
        token = self._log_in()
        for first in range(0, len(LISTED_KEYS), 100):  # A transaction may have 128 operations.
            keys = LISTED_KEYS[first : first + 100]
            puts = [{"request_put": {"key": _base64(key.encode()), "value": _base64(VALUE)}} for key in keys]
            self._post("kv/txn", {"success": puts}, token)

    def load_with_listings(self, seconds: int) -> LoadResult:
        """Let one client list LISTED_KEYS with their values, again and again."""
        message = _field(1, LISTED_PREFIX.encode()) + _field(2, _end_of(LISTED_PREFIX))
        return self.call("Range", message, 1, seconds, response_bytes=len(LISTED_KEYS) * len(VALUE))

    def call(
        self, name: str, message: bytes, clients: int, seconds: int, response_bytes: int = 0, port: int = 0
    ) -> LoadResult:
        """Repeat a call. It has succeeded only if etcd has counted it with the status OK, and its response is long enough."""
        return self._call_with_each(name, [message], clients, seconds, response_bytes, port)

    def load_with_values(self, values: Sequence[bytes], seconds: int) -> LoadResult:
        """Load the leader with ``Put``, with one client for each value."""
        messages = [_field(1, KEY.encode()) + _field(2, value) for value in values]
        return self._call_with_each("Put", messages, 1, seconds)

    def _call_with_each(
        self, name: str, messages: Sequence[bytes], clients: int, seconds: int, response_bytes: int = 0, port: int = 0
    ) -> LoadResult:
        port = port or self.leader()
        before = self._count_ok(port, name)
        connections, streams = (1, clients) if self.shares_connection else (clients, 1)
        url = f"{_scheme(self.https)}://127.0.0.1:{port}/etcdserverpb.KV/{name}"
        token = self._log_in()

        def repeat(message: bytes) -> LoadResult:
            load, body_bytes = grpc_load(url, message, connections, streams, seconds, token)
            if body_bytes < load.succeeded * response_bytes:
                return LoadResult(0, load.failed + load.succeeded, load.seconds)
            return load

        load = load_with_each(messages, repeat)
        succeeded = min(load.succeeded, self._count_ok(port, name) - before)
        return LoadResult(succeeded, load.failed + load.succeeded - succeeded, load.seconds)

    def require_login(self) -> None:
        """Create the administrator, and the user of the loads."""
        for name in ("root", "bench"):
            self._post("auth/user/add", {"name": name, "password": SECRET})
            self._post("auth/role/add", {"name": name})
            self._post("auth/user/grant", {"user": name, "role": name})
        keys = {"key": _base64(PREFIX.encode()), "range_end": _base64(_end_of(PREFIX))}
        self._post("auth/role/grant", {"name": "bench", "perm": {"permType": "READWRITE", **keys}})
        self._post("auth/enable", {})

    def _log_in(self) -> str:
        """Return a new token, because etcd's tokens expire. Without TLS, none is needed."""
        if self.https is None:
            return ""
        return self._post("auth/authenticate", {"name": "bench", "password": SECRET})["token"]

    def _post(self, path: str, document: object, token: str = "") -> Any:
        """Make a call through etcd's HTTP gateway."""
        headers = {"Authorization": token} if token else {}
        body = json.dumps(document).encode()
        response = ask_once(self.leader(), "POST", f"/v3/{path}", body, headers, https=self.https)
        assert response.status == 200, response
        return response.json()

    def _metrics(self, port: int) -> str:
        return ask_once(port, "GET", "/metrics", https=self.https).body.decode()

    def _count_ok(self, port: int, call: str) -> int:
        pattern = rf'^grpc_server_handled_total{{grpc_code="OK",grpc_method="{call}",.*}} (\S+)'
        found = re.search(pattern, self._metrics(port), re.MULTILINE)
        return int(float(found[1])) if found else 0


def _field(number: int, value: bytes) -> bytes:
    """Return a field of a protobuf message. Its length has seven bits in each byte, the lowest first."""
    head = [number << 3 | 2]
    length = len(value)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes((*head, length)) + value


@contextlib.contextmanager
def etcd_in(
    folder: Path, relay: Callable[[int], int] = lambda port: port, *, as_in_production: bool = False
) -> Iterator[Etcd]:
    """Run the etcd on PATH with default settings, except for a larger quota for the data.

    ``relay`` returns the port at which the peers reach a node's port. ``as_in_production`` adds TLS and users.
    """
    etcd = program("etcd", "Debian's etcd-server")
    tls = Certificates.make(folder) if as_in_production else None
    origin = f"{_scheme(tls)}://127.0.0.1"
    client_ports = dict(zip(NAMES, free_ports(3), strict=True))
    peer_ports = dict(zip(NAMES, free_ports(3), strict=True))
    dialled = {name: f"{origin}:{relay(port)}" for name, port in peer_ports.items()}
    shared = [
        f"--initial-cluster={','.join(f'{name}={url}' for name, url in dialled.items())}",
        f"--quota-backend-bytes={2**33}",
        "--logger=zap",
        "--log-level=error",
    ]
    if tls is not None:
        shared += [f"--cert-file={tls.cert}", f"--key-file={tls.key}"]
        shared += [f"--peer-cert-file={tls.cert}", f"--peer-key-file={tls.key}"]
        shared += [f"--peer-trusted-ca-file={tls.ca}", "--peer-client-cert-auth"]
    commands = [
        [
            etcd,
            f"--name={name}",
            f"--data-dir={name}",
            f"--listen-client-urls={origin}:{client_ports[name]}",
            f"--advertise-client-urls={origin}:{client_ports[name]}",
            f"--listen-peer-urls={origin}:{peer_ports[name]}",
            f"--initial-advertise-peer-urls={dialled[name]}",
            *shared,
        ]
        for name in NAMES
    ]
    with _running(folder, commands) as pids:
        https = None if tls is None else tls.client_context()
        ports = list(client_ports.values())
        running = Etcd(f"etcd {_version(etcd)}, gRPC", ports, https, pids=dict(zip(ports, pids, strict=True)))
        if as_in_production:
            running.require_login()
        yield running


@frozen
class Consul:
    """Consul over HTTP."""

    name: str
    ports: Mapping[str, int]
    """The HTTP ports, by the address of each server for Raft."""
    https: ssl.SSLContext | None = None
    token: str = ""
    """What the clients of a load send."""
    pids: Mapping[int, int] = field(factory=dict)
    """The id of each process, by its HTTP port."""

    def leader(self) -> int:
        """Return the HTTP port of the leader, once all three servers vote."""

        def look() -> int:
            response = self._ask(next(iter(self.ports.values())), "GET", "/v1/operator/raft/configuration")
            voters = [each for each in response.json()["Servers"] if each["Voter"]] if response.status == 200 else []
            leaders = [self.ports[each["Address"]] for each in voters if each["Leader"]]
            return leaders[0] if leaders and len(voters) == len(self.ports) else 0

        return wait_for(look, "Consul has a leader and three voters")

    def follower(self) -> int:
        """Return the HTTP port of a follower."""
        leader = self.leader()
        return next(port for port in self.ports.values() if port != leader)

    def load(self, method: str, clients: int, seconds: int, *, on_follower: bool = False) -> LoadResult:
        """Load the leader, or a follower, with PUTs or consistent GETs."""
        port = self.follower() if on_follower else self.leader()
        if self.https is None:
            return load_as_consul(method, port, clients, seconds)
        if method == "PUT":
            return wrk("CHANGE", [port], clients, seconds, path=_consul_path(method), token=self.token, scheme="https")
        return https_load(method, port, _consul_path(method) % KEY, self.token, clients, seconds)

    def load_with_values(self, values: Sequence[bytes], seconds: int) -> LoadResult:
        """Load the leader with PUTs, with one client for each value. This needs TLS."""
        return https_puts(self.leader(), f"/v1/kv/{KEY}", self.token, values, seconds)

    def write_listed_keys(self) -> None:
        for first in range(0, len(LISTED_KEYS), 50):  # A transaction may have 64 operations.
            keys = LISTED_KEYS[first : first + 50]
            self._put("/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": _base64(VALUE)}} for key in keys])

    def load_with_listings(self, seconds: int) -> LoadResult:
        """Let one client list LISTED_KEYS with their values, again and again. This needs TLS."""
        target = f"/v1/kv/{LISTED_PREFIX}?recurse&consistent"
        port = self.leader()
        # Consul leaves out the keys that a token may not read.
        assert len(self._ask(port, "GET", target, token=self.token).json()) == len(LISTED_KEYS)
        return https_load("GET", port, target, self.token, 1, seconds)

    def with_token_for_loads(self) -> Consul:
        """Create a token that has only the keys under PREFIX, and wait until every server knows it."""
        self._put("/v1/acl/policy", {"Name": "bench", "Rules": f'key_prefix "{PREFIX}" {{ policy = "write" }}'})
        token = self._put("/v1/acl/token", {"Policies": [{"Name": "bench"}]})["SecretID"]
        for port in self.ports.values():
            write = partial(self._ask, port, "PUT", f"/v1/kv/{KEY}", VALUE, token)
            wait_for(lambda write=write: write().status == 200, "the token works")
        return evolve(self, token=token)

    def _put(self, path: str, document: object) -> Any:
        """Write as the administrator. For some seconds after its start, Consul refuses to change its ACLs."""

        def look() -> Any:
            response = self._ask(self.leader(), "PUT", path, json.dumps(document).encode())
            return response.json() if response.status == 200 else None

        return wait_for(look, f"PUT {path} succeeds")

    def _ask(self, port: int, method: str, target: str, body: bytes = b"", token: str = SECRET) -> Response:
        return ask_once(port, method, target, body, {"X-Consul-Token": token}, https=self.https)


def load_as_consul(method: str, port: int, clients: int, seconds: int) -> LoadResult:
    """Load a node through Consul's routes."""
    return wrk(method, [port], clients, seconds, path=_consul_path(method))


def _consul_path(method: str) -> str:
    """Return the path with ``%s`` for the key. Without ``consistent``, Consul's reads are not linearizable."""
    return "/v1/kv/%s?consistent" if method == "GET" else "/v1/kv/%s"


@contextlib.contextmanager
def consul_in(folder: Path, *, as_in_production: bool = False) -> Iterator[Consul]:
    """Run the Consul on PATH with the timing that it recommends for production, and room for many connections.

    ``as_in_production`` adds TLS and tokens.
    """
    consul = program("consul", "conda-forge's consul")
    tls = Certificates.make(folder) if as_in_production else None
    scheme = _scheme(tls)
    ports = {name: dict(zip((scheme, "server", "serf_lan"), free_ports(3), strict=True)) for name in NAMES}
    for name, own in ports.items():
        config = {
            "node_name": name,
            "data_dir": name,
            "server": True,
            "bootstrap_expect": len(NAMES),
            "bind_addr": "127.0.0.1",
            "client_addr": "127.0.0.1",
            "ports": {"http": -1, "dns": -1, "serf_wan": -1, "grpc": -1} | own,
            "retry_join": [f"127.0.0.1:{other['serf_lan']}" for other in ports.values() if other is not own],
            "retry_interval": "1s",
            "disable_update_check": True,
            "log_level": "err",
            "performance": {"raft_multiplier": 1},
            "limits": {"http_max_conns_per_client": 2000},
        }
        if tls is not None:
            config |= {
                "ca_file": str(tls.ca),
                "cert_file": str(tls.cert),
                "key_file": str(tls.key),
                "verify_outgoing": True,
                "verify_incoming_rpc": True,
                "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": SECRET, "agent": SECRET}},
            }
        (folder / f"{name}.json").write_text(json.dumps(config), encoding="utf-8")
    with _running(folder, [[consul, "agent", "-config-file", f"{name}.json"] for name in NAMES]) as pids:
        http_ports = {f"127.0.0.1:{own['server']}": own[scheme] for own in ports.values()}
        running = Consul(
            f"Consul {_version(consul)}",
            http_ports,
            None if tls is None else tls.client_context(),
            pids=dict(zip(http_ports.values(), pids, strict=True)),
        )
        yield running.with_token_for_loads() if as_in_production else running


def _version(path: str) -> str:
    printed = subprocess.run([path, "--version"], capture_output=True, text=True, check=True).stdout
    return re.findall(r"\d+\.\d+", printed)[0]


@contextlib.contextmanager
def _running(folder: Path, commands: Sequence[Sequence[str]]) -> Iterator[list[int]]:
    """Run servers, yield their process ids, and kill them afterwards. An error in the block gets the end of their log."""
    path = folder / "servers.log"
    with contextlib.ExitStack() as stack, path.open("ab") as log:
        pids = []
        for command in commands:
            # Without the user's variables, which could add addresses or proxies.
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, env={}, stdout=log, stderr=log))
            stack.callback(process.kill)
            pids.append(process.pid)
        try:
            yield pids
        except AssertionError as error:
            error.add_note(path.read_text(encoding="utf-8", errors="replace")[-1000:])
            raise
