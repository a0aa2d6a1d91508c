"""Three nodes with HTTP servers in memory."""

from attrs import define, field
from twisted.internet.defer import gatherResults
from twisted.internet.task import Clock

from minicloud.audit.log import AuditLog
from minicloud.consul import ConsulApi
from minicloud.http.limits import ServerLimits
from minicloud.kv.commands import DeletePrefix, Expire, Leave, PutMany, RevokeLease
from minicloud.node.instruments import Operations
from minicloud.raft.messages import AppendEntries
from minicloud.storage.storage import SEGMENT_BYTES
from minicloud.web.route_config import WebSettings
from tests.sim.stage import ELECTION_S, Traffic, elect, isolate, leader_of, others, settle, world_of
from tests.support.documented import check_documented
from tests.support.memory_files import MemoryFiles
from tests.support.memory_http import HEAD_END, Connection, MemoryNetwork, parse_response
from tests.support.servers import make_server
from tests.support.stand_in import StandInCluster

WALL_CLOCK = 784_111_777.0
"""Sun, 06 Nov 1994 08:49:37 GMT, the date in the examples of RFC 9110."""

ROLES = ("leader", "follower", "other")

TURN_S = 0.001
"""How much time passes between two deliveries of data."""

LONGEST_STEP_S = 0.5
"""The longest time between two checks whether a response has begun."""

MAX_PUMPS = 5000
"""How often a test delivers data before it gives up."""

APPLY_S = 30.0
"""How long a test waits for the commands that it applies."""


@define
class Counts:
    """The operations and requests that all servers have counted."""

    servers: dict
    operations: Operations = field(factory=Operations)
    _requests: list = field(factory=list)

    def finished(self, method, route, status, seconds):
        self._requests += [(method, route, status, each) for each in seconds]

    @property
    def requests(self):
        for server in self.servers.values():
            server.report_requests()
        return self._requests


class HttpWorld:
    """The servers of some nodes. Subclasses define ``id_of`` and how time passes."""

    def __init__(self, nodes, http_addrs, clocks, static_folder=None, metrics_page=None, **settings):
        if "max_connections" in settings:
            settings["limits"] = ServerLimits(settings.pop("max_connections"))
        self._audit_logs = settings.pop("audit_logs", {})
        if settings.pop("has_audit_logs", False) and not self._audit_logs:
            for node_id, clock in clocks.items():
                files = MemoryFiles()
                self._audit_logs[node_id] = AuditLog(files, node_id, None, 0, clock.seconds, lambda: WALL_CLOCK), files
        self.nodes = nodes
        self.clock = next(iter(clocks.values()))
        self.network = MemoryNetwork(self.clock)
        self.servers = {}
        self.connections = []
        self.counts = Counts(self.servers)
        options = {} if metrics_page is None else {"metrics_page": metrics_page}
        for node_id, node in nodes.items():
            self.servers[node_id] = self.network.servers[http_addrs[node_id]] = make_server(
                node,
                WebSettings(advertise_addr=http_addrs[node_id], **settings),
                clocks[node_id],
                static_folder=static_folder,
                operations=self.counts.operations,
                on_requests=self.counts.finished,
                sender=self.network.sender(clocks[node_id]),
                request_id_prefix=node_id,
                wall_clock=lambda: WALL_CLOCK,
                dialect=ConsulApi,
                audit=self._audit_logs[node_id][0] if self._audit_logs else None,
                **options,
            )

    def node(self, role="leader"):
        return self.nodes[self.id_of(role)]

    def audit_files(self, role="leader"):
        """Return the folder in which a node's server has recorded its reads and refusals so far."""
        log, files = self._audit_logs[self.id_of(role)]
        log.write_queued()
        return files

    def revision(self, role="leader"):
        return self.node(role).store.revision

    def value(self, key, role="leader"):
        record = self.node(role).store.get(key)
        return None if record is None else record.value

    def pump(self):
        self.network.settle()
        self.clock.advance(TURN_S)

    def wait_for(self, holds, what):
        for _ in range(MAX_PUMPS):
            if holds():
                return
            self.pump()
        raise AssertionError(f"this did not happen: {what}")

    def connect(self, role="leader", address="127.0.0.1"):
        self.connections.append(Connection(self.servers[self.id_of(role)], self.pump, address))
        return self.connections[-1]

    def ask(self, method, target, headers=(), body=None, node="leader", **options):
        connection = self.connect(node)
        connection.request(method, target, headers, body, **options)
        response = connection.response()
        is_empty_chunked = body == b"0\r\n\r\n"
        check_documented(method, target, bool(body) and not is_empty_chunked, response)
        return response

    def begin(self, method, target, headers=(), body=None, node="leader", address="127.0.0.1"):
        """Send a request, and let time pass until the response begins. Return only the beginning of a stream."""
        connection = self.connect(node, address)
        connection.request(method, target, headers, body)
        step_s = TURN_S
        for _ in range(MAX_PUMPS):
            if HEAD_END in connection.transport.value():
                break
            self.pump()
            self.pass_time(step_s)
            step_s = min(2 * step_s, LONGEST_STEP_S)
        else:
            raise AssertionError(f"no response to {method} {target}")
        self.pump()
        received = connection.transport.value()
        connection.disconnect()
        response = parse_response(received)
        check_documented(method, target, bool(body), response)
        return response

    def put(self, key, value=b"value", **options):
        response = self.ask("PUT", f"/kv/{key}", body=value, **options)
        assert response.code == 200, response
        return response.json["revision"]


