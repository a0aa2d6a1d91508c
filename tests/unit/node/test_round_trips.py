"""Round-trip times to peers."""

import pytest
from twisted.internet.task import Clock

from minicloud.node.contact import RoundTrips
from minicloud.raft.messages import Heartbeat, HeartbeatReply


def test_a_late_response_belongs_to_the_oldest_heartbeat():
    clock = Clock()
    round_trips = RoundTrips(clock.seconds)
    round_trips.sent("n2", Heartbeat(1, 0, 0))
    clock.advance(0.1)
    round_trips.sent("n2", Heartbeat(1, 0, 0))
    clock.advance(0.05)
    round_trips.received("n2", HeartbeatReply(1, 0))
    assert round(round_trips.seconds["n2"], 6) == 0.15
    clock.advance(0.02)
    round_trips.sent("n2", Heartbeat(1, 0, 0))
    clock.advance(0.08)
    round_trips.received("n2", HeartbeatReply(1, 0))
    assert round(round_trips.seconds["n2"], 6) == 0.15


@pytest.mark.parametrize(("term", "round_number"), [(1, 6), (2, 0)])
def test_unanswered_heartbeats_of_an_earlier_round_or_term_are_skipped(term, round_number):
    clock = Clock()
    round_trips = RoundTrips(clock.seconds)
    round_trips.sent("n2", Heartbeat(1, 0, 5))
    clock.advance(0.125)
    round_trips.sent("n2", Heartbeat(term, 0, round_number))
    clock.advance(0.125)
    round_trips.received("n2", HeartbeatReply(term, round_number))
    assert round_trips.seconds["n2"] == 0.125
