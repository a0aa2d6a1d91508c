"""Lookups of host names in threads."""

import threading

from twisted.internet.address import IPv4Address

from minicloud.http.host_names import SharedLookups, look_up_in_daemon_threads


def test_a_lookup_runs_in_a_daemon_thread() -> None:
    class Reactor:
        def installNameResolver(self, resolver):
            self.resolver = resolver

    pool = look_up_in_daemon_threads(Reactor())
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
        self.events.append(address.host)

    def resolutionComplete(self):
        self.events.append("complete")


def test_concurrent_lookups_of_a_name_are_shared() -> None:
    class SilentServer:
        def __init__(self):
            self.lookups = []

        def resolveHostName(self, receiver, hostName, *how):
            self.name = hostName
            self.lookups.append(receiver)
            return self

    server = SilentServer()
    lookups, receivers = SharedLookups(server), [Receiver() for _ in range(1500)]
    for receiver in receivers:
        lookups.resolveHostName(receiver, "node2", 9011)
    (lookup,) = server.lookups
    assert len(lookup.receivers) == 1000, "the oldest ones have timed out by then"
    lookup.addressResolved(IPv4Address("TCP", "192.0.2.7", 9011))
    lookup.resolutionComplete()
    assert receivers[-1].events == ["node2", "192.0.2.7", "complete"]
    lookups.resolveHostName(Receiver(), "node2", 9011)
    assert len(server.lookups) == 2, "the result is not cached"
