"""How many bytes are in flight on links of all kinds."""

import pytest

from minicloud.peer.window import FIRST_BYTES, MAX_DELAY_S, Window


class SlowLink:
    """A link with an unbounded queue: data waits until everything before it has left."""

    def __init__(self, bits_per_s, way_s):
        self.bytes_per_s, self.way_s = bits_per_s / 8, way_s
        self.now_s = self.free_s = self.longest_wait_s = 0.0
        self.window = Window(lambda: self.now_s)
        self.arrivals = []

    def send(self, size_bytes):
        """Send this many bytes as the window permits. Return how long that took."""
        begin_s = self.now_s
        while size_bytes > 0 or self.arrivals:
            while size_bytes > 0 and self.window.is_writable:
                piece = min(size_bytes, self.window.piece_bytes)
                size_bytes -= piece
                self.window.sent(piece)
                self.window.marked()
                self.free_s = max(self.now_s, self.free_s) + piece / self.bytes_per_s
                self.longest_wait_s = max(self.longest_wait_s, self.free_s - self.now_s)
                self.arrivals.append(self.free_s + self.way_s)
            self.now_s = self.arrivals.pop(0)
            assert self.window.take_confirmation()
        return self.now_s - begin_s


@pytest.mark.parametrize(
    ("bits_per_s", "way_s"),
    [(2e6, 0.0), (2e6, 0.05), (20e6, 0.001), (20e6, 0.1), (200e6, 0.001), (1e9, 0.0002)],
    ids=["2 Mbit/s", "2 Mbit/s from afar", "20 Mbit/s", "20 Mbit/s from afar", "200 Mbit/s", "1 Gbit/s"],
)
def test_a_large_value_uses_the_whole_link_but_delays_a_heartbeat_only_briefly(bits_per_s, way_s):
    link = SlowLink(bits_per_s, way_s)
    size_bytes = int(bits_per_s / 8 * 10)
    assert link.send(size_bytes) < 12.5, "ten seconds at full speed"
    assert link.longest_wait_s < 3 * MAX_DELAY_S


def test_a_longer_route_is_used_fully_after_a_short_time():
    link = SlowLink(1e9, 0.01)
    link.send(100_000_000)
    link.way_s = 0.15
    link.send(100_000_000)
    assert link.send(500_000_000) < 6, "four seconds at full speed"
    assert link.longest_wait_s < 3 * MAX_DELAY_S


def test_small_messages_do_not_widen_the_window():
    link = SlowLink(2e6, 0.001)
    for _ in range(1000):
        link.send(1000)
        link.now_s += 0.1
    assert link.window.bytes == FIRST_BYTES


def test_an_unexpected_confirmation_is_noticed():
    assert not Window(lambda: 0.0).take_confirmation()


def test_the_first_megabyte_takes_three_round_trips_on_a_far_and_fast_link():
    link = SlowLink(1e9, 0.15)
    assert link.send(1_000_000 * 4 // 3) < 3.5 * 0.15
