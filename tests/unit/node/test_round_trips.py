"""Round-trip times to peers."""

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
