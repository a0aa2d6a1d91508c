"""Tests some of the measurements. ``.ci/run`` runs the whole benchmark."""

import re
import shutil
from collections.abc import Iterator

import pytest

from tests.bench.load import VALUE_BYTES, Wrk
from tests.bench.streams import measure_transfers, measure_watches
from tests.bench.systems import Minicloud
from tests.support.cluster import Cluster, cluster_in


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster_in(tmp_path_factory.mktemp("bench"), Cluster) as cluster:
        yield cluster


def test_watches_imports_and_exports_are_measured(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    system = Minicloud(cluster)
    measure_watches([system], 0.1)
    measure_transfers(system.leader(), keys=2000)
    printed = capsys.readouterr().out
    assert re.findall(r"watch, leader +(\d+) +minicloud +[1-9]", printed) == ["2", "102"]
    assert re.search(r"Import: [\d,]+ keys/s. Export: [\d,]+ keys/s.", printed)


@pytest.mark.thorough
@pytest.mark.skipif(shutil.which("wrk") is None, reason="wrk is not installed")
def test_transactions_are_measured(cluster: Cluster) -> None:
    leader = cluster.members[cluster.leader()]
    leader.put("key-00000000000", b"")  # the condition of each transaction
    load = Wrk().measure("TXN", "minicloud", [leader.http_port], 1, 1, keys=2)
    assert load.requests > load.errors == 0
    assert leader.get("key-00000000001") == b"v" * VALUE_BYTES
