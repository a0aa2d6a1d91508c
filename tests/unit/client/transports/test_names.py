"""Slow lookups, names with several addresses, and one address for several nodes. The router, with a transport that only has a clock."""

import json
import socket
import threading

import pytest
from attrs import frozen
from twisted.internet.task import Clock

from minicloud.client import AsyncClient, Client, FailedAttempt, Unavailable
from minicloud.client.api.methods import Methods
from minicloud.client.leases import LeaseState
from minicloud.client.transports.with_treq import TreqTransport
from minicloud.common.limits import IDLE_CONNECTION_S
from tests.support.clients import client_of
from tests.support.scripted_servers import Network

HANGS = 10_000.0
UP, FROZEN, DOWN, CUT_OFF = "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"


@frozen
class CannedResponse:
    server: str
    status: int = 200
    body: bytes = json.dumps({"revision": 1, "id": 1, "key_count": 0, "code": "no_leader", "retryable": True}).encode()

    def header(self, name):
        return {"Content-Type": "application/problem+json"}.get(name, "")


class Fake(TreqTransport):
    """``names``: how long each lookup takes, and its addresses. Another host is a balancer, whose new connections go to ``behind``."""

    def __init__(self, **names):
        super().__init__(Clock(), None, b"")
        self.names, self.behind, self.idle, self.delay_s, self.lookups = names, UP, {}, 0.0, 0
        self.resolver = self.resolve

    def resolve(self, name, done):
        self.lookups += 1
        self.reactor.callLater(self.names[name][0], done, self.names[name][1])

    def drop_connections(self, server):
        self.idle.pop(server, None)

    async def send(self, server, request, token, timeout_s, read_timeout_s, addresses=()):
        node = addresses[0] if addresses else self.idle.pop(server, self.behind)
        if node == DOWN:
            return FailedAttempt(server, "connection refused", reached=False)
        if node == FROZEN or self.delay_s > read_timeout_s:
            await self.pause(read_timeout_s)
            return FailedAttempt(server, "no response")
        await self.pause(self.delay_s)
        self.idle[server] = node
        return CannedResponse(server, 503 if node == CUT_OFF else 200)

    def took_s(self, call):
        began = self.now()
        Network(clock=self.reactor).result(call, within_s=70)
        return self.now() - began


@pytest.mark.parametrize(("listening", "tried"), [("127.0.0.1", ["127.0.0.1"]), ("::1", ["127.0.0.1", "::1"])])
def test_localhost_is_tried_with_ipv4_first(listening, tried):
    fake = Fake(localhost=(0, ["::1", "127.0.0.1"]))
    dialled = []

    async def send(server, request, token, timeout_s, read_timeout_s, addresses):
        dialled.append(addresses[0])
        return CannedResponse(server) if addresses[0] == listening else FailedAttempt(server, "refused", reached=False)

    fake.send = send
    fake.took_s(Methods(fake, "localhost").put("k", "v"))
    assert dialled == tried


@pytest.mark.parametrize(("servers", "most_s"), [("a", 5.1), ("a,b", 5.2), ("a,b,c", 6.2)])
def test_a_slow_lookup_is_not_cut_off(servers, most_s):
    fake = Fake(a=(5, [UP]), b=(5, [UP]), c=(5, [UP]))
    assert fake.took_s(Methods(fake, servers, timeout_s=60).put("k", "v")) < most_s


def test_a_lookup_that_hangs_counts_against_the_timeout_and_holds_up_no_other_server():
    fake = Fake(a=(HANGS, []), b=(0, [UP]))
    assert fake.took_s(Methods(fake, "a,b").put("k", "v")) < 2.1
    with pytest.raises(Unavailable, match="lookup of its name") as caught:
        fake.took_s(Methods(fake, "a", timeout_s=3).put("k", "v"))
    assert (caught.value.timed_out, fake.now() < 5.2) == (True, True)


