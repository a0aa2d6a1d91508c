"""The signals that stop a node."""

import signal

import pytest

from minicloud.service.runtime.process import EndingSignals


class ThreadCallQueue:
    """Keeps calls from threads until ``turn`` runs them."""

    def __init__(self) -> None:
        self.calls = []

    def callFromThread(self, function, *args) -> None:
        self.calls.append((function, args))

    def turn(self) -> None:
        calls, self.calls = self.calls, []
        for function, args in calls:
            function(*args)


class SignalledNode:
    def __init__(self) -> None:
        self.reactor = ThreadCallQueue()
        self.stops = 0
        self.statuses: list[int] = []
        self.signals = EndingSignals(self.reactor, self._stop, self.statuses.append)

    def _stop(self) -> None:
        self.stops += 1


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_the_first_signal_stops_the_node_in_the_reactor_thread(number: int) -> None:
    node = SignalledNode()
    node.signals.received(number, None)
    assert node.stops == 0
    node.reactor.turn()
    assert (node.stops, node.statuses) == (1, [])


def test_the_second_signal_ends_the_process_at_once() -> None:
    node = SignalledNode()
    node.signals.received(signal.SIGINT, None)
    node.signals.received(signal.SIGTERM, None)
    assert node.statuses == [128 + signal.SIGTERM]


def test_our_handlers_replace_those_of_the_reactor(monkeypatch: pytest.MonkeyPatch) -> None:
    installed = {}
    monkeypatch.setattr(signal, "signal", installed.__setitem__)
    node = SignalledNode()
    node.signals.install()
    assert installed[signal.SIGINT] == installed[signal.SIGTERM] == node.signals.received
