"""Writes the log to a terminal or a pipe without waiting for its reader.

A Windows console accepts no output while text is selected in it. Neither does a terminal after Ctrl+S, or a pipe that nobody reads. A node
that waited for them would stop serving.
"""

from __future__ import annotations

import atexit
import os
import stat
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from minicloud.logs import TextSink

WAIT_S = 0.05
"""How long a node waits for a line to be written. Usually, it is written by then, so even a crash loses no line."""

EXIT_WAIT_S = 2.0
"""How long an ending process waits for the remaining lines."""

MAX_WAITING_LINES = 10_000
"""Limit on the lines that wait for the reader, about 2 MB. Further lines are counted and dropped."""


def never_blocking(stream: Any, on_dropped: Callable[[int], str]) -> TextSink:
    """Return a sink for a text stream. A regular file has no reader to wait for, so it is returned as it is."""
    sink: TextSink = stream
    with suppress(AttributeError, OSError, ValueError):  # the stream has no file descriptor
        if not stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            sink = BackgroundWriter(stream, on_dropped)
    return sink


class BackgroundWriter:
    """Writes lines in a thread (implements TextSink). ``on_dropped(count)`` returns the line that stands for dropped lines."""

    def __init__(self, stream: Any, on_dropped: Callable[[int], str]) -> None:
        self.encoding: str = stream.encoding
        # Without Python's buffer: if the thread held its lock at exit, Python would abort.
        self._file = getattr(stream.buffer, "raw", stream.buffer)
        self._stream = stream
        """Keeps the file open."""
        self._on_dropped = on_dropped
        self._lines: deque[str] = deque()
        """The lines that are not written yet. The thread is writing the first one."""
        self._dropped = 0
        self._changed = threading.Condition()
        self._thread: threading.Thread | None = None
        atexit.register(self._wait, EXIT_WAIT_S)

    def write(self, text: str) -> None:
        """Write a line. Wait for it only if the reader has kept up so far."""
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
                self._wait(WAIT_S)

    def flush(self) -> None:
        """Do nothing: each line is written as soon as possible."""

    def _wait(self, seconds: float) -> None:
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
