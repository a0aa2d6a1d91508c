"""The set-up of ``cloudctl init``, with TLS and tokens, beside etcd and Consul with the same. And what requests cost the nodes."""

from __future__ import annotations

import contextlib
import os
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from operator import methodcaller

from attrs import frozen

from tests.bench.load import KEY, LISTED_KEYS, PREFIX, VALUE, LoadResult, https_load, wrk
from tests.bench.peers import Consul, Etcd, consul_in, etcd_in
from tests.bench.rates import CLIENTS, LOADS
from tests.bench.run import BenchmarkRun, Minicloud, cost_cells, print_head, print_row, rate_columns

System = Minicloud | Etcd | Consul

FORWARDED = "PUT through a follower"
LISTING = f"listing of {len(LISTED_KEYS):,} keys"

LARGE_VALUE = b"v" * 500_000

VALUE_SIZES = {"10 kB": 10_000, "500 kB": 500_000, "1 MiB": 1024 * 1024}
CONSUL_MAX_VALUE_BYTES = 512 * 1024

WRITERS = 4
"""The clients of ``large-values``. Each has its own value: if all wrote the same one, minicloud's
history would keep no versions, and have less work than in real use.
"""

AUDITED_KEYS = 100_000


@frozen
class CountedLoad:
    """A number of requests over TLS. A timed load has a warm-up, whose requests are not counted."""

    what: str
    method: str
    clients: int
    per_second: int
    """Roughly, on two cores. It turns ``--seconds`` into a number of requests."""
    on_follower: bool = False
    value: bytes = VALUE
    curve: str = ""

    def make(self, seconds: int, system: Minicloud) -> LoadResult:
        port = system.follower() if self.on_follower else system.leader()
        count = self.per_second * seconds
        return https_load(
            self.method,
            port,
            f"/kv/{KEY}",
            system.token,
            self.clients,
            seconds,
            requests=count,
            value=self.value,
            curve=self.curve,
        )


TLS_LOADS = (
    CountedLoad("PUT", "PUT", clients=1, per_second=600),
    CountedLoad("PUT", "PUT", clients=CLIENTS, per_second=6400),
    CountedLoad("linearizable GET", "GET", clients=1, per_second=1500),
    CountedLoad("linearizable GET", "GET", clients=CLIENTS, per_second=9600),
    CountedLoad("GET on a new connection, X25519", "GET", clients=1, per_second=300, curve="X25519"),
    CountedLoad("GET on a new connection, P-384", "GET", clients=1, per_second=150, curve="P-384"),
    CountedLoad(FORWARDED, "PUT", clients=1, per_second=400, on_follower=True),
    CountedLoad(FORWARDED, "PUT", clients=16, per_second=1600, on_follower=True),
    CountedLoad("PUT of 500 kB", "PUT", clients=1, per_second=30, value=LARGE_VALUE),
    CountedLoad("GET of 500 kB", "GET", clients=1, per_second=300),  # reads what the row above wrote
)


def _prepare(systems: Sequence[System]) -> None:
    for system in systems:
        system.write_listed_keys()
        system.load("PUT", 1, 1)  # writes the key that GET reads


def measure_production(run: BenchmarkRun) -> None:
    """PUT, GET, a forwarded PUT and a listing, with TLS and tokens as cloudctl init sets them up"""
    with contextlib.ExitStack() as stack:
        systems: list[System] = [*stack.enter_context(run.versions(run.as_in_production))]
        if run.peers:
            etcd = stack.enter_context(etcd_in(run.new_folder(), as_in_production=True))
            consul = stack.enter_context(consul_in(run.new_folder(), as_in_production=True))
            systems += [etcd, etcd.on_one_connection(), consul]
        _prepare(systems)

        def row(what: str, clients: int, load: Callable[[System], LoadResult]) -> None:
            measures = {system.name: partial(load, system) for system in systems}
            print_row(what, clients, *run.compare(f"{what} with {clients} clients", measures))

        print_head("requests a second", "clients", *rate_columns([system.name for system in systems]))
        for method, what in LOADS.items():
            for clients in (1, CLIENTS):
                row(what, clients, methodcaller("load", method, clients, run.seconds))
        row(FORWARDED, CLIENTS, methodcaller("load", "PUT", CLIENTS, run.seconds, on_follower=True))
        row(LISTING, 1, methodcaller("load_with_listings", run.seconds))


