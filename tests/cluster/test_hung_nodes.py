"""Each client passes a node that hangs, also with the writes that cannot simply be repeated. Real nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from minicloud import Client
from tests.support.clients import CLIENTS, client_of
from tests.support.cluster import Cluster, cluster_in

TOKEN = "the-administrators-token"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with cluster_in(tmp_path, auth_token=TOKEN) as cluster:
        yield cluster


def servers(cluster: Cluster, *names: str) -> list[str]:
    return [f"http://127.0.0.1:{cluster.members[name].http_port}" for name in names]


@pytest.mark.parametrize("kind", CLIENTS)
def test_a_token_is_created_and_a_write_undone_past_a_hung_follower(cluster: Cluster, kind: type) -> None:
    leader = cluster.leader()
    hung, other = cluster.others(leader)
    with client_of(kind, servers(cluster, hung, other, leader), token=TOKEN) as kv:
        kv.put("a", b"good")
        bad = kv.put("a", b"bad")
    cluster.freeze(hung)
    with client_of(kind, servers(cluster, hung, other, leader), token=TOKEN) as kv:
        assert kv.create_token("app").secret
        assert kv.undo(revision=bad.revision).written == 1
        assert kv.get("a").value == b"good"
    cluster.thaw(hung)


def test_a_follower_does_not_forward_a_token_to_a_leader_that_has_just_hung(cluster: Cluster) -> None:
    leader = cluster.leader()
    with Client(servers(cluster, cluster.others(leader)[0]), token=TOKEN, timeout_s=30) as kv:
        kv.put("a", b"1")
        cluster.freeze(leader)
        assert kv.create_token("app").secret
    cluster.thaw(leader)
