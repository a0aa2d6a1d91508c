"""TLS handshakes get a share of the time, however long a reactor turn takes."""

import pytest
from twisted.internet.task import Clock

from minicloud.http.limits import ACCEPTED_PER_TURN, MIN_TLS_ACCEPTED_PER_TURN, TLS_HANDSHAKE_SHARE
from minicloud.service.tls.handshake_budget import HandshakeBudget


class FloodedNode:
    """A node at which clients are always waiting for a handshake."""

    def __init__(self):
        self.clock = Clock()
        self.budget = HandshakeBudget(self.clock.seconds)

    def run(self, seconds, *, handshake_s, other_work_s):
        """Run turns for a while, and return the number of handshakes in each turn."""
        until = self.clock.seconds() + seconds
        turns = []
        while self.clock.seconds() < until:
            turns.append(self.budget.accepts_per_turn())
            with self.budget.spending():
                self.clock.advance(turns[-1] * handshake_s)
            self.clock.advance(other_work_s)
        return turns


@pytest.mark.parametrize("sync_s", [0.02, 0.05, 0.1])
def test_a_slow_disk_leaves_time_for_many_handshakes(sync_s):
    assert sum(FloodedNode().run(10, handshake_s=0.001, other_work_s=sync_s)) > 10 * 130


@pytest.mark.parametrize("handshake_s", [0.002, 0.01])
def test_connected_clients_keep_most_of_the_time(handshake_s):
    handshakes = sum(FloodedNode().run(60, handshake_s=handshake_s, other_work_s=0.1))
    assert handshakes * handshake_s / 60 == pytest.approx(TLS_HANDSHAKE_SHARE, abs=0.01)


def test_a_long_pause_pays_for_no_flood():
    node = FloodedNode()
    node.clock.advance(3600)
    turns = node.run(5, handshake_s=0.01, other_work_s=0.01)
    assert set(turns[:2]) == {ACCEPTED_PER_TURN}
    assert set(turns[2:]) == {MIN_TLS_ACCEPTED_PER_TURN}


def test_a_long_flood_is_forgotten_after_a_second():
    node = FloodedNode()
    node.run(60, handshake_s=0.01, other_work_s=0)
    node.budget.accepts_per_turn()
    node.clock.advance(1.1)
    assert node.budget.accepts_per_turn() == ACCEPTED_PER_TURN
