import pytest
from twisted.logger import formatEvent, globalLogPublisher

from tests.support.memory_files import MachineStopped


@pytest.fixture
def log_lines():
    """The log events of all nodes."""
    lines = []

    def note(event):
        lines.append(formatEvent(event))

    globalLogPublisher.addObserver(note)
    yield lines
    globalLogPublisher.removeObserver(note)


@pytest.fixture(autouse=True)
def faults_in_the_log():
    """Fail the test if a node has logged an unexpected exception."""
    found = []

    def look_at(event):
        failure = event.get("log_failure")
        if failure is not None and not failure.check(MachineStopped):
            found.append(failure.getTraceback())

    globalLogPublisher.addObserver(look_at)
    yield found
    globalLogPublisher.removeObserver(look_at)
    assert found == []
