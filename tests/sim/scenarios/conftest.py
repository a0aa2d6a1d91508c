import pytest
from twisted.logger import formatEvent, globalLogPublisher


@pytest.fixture
def log_lines():
    """The log events of all nodes."""
    lines = []

    def note(event):
        lines.append(formatEvent(event))

    globalLogPublisher.addObserver(note)
    yield lines
    globalLogPublisher.removeObserver(note)
