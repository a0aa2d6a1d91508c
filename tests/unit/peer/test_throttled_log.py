"""Repeated warnings are logged once a minute."""

from twisted.internet.task import Clock
from twisted.logger import Logger

from minicloud.peer.throttled_log import INTERVAL_S, MAX_REMEMBERED, ThrottledLog


def make():
    clock, events = Clock(), []
    return clock, events, ThrottledLog(clock, Logger(observer=events.append))


def texts(events):
    return [event["text"] for event in events]


def test_a_repeated_warning_is_logged_once_a_minute_with_the_number_of_repetitions():
    clock, events, throttled = make()
    for _ in range(10):
        throttled.warn("wrong_secret", "n2", "n2 has another secret")
        clock.advance(1)
    assert texts(events) == ["n2 has another secret"]
    clock.advance(INTERVAL_S)
    throttled.warn("wrong_secret", "n2", "n2 has another secret")
    clock.advance(INTERVAL_S)
    throttled.warn("wrong_secret", "n2", "n2 has another secret")
    assert texts(events)[1:] == [
        "n2 has another secret (and 9 more times since the last such line)",
        "n2 has another secret",
    ]


def test_other_causes_and_other_peers_are_separate_warnings():
    _, events, throttled = make()
    for cause, about in (("a", "n2"), ("b", "n2"), ("a", "n3"), ("a", "n2")):
        throttled.warn(cause, about, f"{cause} {about}")
    assert texts(events) == ["a n2", "b n2", "a n3"]


def test_many_different_causes_need_bounded_memory():
    _, events, throttled = make()
    for number in range(2 * MAX_REMEMBERED + 1):
        throttled.warn(f"cause {number}", "", "what")
    assert len(throttled._logged) <= MAX_REMEMBERED
    assert len(events) == 2 * MAX_REMEMBERED + 1
