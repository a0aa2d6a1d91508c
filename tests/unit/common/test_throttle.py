"""Repeated warnings are logged once a minute."""

from twisted.internet.task import Clock

from minicloud.common.throttle import INTERVAL_S, MAX_REMEMBERED, Throttle


def test_a_repeated_problem_is_logged_once_a_minute_with_the_number_of_repetitions():
    clock = Clock()
    throttle = Throttle(clock.seconds)
    assert [throttle.admits() for _ in range(10)] == [1] + [0] * 9
    clock.advance(INTERVAL_S - 1)
    assert throttle.admits() == 0
    clock.advance(1)
    assert throttle.admits() == 11
    clock.advance(INTERVAL_S)
    assert throttle.admits() == 1


def test_each_problem_is_throttled_by_itself():
    throttle = Throttle(Clock().seconds)
    problems = [("a", "n2"), ("b", "n2"), ("a", "n3"), ("a", "n2")]
    assert [throttle.admits(problem) for problem in problems] == [1, 1, 1, 0]


def test_many_different_problems_need_bounded_memory():
    throttle = Throttle(Clock().seconds)
    assert all(throttle.admits(number) for number in range(2 * MAX_REMEMBERED + 1))
    assert len(throttle._problems) <= MAX_REMEMBERED
