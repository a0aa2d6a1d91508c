"""A client that watches keys while nodes are killed. Real processes."""

import http.client
import json
import threading
from collections.abc import Sequence
from pathlib import Path

from tests.support.cluster import cluster_in, wait_for
from tests.support.writers import load_on

SILENCE_S = 10.0
"""After this time without a heartbeat, the client uses another node."""


class ResumingWatcher(threading.Thread):
    """Watches all keys from the beginning. Whenever its connection breaks, it resumes on the next node."""

    def __init__(self, ports: Sequence[int]) -> None:
        super().__init__(daemon=True)
        self.events: list[tuple[str, str, int]] = []
        """Name, key and revision of each event."""
        self.connections = 0
        self.port = ports[0]
        self._ports = list(ports)
        self._last_id = "0"
        self._is_done = False

    def run(self) -> None:
        while not self._is_done:
            self.port = self._ports[self.connections % len(self._ports)]
            self.connections += 1
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=SILENCE_S)
            try:
                connection.request("GET", "/watch", headers={"Last-Event-ID": self._last_id})
                self._follow(connection.getresponse())
            except (OSError, http.client.HTTPException):
                pass
            finally:
                connection.close()

    def _follow(self, response: http.client.HTTPResponse) -> None:
        name, event_id, data = "", "", ""
        while not self._is_done and (line := response.readline().decode()):
            field, _, value = line.rstrip("\n").partition(": ")
            if field == "event":
                name = value
            elif field == "id":
                event_id = value
            elif field == "data":
                data = value
            elif not field:  # the end of an event: only now does its id count
                self._last_id = event_id or self._last_id
                if data:
                    document = json.loads(data)
                    self.events.append((name, document["key"], document["revision"]))
                name, event_id, data = "", "", ""

    def finish(self, revision: int) -> list[tuple[str, str, int]]:
        """Return all events up to a revision."""
        wait_for(lambda: self.events and self.events[-1][2] >= revision, f"an event of revision {revision}")
        self._is_done = True
        return self.events


def test_a_watcher_sees_every_write_once_and_in_order_although_its_nodes_are_killed(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        ports = [cluster.members[name].http_port for name in (leader, *cluster.others(leader))]
        watcher = ResumingWatcher(ports)
        watcher.start()
        with load_on(cluster, "watched") as load:
            for _ in range(3):
                load.wait_acknowledged(50)
                (name,) = [node.name for node in cluster.up if node.http_port == watcher.port]
                cluster.kill(name)
                load.wait_acknowledged(20)
                cluster.start(name)
                cluster.wait_ready(name)
            written = load.finish().written
        newest = cluster.members[cluster.leader()].put("last", b"")
        seen = watcher.finish(newest)
        assert watcher.connections > 3
        revisions = [revision for _, _, revision in seen]
        assert revisions == sorted(set(revisions))
        assert {each.key for each in written} <= {key for _, key, _ in seen}
        again = ResumingWatcher(ports[1:])
        again.start()
        assert again.finish(newest) == seen
