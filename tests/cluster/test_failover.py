"""No acknowledged write is lost while nodes are killed or frozen. Real processes."""

import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from minicloud import Client
from tests.support.cluster import NAMES, Cluster, cluster_in, nodes_in, wait_for
from tests.support.plain_http import Connection, NoResponse, Request, Response
from tests.support.writers import assert_nothing_lost, load_on

KILLS, MANY_KILLS = 2, 20


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster for all tests of this module. They leave all nodes running."""
    with cluster_in(tmp_path_factory.mktemp("failover")) as cluster:
        yield cluster


@pytest.mark.quick
def test_a_leader_that_is_killed_repeatedly_loses_no_acknowledged_write_and_catches_up(
    cluster: Cluster, thorough: bool
) -> None:
    with load_on(cluster, "kills") as load:
        load.wait_acknowledged(10)
        for _ in range(MANY_KILLS if thorough else KILLS):
            leader = cluster.leader()
            cluster.kill(leader)
            load.wait_acknowledged(10)
            assert cluster.leader() != leader
            cluster.start(leader)
            cluster.wait_ready(leader)
            cluster.wait_caught_up(leader)
        assert_nothing_lost(cluster, load.finish().written)
        cluster.wait_voters(*NAMES)


def test_a_cluster_keeps_all_acknowledged_writes_when_all_its_nodes_are_killed(cluster: Cluster) -> None:
    with load_on(cluster, "all") as load:
        for _ in range(2):
            load.wait_acknowledged(50)
            terms = [member.status()["term"] for member in cluster.up]
            cluster.kill(*NAMES)
            cluster.start(*NAMES)
            cluster.wait_ready()
            assert cluster.members[cluster.leader()].status()["term"] > max(terms)
            load.wait_acknowledged(10)
        assert_nothing_lost(cluster, load.finish().written)


def test_a_cluster_of_one_keeps_all_acknowledged_writes_when_it_is_killed(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as alone:
        alone.add("lone", bootstrap_expect=1).start()
        with load_on(alone) as load:
            for _ in range(2):
                load.wait_acknowledged(50)
                alone.kill("lone")
                alone.start("lone")
            load.wait_acknowledged(1)
            assert_nothing_lost(alone, load.finish().written)
        alone.check_logs()


def test_a_frozen_leader_is_replaced_and_serves_no_old_value_when_it_continues(cluster: Cluster) -> None:
    with load_on(cluster, "frozen") as load:
        for number in range(3):
            freeze_and_thaw_the_leader(cluster, number)
        load.wait_acknowledged(10)
        assert_nothing_lost(cluster, load.finish().written)


def freeze_and_thaw_the_leader(cluster: Cluster, number: int) -> None:
    old = cluster.leader()
    frozen = cluster.members[old]
    before = frozen.put("seen", b"old %d" % number)
    term = frozen.status()["term"]
    read, write = Connection(frozen.http_port), Connection(frozen.http_port)
    cluster.freeze(old)
    read.send(Request("GET", "/kv/seen"))
    write.send(Request("PUT", f"/kv/through-the-old-leader-{number}", b"?"))
    new = cluster.members[cluster.leader_among(cluster.others(old))]
    after = new.put("seen", b"new %d" % number)
    assert after > before
    responses = receive_in_background(read, write)
    cluster.thaw(old)
    found, written = responses()
    assert found is None or found.status >= 500 or (found.status, found.body) == (200, b"new %d" % number), found
    wait_for(lambda: frozen.status()["term"] > term and not frozen.status()["is_leader"], f"{old} steps down")
    cluster.wait_caught_up(old)
    assert frozen.get("seen") == b"new %d" % number
    if written is not None and written.status == 200:
        for name in NAMES:
            assert cluster.members[name].get(f"through-the-old-leader-{number}") == b"?"


def receive_in_background(*connections: Connection) -> Callable[[], list[Response | None]]:
    """Receive a response on each connection in threads. The returned function waits for them; None is a broken connection."""

    def receive(connection: Connection) -> Response | None:
        with contextlib.closing(connection), contextlib.suppress(NoResponse):
            return connection.receive()
        return None

    executor = ThreadPoolExecutor(len(connections))
    responses = executor.map(receive, connections)
    return lambda: list(responses)


def test_waits_for_a_lock_through_a_follower_outlast_a_frozen_leader(tmp_path: Path) -> None:
    """A plain HTTP client is told soon. Our own client goes on waiting, and gets the lock."""
    with ThreadPoolExecutor(2) as threads, cluster_in(tmp_path, follower_writes="forward") as cluster:
        leader = cluster.leader()
        follower = cluster.members[cluster.others(leader)[0]]

        def take_with_our_client() -> None:
            with Client(f"127.0.0.1:{follower.http_port}") as kv, kv.lock("printer", ttl=60, timeout_s=60) as lock:
                kv.put("printed", b"yes", fence=lock)

        def wait_for_waiters(count: int) -> None:
            wait_for(lambda: follower.metrics()["kv_lock_waiters"] == count, f"{count} clients wait")

        follower.succeed("POST", "/locks/printer?ttl=5m", b"first")
        ours = threads.submit(take_with_our_client)
        wait_for_waiters(1)
        plain = threads.submit(follower.ask, "POST", "/locks/printer?ttl=1s", b"last")
        wait_for_waiters(2)
        cluster.freeze(leader)
        assert plain.result().json()["code"] == "outcome_unknown"
        assert not ours.done()
        follower.succeed("DELETE", "/kv/printer")
        ours.result()
        assert follower.succeed("GET", "/kv/printed").body == b"yes"
        cluster.thaw(leader)
