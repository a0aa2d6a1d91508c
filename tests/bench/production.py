"""The set-up of ``cloudctl init``, with TLS and tokens, beside etcd and Consul with the same. And what requests cost the nodes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from operator import methodcaller
from statistics import median_low

from tests.bench.load import KEY, LISTED_KEYS, Load, https_load
from tests.bench.peers import Consul, Etcd, consul_in, etcd_in
from tests.bench.rates import CLIENTS, LOADS
from tests.bench.run import Minicloud, Run, print_head, print_row, rate_columns

System = Minicloud | Etcd | Consul

FORWARDED = "PUT through a follower"
LISTING = f"listing of {len(LISTED_KEYS):,} keys"

FORWARDING_CLIENTS = 16
"""For the processor time. They are few, because their handshakes are counted, too."""

FORWARDS_PER_SECOND = 1000
"""Roughly, on two cores. It turns ``--seconds`` into a number of requests."""


def _prepare(systems: Sequence[System]) -> None:
    for system in systems:
        system.write_listed_keys()
        system.load("PUT", 1, 1)  # writes the key that GET reads


def measure_production(run: Run) -> None:
    """PUT, GET, a forwarded PUT and a listing, with TLS and tokens as cloudctl init sets them up"""
    with contextlib.ExitStack() as stack:
        systems: list[System] = [*stack.enter_context(run.versions(as_in_production=True))]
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

    def row(what: str, systems: Sequence[Minicloud], load: Callable[[Minicloud], Load]) -> None:
        measures = {system.name: partial(system.cost_us, partial(load, system)) for system in systems}
        costs_us = list(run.alternate(measures).values())
        cells = [f"{median_low(own):,.0f} µs" for own in costs_us]
        if run.checkout is not None:
            ratios = [ours / other for ours, other in zip(*costs_us, strict=True)]
            cells += [f"{median_low(ratios):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}"]
        print_row(what, *cells)

    def forward(system: Minicloud) -> Load:
        """Count the requests, not the time: a load that is timed has a warm-up, whose requests are not counted."""
        count = FORWARDS_PER_SECOND * run.seconds
        return https_load(
            "PUT", system.follower(), f"/kv/{KEY}", system.token, FORWARDING_CLIENTS, run.seconds, requests=count
        )

    with run.versions() as systems:
        _prepare(systems)
        print_head("processor time of all nodes", *rate_columns([system.name for system in systems]))
        for method, what in LOADS.items():
            row(f"{what}, {CLIENTS} clients", systems, methodcaller("load", method, CLIENTS, run.seconds))
    with run.versions(as_in_production=True) as systems:
        _prepare(systems)
        row(f"{FORWARDED} with TLS, {FORWARDING_CLIENTS} clients", systems, forward)
        row(f"{LISTING} with TLS", systems, methodcaller("load_with_listings", run.seconds))
