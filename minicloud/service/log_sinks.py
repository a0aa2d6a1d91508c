"""The node's log file. ``common.system.background_writer`` writes to a terminal or a pipe."""

from __future__ import annotations

from twisted.python.logfile import LogFile

from minicloud.common.system.background_writer import TextSink
from minicloud.common.system.stopwatch import Stopwatch


class PatientLogFile(LogFile):
    """Stays usable if rotation fails, as on Windows while another program has the file open."""

    def rotate(self) -> None:
        """Begin a new file. If that fails, retry once this file has grown by the size limit."""
        try:
            super().rotate()  # type: ignore[no-untyped-call]
        except PermissionError:
            # Twisted closes the file before it renames it.
            self.reopen()  # type: ignore[no-untyped-call]
            self.size = 0


class TimedLogFile:
    """Counts the writes to a log file as time on the disk (implements TextSink)."""

    def __init__(self, file: TextSink, disk_time: Stopwatch) -> None:
        self.encoding: str | None = getattr(file, "encoding", None)
        self.write = disk_time.timed(file.write)
        self.flush = disk_time.timed(file.flush)
