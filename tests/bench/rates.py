"""Requests a second: beside etcd and Consul, through Consul's routes, and with tokens."""

from __future__ import annotations

import contextlib
import json
import secrets
import select
import socket
from collections.abc import Iterator
from functools import partial

from minicloud.service.runtime.open_files import allowance
from tests.bench.load import KEY, PREFIX, VALUE, LoadResult, wrk
from tests.bench.peers import Consul, Etcd, consul_in, etcd_in, load_as_consul
from tests.bench.run import BenchmarkRun, Minicloud, print_head, print_row, rate_columns
from tests.support.plain_http import Connection, Request, ask_once

LOADS = {"PUT": "PUT", "GET": "linearizable GET"}
"""The methods and their names in tables. PUT comes first, because it writes the key that GET reads."""

CLIENTS = 64
"""For the parts that measure with only one number of clients."""

BLOCKED_QUERIES = 1000


def measure_requests(run: BenchmarkRun) -> None:
    """PUT and linearizable GET on the leader"""
    with contextlib.ExitStack() as stack:
        systems: list[Minicloud | Etcd | Consul] = [*stack.enter_context(run.versions())]
        if run.peers:
            etcd = stack.enter_context(etcd_in(run.new_folder()))
            systems += [etcd, etcd.on_one_connection(), stack.enter_context(consul_in(run.new_folder()))]
        for system in systems:
            system.load("PUT", max(run.clients), 1)  # to warm up
        print_head("requests a second", "clients", *rate_columns([system.name for system in systems]))
        for method, what in LOADS.items():
            for clients in run.clients:
                measures = {system.name: partial(system.load, method, clients, run.seconds) for system in systems}
                print_row(what, clients, *run.compare(f"{what} with {clients} clients", measures))


def measure_other_requests(run: BenchmarkRun) -> None:
    """transactions, and reads from all nodes"""

    def transactions(system: Minicloud) -> LoadResult:
        return wrk("TXN", [system.leader()], CLIENTS, run.seconds, keys=2)

    def reads(system: Minicloud) -> LoadResult:
        return wrk("GET", system.cluster.ports, CLIENTS, run.seconds)

    with run.versions() as systems:
        for system in systems:
            system.cluster.up[0].put(KEY, VALUE)
        print_head(f"requests a second, {CLIENTS} clients", *rate_columns([system.name for system in systems]))
        for what, load in (("transaction with two writes", transactions), ("linearizable GET, all nodes", reads)):
            print_row(what, *run.compare(what, {system.name: partial(load, system) for system in systems}))


def measure_consul_routes(run: BenchmarkRun) -> None:
    """PUT and consistent GET under /v1/kv/, and writes beside blocked queries"""

    def load(method: str, system: Minicloud | Consul) -> LoadResult:
        return load_as_consul(method, system.leader(), CLIENTS, run.seconds)

    def write_beside_queries(system: Minicloud | Consul) -> LoadResult:
        with blocked_queries(system.leader(), BLOCKED_QUERIES):
            return load("PUT", system)

    with contextlib.ExitStack() as stack:
        systems: list[Minicloud | Consul] = [stack.enter_context(run.minicloud())]
        if run.peers:
            systems.append(stack.enter_context(consul_in(run.new_folder())))
        names = [system.name for system in systems]
        print_head(f"requests a second under `/v1/kv/`, {CLIENTS} clients", *rate_columns(names))
        for method, what in (("PUT", "PUT"), ("GET", "consistent GET")):
            measures = {system.name: partial(load, method, system) for system in systems}
            print_row(what, *run.compare(f"{what} under /v1/kv/", measures))
        blocked = f"with {BLOCKED_QUERIES:,} blocked queries on other keys"
        print_head(f"writes a second, {CLIENTS} clients", *rate_columns([blocked, "without"]))
        ours = systems[0]  # Consul resets connections when the queries are repeated for several rounds.
        measures = {blocked: partial(write_beside_queries, ours), "without": partial(load, "PUT", ours)}
        print_row(ours.name, *run.compare(f"PUT to {ours.name}", measures))


@contextlib.contextmanager
def blocked_queries(port: int, count: int) -> Iterator[None]:
    """Keep queries waiting for changes, each on a key of its own. None may get a response before the end of the block."""
    allowance()  # raises the limit of open files
    paths = [f"/v1/kv/idle/{number}" for number in range(count)]
    with contextlib.ExitStack() as stack:
        connection = stack.enter_context(contextlib.closing(Connection(port)))
        connection.ask_all(Request("PUT", path, b"v") for path in paths)
        responses = select.poll()
        for path, found in zip(paths, connection.ask_all(Request("GET", path) for path in paths), strict=True):
            assert found.status == 200, found
            query = Request("GET", f"{path}?index={found.headers['x-consul-index']}&wait=5m")
            waiting = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            waiting.sendall(query.encoded(port))
            responses.register(waiting, select.POLLIN)
        ask_once(port, "GET", paths[0])  # The node accepts this connection after the others.
        yield
        ended = len(responses.poll(0))
        assert not ended, f"{ended} of {count} queries did not stay blocked"


def measure_tokens(run: BenchmarkRun) -> None:
    """PUT and GET with a prefix token and with the administrator's token"""
    administrator = secrets.token_hex(16)
    with run.minicloud(auth_token=administrator, auth_reads=True) as system:

        def load(method: str, token: str) -> LoadResult:
            return wrk(method, [system.leader()], CLIENTS, run.seconds, token=token)

        wanted = json.dumps({"name": "bench", "prefixes": [PREFIX]}).encode()
        created = ask_once(system.leader(), "POST", "/tokens", wanted, {"Authorization": f"Bearer {administrator}"})
        assert created.status in (200, 201), created
        tokens = {"prefix token": created.json()["token"], "administrator's token": administrator}
        print_head(f"requests a second, {CLIENTS} clients", *rate_columns(list(tokens)))
        for method, what in LOADS.items():
            print_row(what, *run.compare(what, {name: partial(load, method, token) for name, token in tokens.items()}))
