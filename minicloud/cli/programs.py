"""Runs the programs of ``watch`` and ``lock``.

A thread waits for each program, because Twisted's ``spawnProcess`` needs an extra package on Windows.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import click

from minicloud.cli.tether import Tethered

_Started = TypeVar("_Started")


def run(program: Sequence[str], variables: Mapping[str, str], stdin: bytes) -> int:
    """Run a program to its end, and return its exit status."""
    process: subprocess.Popen[Any] = _start(subprocess.Popen, program, variables, stdin=subprocess.PIPE)
    with process:
        process.communicate(stdin)
    return _exit_status(process.returncode)


def _start(
    how: Callable[..., _Started], program: Sequence[str], variables: Mapping[str, str], **options: Any
) -> _Started:
    try:
        return how(program, env={**os.environ, **variables}, **options)
    except OSError as error:
        raise click.ClickException(
            f"cannot start {program[0]!r}: {error.strerror}. If it is a script, put its interpreter before it."
        ) from None


class Job:
    """A program and its child processes, which are ended together. Until ``release``, they are killed if cloudctl dies.

    On POSIX systems, they are a process group. If cloudctl is in the foreground, it hands the terminal to this group, so that input and
    Ctrl+C go to the job.
    """

    def __init__(self, program: Sequence[str], variables: Mapping[str, str]) -> None:
        self._has_terminal = False
        self._was_ended = False
        if sys.platform == "win32":
            self._program = _start(Tethered, program, variables)
            return
        # Ignore Ctrl+Z, which would suspend the job while cloudctl keeps renewing its lock. The job inherits this setting.
        signal.signal(signal.SIGTSTP, signal.SIG_IGN)
        self._program = _start(Tethered, program, variables)
        with suppress(OSError):  # stdin is not a terminal.
            self._has_terminal = os.tcgetpgrp(0) == os.getpgrp()
        if self._has_terminal:
            signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # Otherwise, taking the terminal back would stop cloudctl.
            os.tcsetpgrp(0, self._program.process.pid)
            # Resume the job: if it read stdin before it had the terminal, SIGTTIN has suspended it.
            os.killpg(self._program.process.pid, signal.SIGCONT)

    def wait(self) -> int:
        """Wait for the program, and return its exit status."""
        status = _exit_status(self._program.process.wait())
        if sys.platform != "win32" and self._has_terminal:
            with suppress(OSError):  # The terminal was closed.
                os.tcsetpgrp(0, os.getpgrp())
        return status

    def end(self, force: bool = False) -> None:
        """End all processes of the job. On POSIX systems, send SIGTERM, or SIGKILL with ``force``."""
        self._was_ended = True
        self._program.end(force)

    def release(self) -> None:
        """Let the processes that the program has left in the background outlive cloudctl. After ``end``, kill them instead."""
        if self._was_ended:
            self.end(force=True)
        self._program.release()


def _exit_status(code: int) -> int:
    """Return the exit status as shells do: 128 + N if signal N ended the program."""
    return code if code >= 0 else 128 - code
