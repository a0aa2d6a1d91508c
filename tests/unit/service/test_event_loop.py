"""The shortened turns of the epoll reactor."""

import socket
import sys
from types import SimpleNamespace

import pytest
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from minicloud.service.runtime.event_loop import shorten_turns

FOR_EVER_S = 3600


@pytest.fixture
def reactor():
    if sys.platform != "linux":
        pytest.skip("only Linux has epoll")
    from twisted.internet.epollreactor import EPollReactor

    made = EPollReactor()
    shorten_turns(made)
    yield made
    made.disconnectAll()
    made.waker.connectionLost(None)
    made._poller.close()


def connect(reactor, **methods) -> socket.socket:
    """Return a client of a protocol with these methods."""
    ours, theirs = socket.socketpair()
    with theirs:
        theirs.setblocking(False)
        factory = Factory.forProtocol(type("Served", (Protocol,), methods))
        reactor.adoptStreamConnection(theirs.fileno(), socket.AF_UNIX, factory)
    return ours


def test_a_call_comes_after_all_events_of_its_turn(reactor):
    seen = []

    def receive(protocol, data):
        seen.append(data)
        reactor.callSoon(lambda: seen.append("call"))

    with connect(reactor, dataReceived=receive) as one, connect(reactor, dataReceived=receive) as other:
        one.send(b"data")
        other.send(b"data")
        reactor.doIteration(None)
    assert seen == [b"data", b"data", "call", "call"]


def test_a_call_that_repeats_itself_runs_once_a_turn_and_does_not_let_the_reactor_sleep(reactor):
    calls = []

    def again():
        calls.append(reactor.callSoon(again))

    again()
    for _ in range(2):
        reactor.doIteration(FOR_EVER_S)
    assert [call.active() for call in calls] == [False, False, True]


def test_a_call_can_be_cancelled_even_in_its_own_turn(reactor):
    seen = []
    reactor.callSoon(lambda: later.cancel())
    later = reactor.callSoon(lambda: seen.append("cancelled"))
    reactor.doIteration(0)
    assert (seen, later.active()) == ([], False)


@pytest.mark.logs_failure(of=[ZeroDivisionError])
def test_bugs_are_logged_and_the_turn_goes_on(reactor):
    seen = []
    connect(reactor, connectionLost=lambda protocol, reason: 1 / 0).close()
    reactor.callSoon(lambda: 1 / 0)
    reactor.callSoon(lambda: seen.append("call"))
    with capturedLogs() as events:
        reactor.doIteration(0)
    assert [event["log_failure"].type for event in events if "log_failure" in event] == [ZeroDivisionError] * 2
    assert seen == ["call"]


def test_other_reactors_stay_as_they_are():
    other = Clock()
    shorten_turns(other)
    assert not hasattr(other, "callSoon")


@pytest.mark.parametrize("missing", ["_poller", "_selectables", "_doReadOrWrite"])
def test_a_reactor_that_lacks_a_private_name_stays_as_it_is(missing):
    names = {"_poller": SimpleNamespace(poll=None), "_selectables": {}, "_doReadOrWrite": None}
    del names[missing]
    later_reactor = type("EPollReactor", (), names)()
    shorten_turns(later_reactor)
    assert vars(later_reactor) == {}
