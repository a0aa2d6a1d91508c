"""When the pieces of a response move the timer of a request."""

from math import inf

import pytest
from twisted.internet.task import Clock

from minicloud.http.outgoing.timeouts import RequestTimeouts


@pytest.mark.parametrize(
    ("read_timeout_s", "due_s", "reason"),
    [(inf, 10, "no complete response within 10 s"), (3, 5, "nothing more of the response arrived for 3 s")],
)
def test_a_piece_restarts_only_the_read_timeout(read_timeout_s, due_s, reason):
    clock = Clock()
    timeouts = RequestTimeouts(clock, 10, read_timeout_s, None)
    timeouts.begin(lambda: None)
    clock.advance(2)
    timeouts.received()
    assert [call.getTime() for call in clock.getDelayedCalls()] == [due_s]
    assert timeouts.reason(unsent=False) == reason
