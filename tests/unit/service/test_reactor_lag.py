"""The lag of the reactor."""

import pytest
from twisted.internet.task import Clock

from minicloud.common.tasks import NamedTasks
from minicloud.service.runtime.reactor_lag import LAG_INTERVAL_S, measure_lag


def test_the_lag_is_the_delay_of_a_timer() -> None:
    clock, lags = Clock(), []
    tasks = NamedTasks()
    tasks.begin("lag", measure_lag, clock, lags.append)
    clock.advance(LAG_INTERVAL_S)
    clock.advance(LAG_INTERVAL_S + 0.25)
    clock.advance(LAG_INTERVAL_S)
    assert lags == [pytest.approx(0), pytest.approx(0.25), pytest.approx(0)]


def test_stopping_ends_the_measurement() -> None:
    clock, lags = Clock(), []
    tasks = NamedTasks()
    tasks.begin("lag", measure_lag, clock, lags.append)
    tasks.cancel()
    tasks.cancel()
    clock.advance(10)
    assert lags == []