def new_cluster(voters=3):
    """Return nodes that agree on a leader."""
    cluster = world_of(voters, snapshot_entries=None, segment_bytes=SEGMENT_BYTES)
    elect(cluster)
    return cluster


class RealWorld(HttpWorld):
    """Servers of the nodes that run in a simulated cluster."""

    def __init__(self, cluster, **options):
        self.cluster = cluster
        leader = leader_of(cluster).node_id
        self.roles = dict(zip(ROLES, [leader, *others(cluster, leader)], strict=False))
        self._configuration_index = leader_of(cluster).node.status().configuration_index
        nodes = {process.node_id: process.node for process in cluster.up}
        http_addrs = {process.node_id: process.machine.http_addr for process in cluster.up}
        super().__init__(nodes, http_addrs, {process.node_id: process.clock for process in cluster.up}, **options)

    def id_of(self, role):
        """Return the node that had a role at the beginning: leader, follower, or other (the second follower)."""
        return self.roles.get(role, role)

    def member(self, role="leader"):
        return self.node(role).status().configuration.get(self.id_of(role))

    def lose_leader(self):
        """Isolate all nodes, and wait until none knows a leader."""
        for node_id in self.nodes:
            isolate(self.cluster, node_id)
        self.cluster.until(lambda: all(node.status().leader is None for node in self.nodes.values()), ELECTION_S)

    def apply(self, *commands):
        """Apply commands in this order."""
        done = []
        gatherResults([self.node().propose(command, APPLY_S) for command in commands]).addBoth(done.append)
        self.cluster.until(lambda: done, APPLY_S)
        assert len(done[0]) == len(commands)

    def fill(self, keys):
        self.apply(PutMany(tuple((key, b"v", 0) for key in keys)))

    def pass_time(self, seconds):
        self.cluster.run(seconds)

    def pump(self):
        self.network.settle()
        self.cluster.run(TURN_S)

    def clean_up(self):
        """Close all connections and delete all data. Return whether the cluster is then as it was at the beginning."""
        for connection in self.connections:
            connection.disconnect()
        if self.node().status().configuration_index != self._configuration_index:
            return False
        if any(node.leader != self.member() for node in self.nodes.values()):
            return False
        store = self.node().store
        if len(store.tokens):
            return False
        endings = [RevokeLease(lease.id) for lease in store.leases]
        endings += [Leave(waiter.key, (waiter.ticket,)) for waiter in store.queues.freeze()]
        if len(store) or len(store.outcomes) or endings:
            self.apply(*endings, DeletePrefix(""), Expire(outcomes_through=store.outcomes.newest_revision))
            settle(self.cluster)
        return not len(store) and not len(store.outcomes)


class ScriptedWorld(HttpWorld):
    """Servers of scripted nodes, for errors that a real cluster does not produce on demand."""

    def __init__(self, **options):
        self.cluster = StandInCluster()
        http_addrs = {node_id: node.member.http_addr for node_id, node in self.cluster.nodes.items()}
        clock = Clock()
        super().__init__(self.cluster.nodes, http_addrs, dict.fromkeys(http_addrs, clock), **options)

    def id_of(self, role):
        """Return the node with a role: leader, follower, or other (the second follower)."""
        return dict(zip(ROLES, self.nodes, strict=True)).get(role, role)

    @property
    def leader(self):
        return self.node("leader")

    @property
    def follower(self):
        return self.node("follower")

    def member(self, role="leader"):
        return self.node(role).member

    def lose_leader(self):
        """Make all nodes forget the leader."""
        self.cluster.leader = None

    def pass_time(self, seconds):
        self.clock.advance(seconds)


def hold_entries(world):
    """Let the follower lag. It still hears from its leader."""
    return Traffic(world.cluster).hold(AppendEntries, target=world.id_of("follower"))
