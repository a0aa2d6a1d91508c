"""Servers for the ``cloudctl`` fixture to talk to, and a terminal for its messages."""

from contextlib import redirect_stderr

import pytest
from attrs import evolve

from tests.support.scripted_servers import Network
from tests.unit.cli.bench_server import BenchServer
from tests.unit.cli.in_process import SERVER, RecordingTerminal
from tests.unit.cli.real_routes import simulated_cluster


@pytest.fixture
def by_hand(cloudctl, terminal):
    """Like ``cloudctl``, but stderr is a terminal. stdout is not, unless ``on`` says so."""

    def run(*arguments, **options):
        with redirect_stderr(RecordingTerminal()) as messages:
            return evolve(cloudctl(*arguments, **options), err=messages.getvalue())

    return run


@pytest.fixture
def world(network, monkeypatch):
    return simulated_cluster(network, monkeypatch)


@pytest.fixture
def store(network: Network) -> BenchServer:
    store = BenchServer()
    network.serve(SERVER, always=store)
    return store
