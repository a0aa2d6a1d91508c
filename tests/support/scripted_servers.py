"""Scripted twisted.web servers, a real HTTP client, and in-memory links between them, all on one clock."""

import json
from collections.abc import Callable, Coroutine
from typing import Any

from attrs import define, field
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.testing import MemoryReactorClock
from twisted.web.client import Agent
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Site

from minicloud.client import TwistedClient
from tests.support.memory_http import MemoryNetwork

STEP_S = 0.01
LONG_S = 60.0


@define
class Seen:
    """A request that arrived at a server."""

    server: str
    method: str
    uri: str
    headers: dict[str, str]
    body: bytes


Responder = Callable[[Any], bytes | int]


@define(repr=False)
class Network(MemoryNetwork):
    """Scripted servers, a real client, and the requests that arrived."""

    clock: MemoryReactorClock = field(factory=MemoryReactorClock)
    seen: list[Seen] = field(factory=list)
    pinged: list[str] = field(factory=list)
    """The server of each ping. Pings are not in ``seen``."""
    pings: dict[str, Responder] = field(factory=dict)
    """By server: its response to a ping. By default, only a server that is always silent fails."""

    def serve(self, server: str, *script: Responder, always: Responder | None = None) -> None:
        """Add a server that sends the responses in ``script``, one after the other, and then always ``always``."""
        self.servers[server] = Site(Scripted(self, server, list(script), always), reactor=self.clock)

    def client(self, *servers: str, **options: Any) -> TwistedClient:
        """Return a client for these servers (``host:port`` or a URL)."""
        return TwistedClient(servers, reactor=self.clock, agent=self.agent(), random=lambda: 1.0, **options)

    def agent(self) -> Agent:
        """Return a real HTTP agent that connects through this network."""
        return Agent.usingEndpointFactory(self.clock, self)

    def cut(self, server: str) -> None:
        """Make the server abort all its connections."""
        for name, pump in self.links:
            if name == server:
                pump.serverIO.abortConnection()
                pump.flush()

    def advance(self, seconds: float) -> None:
        self.settle()
        self.clock.advance(seconds)
        self.settle()

    def pass_time(self, seconds: float) -> None:
        """Advance the clock in small steps, and deliver the data after each."""
        for _ in range(round(seconds * 10)):
            self.advance(0.1)

    def start(self, call: Coroutine[Any, Any, Any]) -> Deferred[Any]:
        """Begin a call, and deliver its first request."""
        outcome = Deferred.fromCoroutine(call)
        self.settle()
        return outcome

    def result(self, call: Deferred[Any] | Coroutine[Any, Any, Any], within_s: float = LONG_S) -> Any:
        """Advance the clock until the call ends, and return its result."""
        outcome: list[Any] = []
        ensureDeferred(call).addBoth(outcome.append)
        passed = 0.0
        while not outcome and passed < within_s:
            self.advance(STEP_S)
            passed += STEP_S
        assert outcome, f"no result within {within_s} s"
        if hasattr(outcome[0], "raiseException"):
            outcome[0].raiseException()
        return outcome[0]

    def requests(self) -> list[str]:
        """Return the requests so far, as ``METHOD host:port/path`` without the query."""
        return [f"{seen.method} {seen.server}{seen.uri.partition('?')[0]}" for seen in self.seen]


class Scripted(Resource):
    def __init__(self, network: Network, server: str, script: list[Responder], always: Responder | None) -> None:
        super().__init__()
        self.isLeaf = True
        self.network, self.server, self.script, self.always = network, server, script, always

    def render(self, request: Any) -> bytes | int:
        headers = {
            name.decode().lower(): values[-1].decode() for name, values in request.requestHeaders.getAllRawHeaders()
        }
        method, uri = request.method.decode(), request.uri.decode()
        if request.path.endswith(b"/raft/ping"):
            self.network.pinged.append(self.server)
            return self.network.pings.get(self.server, silence if self.always is silence else raw(204))(request)
        self.network.seen.append(Seen(self.server, method, uri, headers, request.content.read()))
        reply = self.script.pop(0) if self.script else self.always
        assert reply is not None, f"{self.server} has no response left for {method} {uri}"
        return reply(request)


def raw(status: int, body: bytes = b"", **headers: str) -> Responder:
    """Respond with this body. ``headers``: for example ``content_type="…"`` for Content-Type."""

    def reply(request: Any) -> bytes:
        request.setResponseCode(status)
        for name, value in headers.items():
            request.setHeader(name.replace("_", "-"), value)
        return body

    return reply


def found(value: bytes, revision: int) -> Responder:
    return raw(200, value, etag=f'"{revision}"', content_type="application/octet-stream")


def document(content: dict[str, Any], status: int = 200, content_type: str = "application/json") -> Responder:
    return raw(status, json.dumps(content).encode() + b"\n", content_type=content_type)


def problem(status: int, code: str, detail: str = "", *, retryable: bool = False, **extra: Any) -> Responder:
    content = {
        "type": f"urn:minicloud:problem:{code}",
        "title": code,
        "status": status,
        "detail": detail or f"it is {code}",
    }
    return document(content | {"code": code, "retryable": retryable} | extra, status, "application/problem+json")


def redirect(location: str) -> Responder:
    """Redirect to ``location``, a base URL, with the path and query of the request."""

    def reply(request: Any) -> bytes:
        request.setResponseCode(307)
        request.setHeader("Location", location.encode() + request.uri)
        return b""

    return reply


def synced(revision: int) -> bytes:
    """Return the event that tells a watch that it is up to date."""
    return b'event: synced\nid: %d\ndata: {"revision":%d,"ends_revision":true}\n\n' % (revision, revision)


def silence(request: Any) -> int:
    """Never respond."""
    return NOT_DONE_YET


def late(network: Network, delay_s: float, response: Responder) -> Responder:
    """Respond after a delay, unless the client has left by then."""

    def finish(request: Any) -> None:
        request.write(response(request))
        request.finish()

    def reply(request: Any) -> int:
        timer = network.clock.callLater(delay_s, finish, request)
        request.notifyFinish().addErrback(lambda _: timer.cancel())
        return NOT_DONE_YET

    return reply


def member(node_id: str, http_addr: str, **more: Any) -> dict[str, Any]:
    known = {"node_id": node_id, "raft_addr": f"{node_id}:9011", "http_addr": http_addr, "suffrage": "Voter"}
    return known | {"is_leader": False, "healthy": True, "match_index": 7, "lag_entries": 0} | more


def members(*listed: dict[str, Any], leader: str = "node1", node: str = "") -> Responder:
    """Respond to ``/cluster/members``. ``node``: the id in the header Minicloud-Node, if any."""
    content = {"members": list(listed), "leader": leader, "failure_tolerance": (len(listed) - 1) // 2}

    def reply(request: Any) -> bytes | int:
        if node:
            request.setHeader("Minicloud-Node", node)
        return document(content)(request)

    return reply


PUT_DONE = {"key": "k", "revision": 12, "created": True}
NO_LEADER = problem(503, "no_leader", "No leader is known.", retryable=True)
