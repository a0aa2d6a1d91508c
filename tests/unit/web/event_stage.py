"""Scripted nodes with /events, and clients of it."""

import json

from attrs import define, field
from twisted.internet.task import Clock

from minicloud.web.events.rates import Rates
from minicloud.web.route_config import WebSettings
from tests.support.memory_http import Connection, MemoryNetwork, dechunk
from tests.support.servers import make_server
from tests.support.stand_in import StandInCluster
from tests.support.world import WALL_CLOCK

STEP_S = 0.01


def split_events(body):
    """Return the name and the document of each event in a stream. The format must be exact."""
    assert body.startswith(b"retry: 1000\n\n"), body[:40]
    events = []
    *complete, _ = body.split(b"\n\n")
    for block in complete[1:]:
        name, data = block.split(b"\n")
        assert name.startswith(b"event: ")
        assert data.startswith(b"data: ")
        events.append((name[7:].decode(), json.loads(data[6:])))
    return events


@define
class EventClient:
    """A client of /events, such as the dashboard."""

    connection: Connection
    clock: Clock
    seen: int = 0

    @property
    def head(self):
        return self.connection.transport.value().partition(b"\r\n\r\n")[0].decode()

    @property
    def body(self):
        body = self.connection.transport.value().partition(b"\r\n\r\n")[2]
        return dechunk(body)[0] if "Transfer-Encoding: chunked" in self.head else body

    @property
    def has_ended(self):
        """Whether the stream ended properly."""
        return dechunk(self.connection.transport.value().partition(b"\r\n\r\n")[2])[1]

    def events(self, name=None):
        """Return the documents of all events so far, or only of those with a name."""
        return [document for kind, document in split_events(self.body) if name in (None, kind)]

    def names(self):
        return [name for name, _ in split_events(self.body)]

    def fresh(self, name=None):
        """Return the documents since the last call."""
        events = split_events(self.body)
        seen, self.seen = self.seen, len(events)
        return [document for kind, document in events[seen:] if name in (None, kind)]

    def stop_reading(self):
        """Pause the server, as a real transport does when its buffers are full."""
        self.connection.protocol.output.pauseProducing()

    def read_again(self):
        self.connection.protocol.output.resumeProducing()


@define
class EventCluster:
    """Three nodes. node1 leads. Tests can make the time of day step with ``time_of_day_step_s``."""

    cluster: StandInCluster = field(factory=StandInCluster)
    clock: Clock = field(factory=Clock)
    settings: dict = field(factory=dict)
    network: MemoryNetwork = field(init=False)
    servers: dict = field(factory=dict)
    rates: dict = field(factory=dict)
    _counted: list = field(factory=list)
    time_of_day_step_s: float = 0.0

    def __attrs_post_init__(self):
        self.network = MemoryNetwork(self.clock)
        for node_id in self.cluster.nodes:
            self.start(node_id)

    def _count(self, method, route, status, seconds):
        self._counted += [(method, route, status, each) for each in seconds]

    @property
    def counted(self):
        """The labels of each finished request."""
        for server in self.servers.values():
            server.report_requests()
        return self._counted

    def now(self):
        return WALL_CLOCK + self.clock.seconds() + self.time_of_day_step_s

    def start(self, node_id, clock_error_s=0.0):
        def wall_clock():
            return self.now() + clock_error_s

        node = self.cluster.nodes[node_id]
        self.rates[node_id] = Rates(self.clock.seconds, wall_clock)
        server = self.servers[node_id] = self.network.servers[node.member.http_addr] = make_server(
            node,
            WebSettings(advertise_addr=node.member.http_addr, **self.settings),
            self.clock,
            on_requests=self._count,
            rates=self.rates[node_id],
            sender=self.network.sender(self.clock),
            wall_clock=wall_clock,
        )
        server.startFactory()

    def address(self, node_id):
        return self.cluster.nodes[node_id].member.http_addr

    def kill(self, node_id):
        """Refuse new connections to a node, and abort the others."""
        server = self.network.servers.pop(self.address(node_id))
        for connection in list(server.connections):
            connection.abort()
        self.network.settle()

    def pass_time(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            self.network.settle()
            self.clock.advance(STEP_S)
        self.network.settle()

    def pump(self):
        self.pass_time(STEP_S)

    def connect(self, node_id="node1"):
        return Connection(self.servers[node_id], self.pump)

    def watch(self, node_id="node1", headers=()):
        connection = self.connect(node_id)
        connection.request("GET", "/events", headers)
        return EventClient(connection, self.clock)

    def ask(self, target, node_id="node1", method="GET", **options):
        connection = self.connect(node_id)
        connection.request(method, target, **options)
        return connection.response()
