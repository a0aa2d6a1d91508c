"""A node measures its own stalls and syncs."""

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from minicloud.node.diagnostics.recent_syncs import RecentSyncs
from minicloud.node.diagnostics.stalls import MAX_STALLS, Stalls, TimeMeters


@pytest.mark.parametrize(
    ("length_s", "disk_s", "busy_s", "kinds"),
    [
        (0.24, 0.24, 0.0, []),
        (0.25, 0.24, 0.0, ["disk"]),
        (3.0, 2.1, 0.9, ["disk"]),
        (3.0, 0.9, 2.1, ["busy"]),
        (3.0, 0.4, 0.5, ["paused"]),
        (3.0, 1.9, 0.0, [None]),
        (3.0, 0.0, 1.9, [None]),
        (3.0, 0.5, 0.6, [None]),
    ],
)
def test_a_stall_has_the_kind_that_took_two_thirds_of_it(length_s, disk_s, busy_s, kinds):
    clock, disk, busy = Clock(), Clock(), Clock()
    stalls = Stalls(0.5, TimeMeters(disk.seconds, busy.seconds), clock.seconds)
    for each in (clock, disk, busy):
        each.advance(64)  # loading the data is no stall
    stalls.check()
    clock.advance(length_s)
    disk.advance(disk_s)
    busy.advance(busy_s)
    stalls.check()
    assert [stall.kind for stall in stalls.documents()] == kinds


def test_many_stalls_fill_neither_the_log_nor_the_status():
    clock = Clock()
    stalls = Stalls(0.5, TimeMeters(), clock.seconds)
    with capturedLogs() as logged:
        for _ in range(100):
            stalls.check()
            clock.advance(1)
    assert [(event["kind"], event["stall_ms"]) for event in logged] == [("paused", 1000)] * 2
    assert [stall.seconds_ago for stall in stalls.documents()] == list(range(MAX_STALLS, 0, -1))


def test_only_the_last_nine_syncs_of_the_last_minute_are_reported():
    clock = Clock()
    syncs = RecentSyncs(clock.seconds)
    for took_ms in range(1, 13):
        clock.advance(1)
        syncs.add(took_ms / 1000)
    assert syncs.lengths_ms() == list(range(4, 13))
    clock.advance(58.5)
    assert syncs.lengths_ms() == [11, 12]


@pytest.mark.parametrize(
    ("gap_s", "busy_s", "lengths_ms"),
    [(0.28, 0.0, []), (0.54, 0.0, [500]), (0.52, 0.5, [500]), (0.5, 0.5, [500])],
)
def test_a_rest_is_no_part_of_a_stall(gap_s, busy_s, lengths_ms):
    clock, busy = Clock(), Clock()
    stalls = Stalls(0.5, TimeMeters(busy_s=busy.seconds), clock.seconds, rest_ends_s=lambda: 0.04)
    stalls.check()
    clock.advance(gap_s)
    busy.advance(busy_s)
    stalls.check()
    assert [stall.length_ms for stall in stalls.documents()] == lengths_ms
