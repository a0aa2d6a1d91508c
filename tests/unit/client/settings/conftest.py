"""Fixtures for the tests of typed settings."""

import logging
from collections.abc import Iterator

import pytest

from tests.support.scripted_servers import Network
from tests.unit.cli.real_routes import simulated_cluster
from tests.unit.client.settings.program import Program


@pytest.fixture
def program(network: Network, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> Iterator[Program]:
    caplog.set_level(logging.WARNING)
    simulated_cluster(network, monkeypatch)
    program = Program(network)
    program.write({"a/port": 1, "b/password": 1})
    yield program
    network.result(program.kv.close())