def measure_large_values(run: BenchmarkRun) -> None:
    """PUTs of 10 kB, 500 kB and 1 MiB, with TLS and tokens"""
    with contextlib.ExitStack() as stack:
        systems: list[System] = [*stack.enter_context(run.versions(run.as_in_production))]
        if run.peers:
            systems.append(stack.enter_context(etcd_in(run.new_folder(), as_in_production=True)))
            systems.append(stack.enter_context(consul_in(run.new_folder(), as_in_production=True)))
        for system in systems:
            system.load("PUT", 1, 1)  # to warm up
        print_head(f"PUTs a second, {WRITERS} clients", *rate_columns([system.name for system in systems]))
        for size, size_bytes in VALUE_SIZES.items():
            values = [os.urandom(size_bytes) for _ in range(WRITERS)]
            able = [each for each in systems if not isinstance(each, Consul) or size_bytes <= CONSUL_MAX_VALUE_BYTES]
            measures = {system.name: partial(system.load_with_values, values, run.seconds) for system in able}
            cells = run.compare(f"PUT of {size}", measures)
            if len(able) < len(systems):
                cells.insert(len(able), "too large")
            print_row(size, *cells)


def measure_audit(run: BenchmarkRun) -> None:
    """PUT and GET with TLS and a token, with audit_dir and without, on one key and on 100,000"""
    most_keys = min(run.keys, AUDITED_KEYS)
    made = Counter[str]()

    def load(system: Minicloud, method: str, keys: int) -> LoadResult:
        """Continue with the next key and value, because the audit log leaves out repeats."""
        port, after = system.leader(), made[system.name]
        result = wrk(method, [port], CLIENTS, run.seconds, token=system.token, keys=keys, after=after, scheme="https")
        made[system.name] += result.succeeded + CLIENTS
        return result

    with (
        run.as_in_production("with audit_dir", has_audit_log=True) as audited,
        run.as_in_production("without", has_audit_log=False) as plain,
    ):
        for system in (audited, plain):
            system.import_keys([f"{PREFIX}{number:09}" for number in range(most_keys)])
        print_head(f"requests a second, {CLIENTS} clients", "keys", *rate_columns([audited.name, plain.name]))
        for method, what in (("CHANGE", "PUT of a new value"), ("GET", LOADS["GET"])):
            for keys in (1, most_keys):
                measures = {system.name: partial(load, system, method, keys) for system in (audited, plain)}
                print_row(what, f"{keys:,}", *run.compare(f"{what} on {keys} keys", measures))


def measure_costs(run: BenchmarkRun) -> None:
    """the processor time of all nodes for each request, to compare with --checkout"""
    with run.versions() as systems:
        _begin_costs(systems)
        for method, what in LOADS.items():
            for clients in (1, CLIENTS):
                print_row(what, clients, *_costs(run, systems, methodcaller("load", method, clients, run.seconds)))


def measure_tls_costs(run: BenchmarkRun) -> None:
    """the same with TLS and tokens, also for new connections, forwarding and large values"""
    with run.versions(run.as_in_production) as systems:
        _begin_costs(systems)
        print_row(LISTING, 1, *_costs(run, systems, methodcaller("load_with_listings", run.seconds)))
        for load in TLS_LOADS:
            print_row(load.what, load.clients, *_costs(run, systems, partial(load.make, run.seconds)))


def _begin_costs(systems: Sequence[Minicloud]) -> None:
    _prepare(systems)
    print_head("processor time of all nodes", "clients", *rate_columns([system.name for system in systems]))


def _costs(run: BenchmarkRun, systems: Sequence[Minicloud], load: Callable[[Minicloud], LoadResult]) -> list[str]:
    measures = {system.name: partial(system.cost_us, partial(load, system)) for system in systems}
    return cost_cells(list(run.alternate(measures).values()), "{:,.0f} µs")
