"""Nodes that are stopped with a signal fail no request. Real processes."""

import signal
from collections.abc import Iterator

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread

from minicloud.client import TwistedClient
from tests.support.cluster import NAMES, Cluster, cluster_in, wait_for
from tests.support.plain_http import Connection
from tests.support.writers import assert_nothing_lost, load_on


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster for all tests of this module. They leave all nodes running."""
    with cluster_in(tmp_path_factory.mktemp("ends")) as cluster:
        yield cluster


def test_a_stopped_leader_transfers_its_leadership_and_finishes_pending_requests(cluster: Cluster) -> None:
    with load_on(cluster, "one") as load:
        for _ in range(2):
            load.wait_acknowledged(20)
            leader = cluster.leader()
            slow = Connection(cluster.members[leader].http_port)
            rest = slow.begin_put("/kv/slow?forward", b"abcd")
            cluster.members[leader].send_signal(signal.SIGTERM)
            new = cluster.leader_among(cluster.others(leader))
            slow.send_bytes(rest)
            assert slow.receive().status == 200
            slow.close()
            assert cluster.members[leader].wait() == 0
            load.wait_acknowledged(20)
            assert cluster.members[new].get("slow") == b"abcd"
            cluster.start(leader)
            cluster.wait_ready(leader)
        record = load.finish()
        assert record.errors == []
        assert record.broken == []
        assert_nothing_lost(cluster, record.written)


@pytest_twisted.ensureDeferred
async def test_a_rolling_restart_fails_no_operation_of_a_client(cluster: Cluster) -> None:
    client = TwistedClient([f"http://127.0.0.1:{port}" for port in cluster.ports], reactor=reactor)
    rounds = dict.fromkeys(("user0", "user1", "user2"), 0)
    running = [True]
    users = [Deferred.fromCoroutine(use(client, name, rounds, running)) for name in rounds]
    await deferToThread(restart_each, cluster, rounds)
    running.clear()
    await gatherResults(users, consumeErrors=True)
    await client.close()


def restart_each(cluster: Cluster, rounds: dict[str, int]) -> None:
    """Restart one node after another. All users finish a round before the next one."""
    for name in NAMES:
        assert cluster.terminate(name) == 0
        cluster.start(name)
        cluster.wait_ready()
        cluster.wait_caught_up(name)
        before = dict(rounds)
        wait_for(lambda before=before: all(rounds[user] > before[user] for user in rounds), "all users go on")


async def use(client: TwistedClient, name: str, rounds: dict[str, int], running: list[bool]) -> None:
    """Put, get and delete a key, and check the results. Counts the rounds in ``rounds``."""
    while running:
        value = b"%d" % rounds[name]
        written = await client.put(name, value)
        found = await client.get(name)
        assert (found.value, found.revision) == (value, written.revision)
        if rounds[name] % 5 == 0:
            assert (await client.delete(name)).deleted
        rounds[name] += 1
        await deferLater(reactor, 0.01)


def test_all_nodes_exit_with_0_when_they_are_stopped_at_the_same_time(cluster: Cluster) -> None:
    with load_on(cluster, "each") as load:
        load.wait_acknowledged(50)
        for node in cluster.up:
            node.send_signal(signal.SIGTERM)
        assert [node.wait() for node in cluster.up] == [0, 0, 0]
        cluster.start(*NAMES)
        cluster.wait_ready()
        load.wait_acknowledged(10)
        assert_nothing_lost(cluster, load.finish().written)
