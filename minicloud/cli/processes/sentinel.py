"""Detects the signals that the terminal sends to a job's process group. For POSIX systems only.

A *job* is a program that cloudctl supervises. When a background process uses the terminal, the
terminal suspends its whole process group. cloudctl needs to notice that, but only the parent of a
process is told that the process was suspended. Also, the job's first process may ignore the signal,
as ``timeout`` does. So cloudctl puts an idle child of its own into the group, the *sentinel*, and
watches what happens to that child.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from contextlib import suppress

assert sys.platform != "win32"

EXIT_TIMEOUT_S = 5.0  # How long the sentinel may take to exit. It may still be starting.

_PROGRAM = """\
import os, signal, sys

# All signals are blocked at the start. Only these two are to take effect.
from_terminal = {signal.SIGTTIN, signal.SIGTTOU}
for number in from_terminal:
    signal.signal(number, signal.SIG_DFL)

# A job that was suspended before we joined it tries the terminal again, so that we notice.
os.killpg(0, signal.SIGCONT)
signal.pthread_sigmask(signal.SIG_UNBLOCK, from_terminal)

sys.stdin.read()
sys.exit(signal.SIGINT if signal.SIGINT in signal.sigpending() else 0)
"""


class Sentinel:
    """An idle process in a job's group. Raises PermissionError if that group has ended already."""

    def __init__(self, job_group: int) -> None:
        previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            self._process = subprocess.Popen(
                [sys.executable, "-I", "-S", "-c", _PROGRAM],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                process_group=job_group,
            )
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)

    def was_suspended(self) -> bool:
        """Return whether the terminal has suspended the group since the last call."""
        if self._process.returncode is not None:
            return False
        changed_pid, status = os.waitpid(self._process.pid, os.WNOHANG | os.WUNTRACED)
        if not changed_pid:
            return False
        if not os.WIFSTOPPED(status):  # The sentinel was killed together with the job's group.
            self._process.returncode = os.waitstatus_to_exitcode(status)
            return False
        return os.WSTOPSIG(status) in (signal.SIGTTIN, signal.SIGTTOU)

    def was_interrupted(self) -> bool:
        """Let the sentinel exit, and return whether the group has received SIGINT."""
        self._process.send_signal(signal.SIGCONT)
        with suppress(subprocess.TimeoutExpired):
            self._process.communicate(timeout=EXIT_TIMEOUT_S)
        return self._process.returncode == signal.SIGINT

    def kill(self) -> None:
        with self._process:  # closes the pipe, and waits
            self._process.kill()
