"""Writes that meet on a follower succeed if that follower, or its leader, runs 0.5. Real processes."""

import contextlib

import pytest

from tests.support.cluster import NAMES, nodes_in
from tests.support.plain_http import Connection, Request

pytestmark = pytest.mark.thorough

TOKEN = "the-token-of-the-administrator"
AUTHORIZATION = f"Bearer {TOKEN}"
WRITERS = 20
PADDING = b"." * 4000
"""With it, a batch exceeds the limit that 0.5 has for the body of an unknown route."""

OLD = "node1"


def lead(node):
    def leads():
        node.ask("POST", "/raft/transfer", b'{"node_id":"%b"}' % node.name.encode(), Authorization=AUTHORIZATION)
        return node.status()["is_leader"]

    node.wait_until(leads, f"{node.name} leads")


def add_together(cluster, name, key):
    """Add 1 with each writer, and return the sums that they get. The node reads all requests in one turn."""
    headers = (("Authorization", AUTHORIZATION),)
    with contextlib.ExitStack() as stack:
        port = cluster.members[name].http_port
        connections = [stack.enter_context(contextlib.closing(Connection(port))) for _ in range(WRITERS)]
        for connection in connections:  # Now the node has accepted them all.
            connection.send(Request("GET", "/livez"))
            connection.receive()
        cluster.freeze(name)
        for connection in connections:
            connection.send(Request("POST", f"/kv/{key}?add=1", PADDING, headers))
        cluster.thaw(name)
        responses = [connection.receive() for connection in connections]
    assert {(each.status, each.headers.get("minicloud-forwarded-by")) for each in responses} == {(200, name)}
    return sorted(each.json()["value"] for each in responses)


def batches_on(node, route, status):
    return node.metrics().get(f'http_requests_total{{code="{status}",method="POST",route="{route}"}}', 0)


def test_each_write_counts_once_in_both_directions(source_of, tmp_path):
    with nodes_in(tmp_path) as cluster:
        cluster.copy_shipped_configs(auth_token=TOKEN, election_timeout_ms=[1500, 2500])
        cluster.members[OLD].start(PYTHONPATH=str(source_of("0.5")))
        cluster.start(*cluster.others(OLD))
        cluster.wait_voters(*NAMES)
        cluster.wait_ready()
        old, new, _other = cluster.members.values()
        assert old.status()["version"] == "0.5.0"
        each_once = list(range(1, WRITERS + 1))

        lead(old)
        assert cluster.leader() == OLD
        assert add_together(cluster, "node3", "to-old") == each_once
        assert batches_on(old, "unmatched", 404)

        lead(new)
        assert cluster.leader() == new.name
        assert add_together(cluster, OLD, "from-old") == each_once
        assert not batches_on(new, "/raft/forwarded", 200)
        assert add_together(cluster, "node3", "new-to-new") == each_once
        assert batches_on(new, "/raft/forwarded", 200)
        cluster.check_logs()
