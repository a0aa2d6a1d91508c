"""``Client`` watches keys while the nodes are killed, one after the other. Real processes."""

import threading
from pathlib import Path

from minicloud import Client
from minicloud.client import WatchEvent
from tests.support.cluster import TIMEOUT_S, cluster_in
from tests.support.writers import load_on

LAST = "watched/zzz"


def watch(servers: list[str], seen: list[WatchEvent]) -> None:
    """Collect all events up to that of the key LAST."""
    with Client(servers, timeout_s=TIMEOUT_S) as kv:
        for event in kv.watch("watched", after=0):
            seen.append(event)
            if event.key == LAST:
                return


def test_a_watch_shows_every_write_once_and_in_order_although_nodes_are_killed(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        servers = [f"127.0.0.1:{port}" for port in cluster.ports]
        seen: list[WatchEvent] = []
        watching = threading.Thread(target=watch, args=(servers, seen), daemon=True)
        watching.start()
        with load_on(cluster, "watched") as load:
            for name in cluster.members:
                load.wait_acknowledged(20)
                cluster.kill(name)
                load.wait_acknowledged(20)
                cluster.start(name)
                cluster.wait_ready(name)
            written = load.finish().written
        with Client(servers, timeout_s=TIMEOUT_S) as kv:
            kv[LAST] = b""
            watching.join(TIMEOUT_S)
            revisions = [event.revision for event in seen]
            assert revisions == sorted(set(revisions))
            assert {each.key for each in written} <= {event.key for event in seen}
            assert {event.key: event.revision for event in seen} == {
                item.key: item.revision for item in kv.list("watched")
            }
