"""The size of the log on disk, and a follower that needs a snapshot. Real processes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node, cluster_in, wait_for
from tests.support.plain_http import Connection, Request

CONNECTIONS = 64
SEGMENT_BYTES = 16 * 1024 * 1024

WRITES = 20_000
KEYS = 1_000
VALUE_BYTES = 3_000
SNAPSHOT_ENTRIES = 2_000
TRAILING_ENTRIES = 500

ENTRY_BYTES = VALUE_BYTES * 3 // 2
"""An upper limit for the size of an entry on disk."""

MAX_LOG_BYTES = 2 * SEGMENT_BYTES + (SNAPSHOT_ENTRIES + TRAILING_ENTRIES) * ENTRY_BYTES
"""The current segment, one with trailing entries, and the entries until the next snapshot."""

MAX_SNAPSHOT_BYTES = 3 * KEYS * ENTRY_BYTES
"""The newest snapshot, and the next one while it is written."""


def value(number: int) -> bytes:
    return (b"%08d" % number).ljust(VALUE_BYTES, b".")


@pytest.fixture(scope="module")
def far_behind(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, str, int]]:
    """A cluster, the name of a follower that was down during many writes, and its last index."""
    keys = {"snapshot_entries": SNAPSHOT_ENTRIES, "snapshot_trailing_entries": TRAILING_ENTRIES}
    with cluster_in(tmp_path_factory.mktemp("behind"), **keys) as cluster:
        leader = cluster.leader()
        follower = cluster.others(leader)[0]
        last = cluster.members[follower].status()["last_log_index"]
        cluster.kill(follower)
        write_in_bulk(cluster.members[leader])
        yield cluster, follower, last


def write_in_bulk(node: Node) -> None:
    """Write all keys repeatedly over many connections."""
    connections = [Connection(node.http_port) for _ in range(CONNECTIONS)]
    # Earlier versions would be in the snapshots, too. They have a limit of their own.
    connections[0].send(Request("PUT", "/history-rules?prefix=bulk/&versions=0&forward", b""))
    assert connections[0].receive().status == 200
    for first in range(0, WRITES, CONNECTIONS):
        numbers = range(first, min(first + CONNECTIONS, WRITES))
        for number, connection in zip(numbers, connections, strict=False):
            connection.send(Request("PUT", f"/kv/bulk/{number % KEYS}?forward", value(number)))
        for number, connection in zip(numbers, connections, strict=False):
            if connection.receive().status != 200:  # an election, on a busy machine
                node.put(f"bulk/{number % KEYS}", value(number))
    for connection in connections:
        connection.close()


def size(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def test_the_log_and_the_snapshots_on_disk_stay_bounded(far_behind: tuple[Cluster, str, int]) -> None:
    cluster, follower, _ = far_behind
    for name in cluster.others(follower):
        assert WRITES * VALUE_BYTES > MAX_LOG_BYTES, "otherwise, this test proves nothing"
        wait_for(lambda name=name: size(cluster.data(name) / "log") <= MAX_LOG_BYTES, f"{name} removes old segments")
        wait_for(
            lambda name=name: size(cluster.data(name) / "snapshots") <= MAX_SNAPSHOT_BYTES,
            f"{name} removes old snapshots",
        )
        status = cluster.members[name].status()
        assert status["snapshot_index"] >= status["applied_index"] - 2 * SNAPSHOT_ENTRIES


def test_a_follower_that_lags_far_behind_receives_a_snapshot(far_behind: tuple[Cluster, str, int]) -> None:
    cluster, follower, last = far_behind
    leader = cluster.members[cluster.leader()]
    status = leader.status()
    assert status["commit_index"] >= last + WRITES
    first_of_log = status["last_log_index"] - leader.metrics()["raft_log_entries"] + 1
    assert first_of_log > last + 1, "otherwise, the leader's log is enough, and this test proves nothing"
    cluster.start(follower)
    cluster.wait_ready(follower)
    cluster.wait_caught_up(follower)
    behind = cluster.members[follower]
    assert behind.status()["snapshot_index"] >= first_of_log - 1
    newest = {number % KEYS: value(number) for number in range(WRITES)}
    connection = Connection(behind.http_port)
    responses = connection.ask_all(Request("GET", f"/kv/bulk/{key}?stale") for key in newest)
    connection.close()
    assert [response.body for response in responses] == list(newest.values())
    leader.put("after", b"the snapshot")
    assert behind.get("after") == b"the snapshot"


def test_killed_nodes_start_from_their_snapshots(far_behind: tuple[Cluster, str, int]) -> None:
    cluster, follower, _ = far_behind
    if cluster.members[follower].process is None:
        cluster.start(follower)
        cluster.wait_ready(follower)
    names = [member.name for member in cluster.up]
    cluster.kill(*names)
    cluster.start(*names)
    cluster.wait_ready()
    for name in names:
        member = cluster.members[name]
        assert member.status()["snapshot_index"] > 0
        assert member.get(f"bulk/{KEYS - 1}") == value(WRITES - 1)
