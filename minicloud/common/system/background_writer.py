"""Writes lines to a terminal or a pipe, without holding up the process.

Writing can block: on a Windows console while text is selected, on a terminal after Ctrl+S, and on a
pipe that nobody reads. A node that waited for the write would stop serving, and
``cloudctl`` would stop supervising its program.
"""

from __future__ import annotations

import atexit
import os
import stat
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

# The caller waits this long for its line to be written. That is usually enough, so the line is not
# lost if the process crashes right afterwards.
WAIT_S = 0.05

EXIT_WAIT_S = 2.0  # How long an ending process waits for the remaining lines.

MAX_WAITING_LINES = 10_000  # That is about 2 MB. Further lines for a slow reader are counted and dropped.


class TextSink(Protocol):
    """The output for lines: a text stream, or one of Twisted's rotating log files."""

    def write(self, text: str, /) -> object: ...

    def flush(self) -> object: ...


def never_blocking(stream: Any, on_dropped: Callable[[int], str]) -> TextSink:
    """Wrap a text stream so that writing never blocks. A regular file needs no wrapper."""
    sink: TextSink = stream
    with suppress(AttributeError, OSError, ValueError):  # the stream has no file descriptor
        if not stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            sink = BackgroundWriter(stream, on_dropped)
    return sink


_writers: list[BackgroundWriter] = []


@atexit.register
def wait_for_last_lines() -> None:
    """Give the queued lines time to be written. Call this before the process kills itself."""
    while _writers:
        _writers.pop().wait(EXIT_WAIT_S)


class BackgroundWriter:
    """Writes lines in a thread.

    ``on_dropped(count)`` returns the line that reports dropped lines.
    """

    def __init__(self, stream: Any, on_dropped: Callable[[int], str]) -> None:
        self.encoding: str = stream.encoding
        # Bypass Python's buffer: if our thread held the buffer's lock at exit, Python would abort.
        self._file = getattr(stream.buffer, "raw", stream.buffer)
        self._stream = stream  # Keeps the stream from being garbage collected, which would close the file.
        self._on_dropped = on_dropped
        self._lines: deque[str] = deque()  # The lines that are not written yet. The thread is writing the first one.
        self._dropped = 0
        self._changed = threading.Condition()
        self._thread: threading.Thread | None = None
        _writers.append(self)

    def write(self, text: str) -> None:
        """Queue a line. Wait briefly for it to be written, unless earlier ones are still queued."""
        with self._changed:
            if len(self._lines) >= MAX_WAITING_LINES:
                self._dropped += 1
                return
            self._lines.append(text)
            if self._thread is None or not self._thread.is_alive():  # a thread does not survive a fork
                self._thread = threading.Thread(target=self._run, name="log", daemon=True)
                self._thread.start()
            self._changed.notify_all()
            if len(self._lines) == 1:
                self.wait(WAIT_S)

    def flush(self) -> None:
        """Do nothing: each line is written as soon as possible."""

    def wait(self, seconds: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._lines, seconds)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._lines)
                data = self._lines[0].replace("\n", os.linesep).encode(self.encoding, "backslashreplace")
            with suppress(OSError, ValueError):  # the reader is gone
                while data and (written := self._file.write(data)):
                    data = data[written:]
            with self._changed:
                self._lines.popleft()
                if self._dropped:
                    self._lines.append(self._on_dropped(self._dropped))
                    self._dropped = 0
                self._changed.notify_all()
