"""Servers for the ``cloudctl`` fixture to talk to."""

import pytest

from tests.support.scripted_servers import Network
from tests.unit.cli.bench_server import BenchServer
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster


@pytest.fixture
def world(network, monkeypatch):
    return simulated_cluster(network, monkeypatch)


@pytest.fixture
def store(network: Network) -> BenchServer:
    store = BenchServer()
    network.serve(SERVER, always=store)
    return store
