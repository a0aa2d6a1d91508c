"""The queues of a link: each byte is sent once and in order, and counted only while it waits."""

from types import SimpleNamespace

import pytest
from twisted.internet.testing import StringTransport

from minicloud.peer import lines
from minicloud.peer.lines import LineProtocol
from minicloud.peer.window import FIRST_BYTES, PIECE_BYTES, Window

LONG = b"x" * (FIRST_BYTES + 100)
"""The last 100 bytes of this line wait for a confirmation."""


def connected():
    protocol = LineProtocol(10, on_line=pytest.fail, on_oversize=pytest.fail)
    protocol.makeConnection(StringTransport())
    protocol.use_window(Window(lambda: 0.0))
    return protocol


def take_sent(protocol):
    sent = protocol.transport.value()
    protocol.transport.clear()
    return sent


def assert_waiting(protocol, size_bytes):
    """Check that exactly this many bytes count against the queue's limit."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lines, "MAX_UNSENT_BYTES", size_bytes)
        assert protocol.is_writable
        patch.setattr(lines, "MAX_UNSENT_BYTES", size_bytes - 1)
        assert not protocol.is_writable


def test_both_kinds_of_lines_wait_for_a_full_transport():
    protocol = connected()
    protocol.pauseProducing()
    protocol.send_in_order(b"one")
    protocol.send_line(b"vote")
    protocol.send_in_order(b"two")
    assert take_sent(protocol) == b""
    assert_waiting(protocol, 10)
    protocol.resumeProducing()
    assert take_sent(protocol) == b"vote\none\ntwo\n"
    assert_waiting(protocol, 0)
    assert not protocol.is_delivering
    assert not protocol.take_confirmation()


def test_dropped_lines_free_their_room_and_urgent_ones_stay():
    protocol = connected()
    protocol.pauseProducing()
    protocol.send_in_order(b"one")
    protocol.send_in_order(b"two")
    protocol.send_line(b"vote")
    protocol.drop_waiting()
    assert_waiting(protocol, 4)
    protocol.resumeProducing()
    assert take_sent(protocol) == b"vote\n"


def test_a_partly_sent_line_is_finished_when_the_others_are_dropped():
    protocol = connected()
    protocol.send_in_order(LONG)
    protocol.send_in_order(b"dropped")
    assert take_sent(protocol).startswith(b"+x")
    protocol.drop_waiting()
    assert_waiting(protocol, 100)
    protocol.send_in_order(b"next")
    assert protocol.take_confirmation()
    assert take_sent(protocol) == b"." + LONG[-100:] + b"\nnext\n"
    assert_waiting(protocol, 0)


@pytest.mark.parametrize("sent_lines", [[LONG], [b"x" * (PIECE_BYTES // 8)] * 8], ids=["pieces", "a mark"])
def test_exactly_one_confirmation_is_expected_for_each_piece_and_mark(sent_lines):
    protocol = connected()
    for line in sent_lines:
        protocol.send_in_order(line)
    assert protocol.is_delivering
    while sent := take_sent(protocol):
        for line in sent.splitlines():
            if line.startswith((b"+", b".", b"?")):
                assert protocol.take_confirmation()
    assert not protocol.is_delivering
    assert not protocol.take_confirmation()


def test_a_mark_is_sent_even_if_the_window_is_full():
    protocol = connected()
    protocol.pauseProducing()
    for _ in range(100):
        protocol.send_in_order(b"x" * (PIECE_BYTES // 8))
    protocol.resumeProducing()
    assert take_sent(protocol).endswith(b"\n?\n"), "otherwise, no confirmation would open the window"


def test_the_queue_has_room_for_the_entries_in_flight_and_the_longest_line():
    assert lines.MAX_UNSENT_BYTES >= 8 * 1024 * 1024 + lines.MAX_LINE_BYTES


@pytest.mark.parametrize("end", ["stop_sending", "stopProducing", "connectionLost"])
def test_the_end_of_a_connection_empties_both_queues(end):
    protocol = connected()
    protocol.send_in_order(LONG)
    take_sent(protocol)
    protocol.pauseProducing()
    protocol.send_line(b"vote")
    getattr(protocol, end)()
    assert_waiting(protocol, 0)
    protocol.resumeProducing()
    protocol.take_confirmation()
    protocol.send_in_order(b"whole")
    assert take_sent(protocol) == b"whole\n"


def test_a_last_line_is_not_held_back_after_sending_has_stopped():
    protocol = connected()
    protocol.pauseProducing()
    protocol.stop_sending()
    protocol.send_line(b"goodbye")
    assert take_sent(protocol) == b"goodbye\n"


@pytest.mark.parametrize("room", [0, 3, 4])
def test_no_line_overtakes_what_a_full_socket_has_left_to_the_transport(monkeypatch, room):
    direct = bytearray()

    def send(data):
        if not room:
            raise BlockingIOError
        direct.extend(data[:room])
        return len(data[:room])

    monkeypatch.setattr(lines, "plain_socket", lambda _transport: SimpleNamespace(send=send))
    protocol = connected()
    assert not protocol.transport.streaming, "otherwise, the transport would never resume the protocol"
    protocol.send_line(b"one")
    assert (direct, take_sent(protocol)) == (b"one\n"[:room], b"one\n"[room:])
    assert protocol.is_paused == (room < 4)


def test_a_lost_connection_neither_reads_nor_uses_its_socket(monkeypatch):
    used = []
    monkeypatch.setattr(lines, "plain_socket", lambda _transport: SimpleNamespace(send=used.append))
    protocol = connected()
    protocol.on_line = used.append
    protocol.connectionLost()
    protocol.dataReceived(b"late\n")
    protocol.send_line(b"late")
    assert used == []
