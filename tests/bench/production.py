"""The set-up of ``cloudctl init``, with TLS and tokens, beside etcd and Consul with the same. And what requests cost the nodes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from operator import methodcaller

from tests.bench.load import KEY, LISTED_KEYS, Load, https_load
from tests.bench.peers import Consul, Etcd, consul_in, etcd_in
from tests.bench.rates import CLIENTS, LOADS
from tests.bench.run import Minicloud, Run, cost_cells, print_head, print_row, rate_columns

System = Minicloud | Etcd | Consul

FORWARDED = "PUT through a follower"
LISTING = f"listing of {len(LISTED_KEYS):,} keys"

FORWARDS_PER_SECOND = {1: 400, 16: 1600}
"""Roughly, on two cores, by the number of clients. It turns ``--seconds`` into a number of requests.
The clients are few, because the processor time of their handshakes is counted, too."""


def _prepare(systems: Sequence[System]) -> None:
    for system in systems:
        system.write_listed_keys()
        system.load("PUT", 1, 1)  # writes the key that GET reads


def measure_production(run: Run) -> None:
    """PUT, GET, a forwarded PUT and a listing, with TLS and tokens as cloudctl init sets them up"""
    with contextlib.ExitStack() as stack:
        systems: list[System] = [*stack.enter_context(run.versions(run.as_in_production))]
        if run.peers:
            etcd = stack.enter_context(etcd_in(run.new_folder(), as_in_production=True))
            consul = stack.enter_context(consul_in(run.new_folder(), as_in_production=True))
            systems += [etcd, etcd.on_one_connection(), consul]
        _prepare(systems)

        def row(what: str, clients: int, load: Callable[[System], Load]) -> None:
            measures = {system.name: partial(load, system) for system in systems}
            print_row(what, clients, *run.compare(f"{what} with {clients} clients", measures))

        print_head("requests a second", "clients", *rate_columns([system.name for system in systems]))
        for method, what in LOADS.items():
            for clients in (1, CLIENTS):
                row(what, clients, methodcaller("load", method, clients, run.seconds))
        row(FORWARDED, CLIENTS, methodcaller("load", "PUT", CLIENTS, run.seconds, on_follower=True))
        row(LISTING, 1, methodcaller("load_with_listings", run.seconds))


def measure_costs(run: Run) -> None:
    """the processor time of all nodes for each request, to compare with --checkout"""

    def row(what: str, clients: int, systems: Sequence[Minicloud], load: Callable[[Minicloud], Load]) -> None:
        measures = {system.name: partial(system.cost_us, partial(load, system)) for system in systems}
        print_row(what, clients, *cost_cells(list(run.alternate(measures).values()), "{:,.0f} µs"))

    def forward(system: Minicloud, clients: int) -> Load:
        """Count the requests, not the time: a load that is timed has a warm-up, whose requests are not counted."""
        count = FORWARDS_PER_SECOND[clients] * run.seconds
        return https_load("PUT", system.follower(), f"/kv/{KEY}", system.token, clients, run.seconds, requests=count)

    with run.versions() as systems:
        _prepare(systems)
        print_head("processor time of all nodes", "clients", *rate_columns([system.name for system in systems]))
        for method, what in LOADS.items():
            for clients in (1, CLIENTS):
                row(what, clients, systems, methodcaller("load", method, clients, run.seconds))
    with run.versions(run.as_in_production) as systems:
        _prepare(systems)
        for clients in FORWARDS_PER_SECOND:
            row(f"{FORWARDED}, with TLS", clients, systems, partial(forward, clients=clients))
        row(f"{LISTING}, with TLS", 1, systems, methodcaller("load_with_listings", run.seconds))
