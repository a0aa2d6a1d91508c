"""The node's log file. ``common.background_writer`` writes the log to a terminal or a pipe."""

from __future__ import annotations

from twisted.python.logfile import LogFile


class PatientLogFile(LogFile):
    """A log file that stays usable if it cannot be rotated.

    Rotation fails on Windows while another program has the file open.
    """

    def rotate(self) -> None:
        """Begin a new file. If that fails, retry once this file has grown by the size limit."""
        try:
            super().rotate()  # type: ignore[no-untyped-call]
        except PermissionError:
            # Twisted closes the file before it renames it.
            self.reopen()  # type: ignore[no-untyped-call]
            self.size = 0
