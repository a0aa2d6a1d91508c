"""A store for each test."""

import os
from collections.abc import Iterator

import pytest

from tests.interop.programs import TOKEN, real_consul
from tests.interop.store import ConsulStore
from tests.support.cluster import cluster_in

USES_CONSUL = os.environ.get("MINICLOUD_TOOLS_ON_CONSUL") == "1"
"""Run the tools on a real Consul instead. If a test fails there too, the fault is not minicloud's."""


@pytest.fixture
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsulStore]:
    folder = tmp_path_factory.mktemp("store")
    if USES_CONSUL:
        with real_consul(folder) as port:
            yield ConsulStore((port, port), None)
    else:
        with cluster_in(folder, auth_token=TOKEN, auth_reads=True) as cluster:
            first, second = (cluster.members[name].http_port for name in cluster.others(cluster.leader()))
            yield ConsulStore((first, second), cluster)