def test_an_unknown_name_fails_at_once():
    fake = Fake(a=(0, socket.gaierror(socket.EAI_NONAME, "unknown")))
    with pytest.raises(Unavailable, match="no such host"):
        fake.took_s(Methods(fake, "a").put("k", "v"))
    assert fake.now() < 0.1


@pytest.mark.parametrize(("first", "most_s"), [(DOWN, 0.1), (CUT_OFF, 0.2), (FROZEN, 2.2)])
def test_the_next_address_of_a_name_is_tried_and_kept(first, most_s):
    fake = Fake(a=(0, [first, UP]))
    kv = Methods(fake, "a")
    assert fake.took_s(kv.put("k", "v")) < most_s
    fake.reactor.advance(IDLE_CONNECTION_S)
    assert fake.took_s(kv.put("k", "v")) < 0.1


def test_one_slow_node_with_two_addresses_gets_more_time():
    fake = Fake(a=(0, [UP, "::1"]))
    fake.delay_s = 3
    assert fake.took_s(Methods(fake, "a").put("k", "v")) < 5.2


@pytest.mark.parametrize("outage", [(HANGS, []), (0, socket.gaierror(socket.EAI_AGAIN, "try again"))])
def test_known_addresses_serve_while_the_name_server_is_down(outage):
    fake = Fake(a=(0, [UP]))
    kv = Methods(fake, "a")
    fake.took_s(kv.put("k", "v"))
    fake.names["a"] = outage
    fake.reactor.advance(IDLE_CONNECTION_S)
    assert fake.took_s(kv.put("k", "v")) < 0.2


def test_a_name_is_looked_up_again_only_when_its_address_fails():
    fake = Fake(a=(0, [UP]))
    kv = Methods(fake, "a")
    for _ in range(3):
        fake.took_s(kv.put("k", "v"))
    assert fake.lookups == 1
    kv._session.router.addresses._hosts["http://a:80"].addresses = (DOWN,)
    assert fake.took_s(kv.put("k", "v")) < 0.2


@pytest.mark.parametrize("node", [FROZEN, CUT_OFF])
def test_a_call_leaves_a_bad_node_behind_a_single_address(node):
    fake = Fake()
    kv = Methods(fake, "10.1.1.1")
    fake.took_s(kv.put("k", "v"))
    fake.idle["http://10.1.1.1:80"] = node
    assert fake.took_s(kv.put("k", "v")) < 2.2


def test_a_renewal_leaves_frozen_nodes_behind_a_single_address():
    fake = Fake()
    lease = LeaseState(Methods(fake, "10.1.1.1")._session, ttl=6)
    fake.took_s(lease.acquire())
    fake.reactor.advance(2)
    fake.idle["http://10.1.1.1:80"] = fake.behind = FROZEN
    fake.reactor.callLater(1.5, setattr, fake, "behind", UP)
    assert fake.took_s(lease.renew()) < 2.1
    fake.reactor.advance(5)
    assert not lease.is_lost


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_the_system_s_lookup_does_not_hold_up_a_call_or_the_end_of_its_loop(kind, monkeypatch):
    ended = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: ended.wait() and [])
    try:
        with client_of(kind, "a:9001", timeout_s=0.05) as kv, pytest.raises(Unavailable, match="lookup of its name"):
            kv.get("k")
    finally:
        ended.set()


@pytest.mark.parametrize("server", ["10.1.1.1", "a"])
@pytest.mark.parametrize("needs_time", [False, True])
def test_a_failure_to_connect_leaves_the_other_connections_open(server, needs_time):
    """A node that is too busy for handshakes would otherwise get even more of them."""

    async def accept_nobody(server, *_):
        await fake.pause(1)
        return FailedAttempt(server, "no connection within 1 s", reached=False, needs_time=needs_time)

    fake = Fake(a=(0, [UP, "::1"]))
    kv = Methods(fake, server, timeout_s=3)
    fake.took_s(kv.put("k", "v"))
    fake.send = accept_nobody
    with pytest.raises(Unavailable):
        fake.took_s(kv.put("k", "v"))
    assert fake.idle == {f"http://{server}:80": UP}
