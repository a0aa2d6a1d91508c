"""GET /events with real sockets."""

import json
import socket

import pytest
import pytest_twisted
import treq
from attrs import evolve
from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred, ensureDeferred, maybeDeferred

from minicloud.raft.configuration import Member
from minicloud.web.route_config import WebSettings
from tests.support.memory_http import encode_request
from tests.support.servers import make_server
from tests.support.stand_in import StandInCluster
from tests.support.turns import until
from tests.unit.web.event_stage import split_events

TIMEOUT_S = 30.0


class Served:
    """A scripted node on a free port."""

    def __init__(self):
        self.cluster = StandInCluster()
        self.server = make_server(self.cluster.nodes["node1"], WebSettings("127.0.0.1:1"), reactor)
        self._listening = reactor.listenTCP(0, self.server, interface="127.0.0.1")
        self.port = self._listening.getHost().port
        self.cluster.configuration = self.cluster.configuration.without("node2").without("node3")

    def url(self, target):
        return f"http://127.0.0.1:{self.port}{target}"

    async def stop(self):
        await maybeDeferred(self._listening.stopListening)
        await self.server.shut_down(0.2)


@pytest.fixture
def served():
    served = Served()
    yield served
    pytest_twisted.blockon(ensureDeferred(served.stop()))


@pytest.mark.thorough
@pytest_twisted.ensureDeferred
async def test_a_client_receives_changes_and_the_end(served):
    response = await treq.get(served.url("/events"), unbuffered=True, persistent=False)
    body, ended = b"", Deferred()

    def take(data):
        nonlocal body
        body += data

    treq.collect(response, take).addBoth(ended.callback)
    await until(lambda: b'"kind":"leader"' in body, "the first events arrive")
    served.cluster.leader = None
    await until(lambda: b"no_leader" in body, "a change arrives")
    stopped = served.server.shut_down(5.0)
    assert await ended.addTimeout(TIMEOUT_S, reactor) is None, "the stream is complete"
    await stopped
    name, document = split_events(body)[0]
    assert (name, document["leader"]) == ("cluster", "node1")


@pytest_twisted.ensureDeferred
async def test_a_client_can_request_json(served):
    response = await treq.get(served.url("/events?format=json"), persistent=False)
    assert list(json.loads(await response.content())) == ["cluster", "rates", "changes", "member_rates"]


@pytest.mark.thorough
@pytest_twisted.ensureDeferred
async def test_a_client_that_never_reads_needs_little_memory(served):
    """Each cluster event has a megabyte and differs from the one before. None is built while the buffers are full."""
    cluster, node = served.cluster, served.cluster.nodes["node1"]
    for number in range(4000):
        cluster.members += (Member(f"extra{number}", f"127.0.0.1:{number + 1}", ""),)
    cluster.configuration = evolve(
        cluster.configuration, members=(*cluster.configuration.members, *cluster.members[3:])
    )
    status, terms = node.status, iter(range(1_000_000))
    node.status = lambda: replace(status(), term=next(terms))
    client = socket.create_connection(("127.0.0.1", served.port))
    try:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        await until(lambda: len(served.server.connections) == 1, "the connection is open")
        (connection,) = served.server.connections
        connection.transport.getHandle().setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        client.sendall(encode_request("GET", "/events"))
        # Five events are due in that second. Part of one may be in our buffer, as the buffers of the system are full.
        await until(
            lambda: connection.output.is_blocked and reactor.seconds() > connection.since + 1.0, "the buffers are full"
        )
        assert connection.output.waiting_bytes < 2 * 1024 * 1024
    finally:
        client.close()
    await until(lambda: not served.server.connections, "the connection is closed")
