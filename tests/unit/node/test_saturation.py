"""What a node reports of its last 15 seconds."""

import pytest
from twisted.internet.task import Clock

from minicloud.common.status import PaceDocument
from minicloud.node.diagnostics.saturation import SaturationMeter
from minicloud.node.diagnostics.stalls import TimeMeters

TICKS_PER_SECOND = 8


class MeasuredNode:
    def __init__(self):
        self.clock = Clock()
        self._busy = Clock()
        meters = TimeMeters(busy_s=self._busy.seconds, queue_s=lambda: self._queue_s)
        self.meter = SaturationMeter(meters, lambda: self._commit_s, self.clock.seconds)

    def run(self, seconds, queued_ticks=0, busy_share=0.0, commit_s=0.0):
        """Return the document after that time. At ``queued_ticks`` of a second, work has waited 20 ms."""
        self._commit_s = commit_s
        for tick in range(seconds * TICKS_PER_SECOND):
            self._queue_s = 0.02 if tick % TICKS_PER_SECOND < queued_ticks else 0.0
            self.clock.advance(1 / TICKS_PER_SECOND)
            self._busy.advance(busy_share / TICKS_PER_SECOND)
            self.meter.tick()
        return self.meter.document()


def test_a_time_counts_while_ten_of_the_last_fifteen_seconds_reach_it():
    slow = PaceDocument(queue_ms=20, busy_percent=0, commit_ms=250)
    quick = PaceDocument(queue_ms=0, busy_percent=0, commit_ms=0)
    node = MeasuredNode()
    assert node.run(9, queued_ticks=8, commit_s=0.25) is None
    assert node.run(2) == quick
    assert node.run(1, queued_ticks=8, commit_s=0.25) == slow
    assert node.run(3) == slow
    assert node.run(1) == quick


@pytest.mark.parametrize(("queued_ticks", "queue_ms"), [(3, 0), (4, 20)])
def test_a_queue_must_be_there_at_half_of_the_ticks(queued_ticks, queue_ms):
    assert MeasuredNode().run(10, queued_ticks).queue_ms == queue_ms


def test_the_share_of_a_core_is_that_of_the_seconds_with_a_queue():
    node = MeasuredNode()
    node.run(5)
    node.run(4, queued_ticks=8, busy_share=0.4)
    assert node.run(6, queued_ticks=8, busy_share=0.9).busy_percent == 90


def test_the_seconds_before_a_pause_or_a_halt_are_not_reported():
    node = MeasuredNode()
    node.run(15, queued_ticks=8)
    node.clock.advance(6)
    assert node.meter.document() is None
    assert node.run(1).queue_ms == 0
