"""Tasks that are repeated in a fixed interval, also after an error."""

import pytest
from twisted.internet.task import Clock

from minicloud.common.tasks import FAILURE_LOG_INTERVAL_S, RepeatingTask


class Counter:
    """Counts four times a second, and can be made to fail."""

    def __init__(self):
        self.clock = Clock()
        self.count = 0
        self.is_broken = False
        self.task = RepeatingTask(self._count, 0.25, "counting", self.clock)

    def _count(self):
        self.count += 1
        if self.is_broken:
            raise RuntimeError("a fault")

    def pass_time(self, seconds):
        self.clock.pump([0.25] * round(seconds / 0.25))


@pytest.fixture
def counter():
    return Counter()


def test_a_task_begins_at_once_or_after_an_interval_and_can_be_stopped(counter):
    counter.task.start(now=True)
    assert (counter.count, counter.task.is_running) == (1, True)
    counter.pass_time(1.0)
    assert counter.count == 5
    counter.task.stop()
    counter.task.stop()
    counter.pass_time(1.0)
    assert (counter.count, counter.task.is_running) == (5, False)
    counter.task.start(now=False)
    assert counter.count == 5
    counter.pass_time(0.25)
    assert counter.count == 6


@pytest.mark.parametrize("at_once", [True, False])
@pytest.mark.logs_failure(of=[RuntimeError])
def test_a_task_continues_after_a_fault(counter, logged, at_once):
    counter.is_broken = True
    counter.task.start(now=at_once)
    counter.pass_time(0.5)
    counter.is_broken = False
    counter.pass_time(0.5)
    assert (counter.count, counter.task.is_running) == (5 if at_once else 4, True)


@pytest.mark.logs_failure(of=[RuntimeError])
def test_repeated_faults_are_logged_in_long_intervals(counter, logged):
    counter.is_broken = True
    counter.task.start(now=False)
    counter.pass_time(0.25)
    (first,) = logged
    assert (first["name"], first["failures"]) == ("counting", 1)
    assert "in _count" in first["log_failure"].getTraceback()
    counter.pass_time(FAILURE_LOG_INTERVAL_S - 0.25)
    assert len(logged) == 1
    counter.pass_time(2 * FAILURE_LOG_INTERVAL_S)
    assert [event["failures"] for event in logged] == [1, 4 * FAILURE_LOG_INTERVAL_S, 4 * FAILURE_LOG_INTERVAL_S]
