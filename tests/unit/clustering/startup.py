"""A node that starts in memory, and the other nodes that its join_url names."""

import json
from pathlib import Path
from random import Random

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.web.http_headers import Headers

from minicloud.client.requests import ClientRequest
from minicloud.clustering.joining import JoinContext
from minicloud.clustering.lifecycle import ClusterLifecycle
from minicloud.clustering.member_client import MemberClient
from minicloud.common.addresses import Address
from minicloud.config import Settings
from minicloud.http.outgoing.sender import ClientResponse, NotSent
from minicloud.kv.commands import Put
from minicloud.node.runner import NodeRunner
from minicloud.node.settings import NodeSettings
from minicloud.raft.configuration import Configuration, Member
from minicloud.raft.entries import Entry, EntryKind
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.storage import Storage
from minicloud.wire.handshake import FORMAT
from tests.support.memory_files import MachineStopped, MemoryFiles

ADDED = 204
A, B, ITSELF = "http://a:1", "http://b:2", "http://kv.example:9001"
FIRST_ENTRY = Entry(
    1,
    1,
    kind=EntryKind.CONFIGURATION,
    configuration=Configuration(
        (Member("node1", "10.0.0.1:9011", "kv.example:9001", instance_id="an-instance"),), FORMAT
    ),
)


def connection_refused() -> NotSent:
    error = NotSent("connection refused")
    error.__cause__ = ConnectionRefusedError()
    return error


def status(cluster_id: str = "", peers: tuple[str, ...] = (), node_id: str = "node2") -> dict[str, object]:
    return {"node_id": node_id, "address": "x:1", "peers": list(peers), "cluster_id": cluster_id}


LISTS_US = status("theirs", ("kv.example:9001",))


class OtherNodes:
    """The nodes in join_url. ``status`` and ``join`` have their responses to GET and POST, by URL."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.status: dict[str, object] = {}
        self.join: dict[str, object] = {}
        self.join_attempts: list[tuple[float, str]] = []
        """The time and URL of each one."""
        self.join_requests = []
        self.tokens = set()

    async def fetch(self, method, url, headers, body=None, **limits) -> ClientResponse:
        server = url.removesuffix("/raft/join" if method == "POST" else "/cluster/status")
        self.tokens.add((method, dict(headers).get("Authorization", "").removeprefix("Bearer ")))
        if method == "POST":
            self.join_attempts.append((self._clock.seconds(), server))
            self.join_requests.append(ClientRequest(method, url.removeprefix(server), tuple(headers), body))
        response = (self.join if method == "POST" else self.status).get(server, connection_refused())
        if isinstance(response, Deferred):
            response = await response
        if isinstance(response, Exception):
            raise response
        if response == "silence":
            await Deferred()
        if isinstance(response, ClientResponse):
            return response
        if isinstance(response, dict):
            return ClientResponse(server, 200, Headers(), json.dumps(response).encode())
        body = b"" if response == ADDED else json.dumps({"detail": f"this is a {response}."}).encode()
        return ClientResponse(server, response, Headers(), body)


class FakeLinks:
    """Links without connections."""

    def __init__(self) -> None:
        self.listens_on = ""
        self.aborts = 0

    def listen(self, raft_addr: str) -> None:
        assert not self.listens_on, "listens already"
        self.listens_on = raft_addr

    def abort_all(self) -> None:
        self.aborts += 1

    def set_peers(self, *_) -> None:
        pass

    def linked(self, node_id: str) -> None:
        pass

    def send_disk_report(self, *_) -> None:
        pass

    def drop_waiting(self) -> None:
        pass

    def is_delivering(self, to: str) -> bool:
        return False

    def disk_report_of(self, node_id: str) -> None:
        pass

    def send(self, *_) -> bool:
        return False


class FixedRandom:
    def __init__(self, value: float = 0.0) -> None:
        self.value = value

    def random(self) -> float:
        return self.value


class Startup:
    """A node that starts on a simulated clock."""

    def __init__(self, files=None, join_url=(A, B), chance=0.0, sender=None, clock=None, **settings) -> None:
        self.clock = clock or Clock()
        self.others = OtherNodes(self.clock)
        self.settings = Settings(
            node_id="node1",
            listen_addr=Address("0.0.0.0", 9001),
            raft_addr=Address("10.0.0.1", 9011),
            advertise_addr=Address("kv.example", 9001),
            data_dir=Path("data/node1"),
            join_url=join_url,
            auth_token="t0ken",
            **settings,
        )
        self.files = files or MemoryFiles()
        members = MemberClient(join_url, "kv.example:9001", ["t0ken"], sender or self.others)
        self.ids = iter(["a-cluster", "another-cluster", "a-third"])
        self.context = JoinContext(self.settings, members, self.clock, FixedRandom(chance), lambda: next(self.ids))
        self.failures: list[Exception] = []

    def open(self) -> "Startup":
        self.storage = Storage.open(self.files, node_id="node1", new_instance_id=lambda: "an-instance", keys=NO_KEYS)
        self.runner = NodeRunner(
            settings=NodeSettings("node1", (500, 1000), 100, None, 5_000),
            storage=self.storage,
            reactor=self.clock,
            random=Random(1),
            on_failed=self.failures.append,
        )
        self.node = self.runner.node
        self.links = FakeLinks()
        self.lifecycle = ClusterLifecycle(
            self.storage, self.runner.control, self.context, self.failures.append, "a-process"
        )
        return self

    def start(self) -> "Startup":
        self.open().lifecycle.start(self.links)
        return self

    def advance(self, seconds: float, step: float = 0.05) -> None:
        self.clock.pump([step] * round(seconds / step))

    def stop_after(self, steps: int) -> None:
        """Stop the machine after a number of operations on its files."""
        remaining = steps

        def step(operation: str, path: str) -> None:
            nonlocal remaining
            remaining -= 1
            if remaining < 0:
                raise MachineStopped

        self.files.before_step = step

    def put(self) -> object:
        results: list[object] = []
        self.node.propose(Put("k", b"v"), 1.0).addBoth(results.append)
        self.advance(1.5)
        return results[0].value if isinstance(results[0], Failure) else results[0]


def bootstrapping(**settings) -> Startup:
    return Startup(bootstrap=True, **settings)


def after_bootstrap(has_data: bool, **settings) -> Startup:
    """Return a node that has created a cluster while the other nodes were down."""
    startup = bootstrapping(**settings).start()
    startup.advance(1)
    if has_data:
        startup.put()
    return startup
