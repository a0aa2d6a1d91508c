"""Lookups of host names in threads."""

import socket
import threading

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from minicloud.http.outgoing.host_names import LOOKUP_WAIT_S, UNKNOWN_NAME_GRACE_S, HostNames, look_up_in_daemon_threads


def test_a_lookup_runs_in_a_daemon_thread() -> None:
    class ResolverHolder:
        def installNameResolver(self, resolver):
            self.resolver = resolver

    pool = look_up_in_daemon_threads(ResolverHolder())
    seen, done = [], threading.Event()
    pool.callInThread(lambda: (seen.append(threading.current_thread().daemon), done.set()))
    assert done.wait(10)
    assert seen == [True]


class Receiver:
    def __init__(self):
        self.events = []

    def resolutionBegan(self, resolution):
        self.events.append(resolution.name)

    def addressResolved(self, address):
        self.events.append(f"{address.host}:{address.port}")

    def resolutionComplete(self):
        self.events.append("complete")


class NameServer:
    """Responds when a test says so."""

    def __init__(self):
        self.clock = Clock()
        self.lookups = []
        self.names = HostNames(self.clock, self._look_up)

    def _look_up(self, host):
        self.lookups.append(Deferred())
        return self.lookups[-1]

    def ask(self, port=9011):
        self.names.resolveHostName(receiver := Receiver(), "node2", port)
        return receiver.events

    def respond(self, ip):
        self.lookups[-1].callback([(socket.AF_INET, socket.SOCK_STREAM, 6, "", (ip, 0))])

    def fail(self, number):
        self.lookups[-1].errback(socket.gaierror(number, "no address"))


@pytest.fixture
def server():
    """It has told one address."""
    server = NameServer()
    server.names.refresh("node2")
    server.respond("192.0.2.7")
    return server


def test_concurrent_lookups_of_a_name_are_shared() -> None:
    server = NameServer()
    events = [server.ask() for _ in range(1500)]
    server.clock.advance(60)
    assert (len(server.lookups), events[-1]) == (1, ["node2"]), "there is no address to fall back on"
    server.respond("192.0.2.7")
    assert events[-1] == ["node2", "192.0.2.7:9011", "complete"]
    assert sum("complete" in each for each in events) == 1000, "the oldest ones have timed out by then"


def test_a_new_address_is_used_at_once(server) -> None:
    events = server.ask()
    server.respond("192.0.2.8")
    assert events == ["node2", "192.0.2.8:9011", "complete"]


def test_the_last_address_is_used_while_the_name_server_is_silent(server) -> None:
    first = server.ask()
    server.clock.advance(LOOKUP_WAIT_S)
    second = server.ask(9001)
    server.clock.advance(0)
    assert (first[1:], second[1:]) == (["192.0.2.7:9011", "complete"], ["192.0.2.7:9001", "complete"])
    server.respond("192.0.2.8")
    third = server.ask()
    server.clock.advance(LOOKUP_WAIT_S)
    assert third[1] == "192.0.2.8:9011", "a late result counts, too"


@pytest.mark.parametrize(("number", "is_kept"), [(socket.EAI_AGAIN, True), (socket.EAI_NONAME, False)])
def test_the_last_address_is_given_up_only_if_the_name_stays_unknown(server, number, is_kept) -> None:
    found = []
    for pause_s in (3 * UNKNOWN_NAME_GRACE_S, UNKNOWN_NAME_GRACE_S, 1):
        server.clock.advance(pause_s)
        events = server.ask()
        server.fail(number)
        found.append(events[1:] == ["192.0.2.7:9011", "complete"])
    assert found == [True, True, is_kept]
