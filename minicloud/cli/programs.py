"""Runs the programs of ``watch`` and ``lock``.

A thread waits for each program, because Twisted's ``spawnProcess`` needs an extra package on Windows.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

import click


def run(program: Sequence[str], variables: Mapping[str, str], stdin: bytes) -> int:
    """Run a program to its end, and return its exit status."""
    with _start(program, variables, stdin=subprocess.PIPE) as process:
        process.communicate(stdin)
    return _exit_status(process.returncode)


def _start(program: Sequence[str], variables: Mapping[str, str], **options: Any) -> subprocess.Popen[bytes]:
    try:
        return subprocess.Popen(program, env={**os.environ, **variables}, **options)
    except OSError as error:
        raise click.ClickException(
            f"cannot start {program[0]!r}: {error.strerror}. If it is a script, put its interpreter before it."
        ) from None


class Job:
    """A program and its child processes, which are ended together.

    On POSIX systems, they are a process group. If cloudctl is in the foreground, it hands the terminal to this group, so that input and
    Ctrl+C go to the job.
    """

    def __init__(self, program: Sequence[str], variables: Mapping[str, str]) -> None:
        self._has_terminal = False
        if sys.platform == "win32":
            self._process = _start(program, variables)
            return
        # Ignore Ctrl+Z, which would suspend the job while cloudctl keeps renewing its lock. The job inherits this setting.
        signal.signal(signal.SIGTSTP, signal.SIG_IGN)
        self._process = _start(program, variables, process_group=0)
        with suppress(OSError):  # stdin is not a terminal.
            self._has_terminal = os.tcgetpgrp(0) == os.getpgrp()
        if self._has_terminal:
            signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # Otherwise, taking the terminal back would stop cloudctl.
            os.tcsetpgrp(0, self._process.pid)
            # Resume the job: if it read stdin before it had the terminal, SIGTTIN has suspended it.
            os.killpg(self._process.pid, signal.SIGCONT)

    def wait(self) -> int:
        """Wait for the program, and return its exit status."""
        status = _exit_status(self._process.wait())
        if sys.platform != "win32" and self._has_terminal:
            with suppress(OSError):  # The terminal was closed.
                os.tcsetpgrp(0, os.getpgrp())
        return status

    def end(self, force: bool = False) -> None:
        """End all processes of the job. On POSIX systems, send SIGTERM, or SIGKILL with ``force``."""
        if sys.platform == "win32":
            taskkill = ["taskkill", "/T", "/F", "/PID", str(self._process.pid)]
            subprocess.run(taskkill, capture_output=True, check=False)
            return
        with suppress(ProcessLookupError, PermissionError):  # All have ended.
            os.killpg(self._process.pid, signal.SIGKILL if force else signal.SIGTERM)


def _exit_status(code: int) -> int:
    """Return the exit status as shells do: 128 + N if signal N ended the program."""
    return code if code >= 0 else 128 - code
