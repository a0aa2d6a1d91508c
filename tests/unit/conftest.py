"""Fixtures that the tests of several packages use."""

from collections.abc import Callable, Iterator

import pytest
from twisted.internet.task import Clock
from twisted.logger import LogEvent, formatEvent, globalLogPublisher

from tests.support.scripted_servers import Network


@pytest.fixture
def captured_log() -> Iterator[Callable[[str], list[str]]]:
    """Return a function that returns the messages of a namespace."""
    events: list[LogEvent] = []
    globalLogPublisher.addObserver(events.append)
    yield lambda namespace: [formatEvent(event) for event in events if event.get("log_namespace") == namespace]
    globalLogPublisher.removeObserver(events.append)


@pytest.fixture
def network() -> Network:
    return Network()


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture(scope="module")
def clusters():
    """Clusters that tests have left as they were. It takes longer to found one than to run most tests.

    Only the tests of one file share them, because the order of files varies from run to run.
    """
    return []
