"""Shares the terminal between a job and the programs beside it. For POSIX systems only.

The job has a process group of its own, so that it can be ended with all its children. But only one group, the *foreground*, may read the
terminal. If a process of another group tries, the system suspends that whole group with SIGTTIN, or with SIGTTOU if it changes the
terminal's settings. In this line, both ``ssh`` and ``psql`` may ask for a password, and ``ssh`` is in cloudctl's group::

    ssh host pg_dump | cloudctl lock db -- psql

So the terminal goes to the group that has last tried to use it, as with sudo:

==================================  =========================================================================================
event                               what happens
==================================  =========================================================================================
the job starts                      it gets the terminal if that is both stdin and stdout; otherwise only when it needs it
the job's group is suspended        it gets the terminal and goes on. If cloudctl is in the background, that waits for ``fg``
cloudctl's own group is suspended   the terminal is taken back from the job, and the group goes on
the job ends                        the terminal is taken back
==================================  =========================================================================================
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from contextlib import suppress

from minicloud.cli.display import output
from minicloud.cli.processes import keeper

assert sys.platform != "win32"

_SENTINEL = """\
import os, signal, sys
from_terminal = {signal.SIGTTIN, signal.SIGTTOU}
for number in from_terminal:
    signal.signal(number, signal.SIG_DFL)
os.killpg(0, signal.SIGCONT)
signal.pthread_sigmask(signal.SIG_UNBLOCK, from_terminal)
sys.stdin.read()
sys.exit(signal.SIGINT if signal.SIGINT in signal.sigpending() else 0)
"""
"""A process in the job's group, which shows what the terminal does to that group. It begins with all signals blocked.

It is suspended with the group. Only a parent learns that a process is suspended, and the job's first process may ignore the signal, as
``timeout`` does. The sentinel first resumes the group, so that an earlier attempt is repeated.

When its input ends, its exit status tells whether the group has got SIGINT."""

SENTINEL_LIMIT_S = 5.0
"""How long the sentinel may take to exit, in seconds. It may still be starting."""


class SharedTerminal:
    """The controlling terminal of cloudctl, while a job runs."""

    def __init__(self, descriptor: int, job_group: int) -> None:
        self._sentinel = _start_sentinel(job_group)
        self._descriptor = descriptor
        self._job_group = job_group
        self._job_waits = False
        self._own_group_waits = False
        self._has_given_it = False
        self._has_told_user = False
        # With a handler, these signals do not suspend cloudctl, which must go on renewing the lock.
        self._handlers = {each: signal.signal(each, self._note_own_group) for each in (signal.SIGTTIN, signal.SIGTTOU)}
        if os.isatty(0) and os.isatty(1):
            self._give_to_job()

    @classmethod
    def with_job(cls, job_group: int) -> SharedTerminal | None:
        """Begin to share the terminal with a process group. Return None if cloudctl has no terminal, as under cron."""
        try:
            descriptor = os.open("/dev/tty", os.O_RDWR | os.O_NONBLOCK)
        except OSError:
            return None
        try:
            return cls(descriptor, job_group)
        except PermissionError:  # The sentinel cannot join the group, because the job has ended already.
            os.close(descriptor)
            return None

    def attend(self) -> None:
        """Give the terminal to the group that waits for it. Call this several times a second."""
        if self._is_sentinel_suspended():
            self._job_waits = True
        if self._own_group_waits:
            self._take_back()
        elif self._job_waits and not self._give_to_job() and not self._has_told_user:
            self._has_told_user = True
            output.write_message("cloudctl: The command cannot go on without the terminal. Resume it with fg.")

    def has_sent_ctrl_c(self) -> bool:
        """Return whether the job's group has got SIGINT. This ends the sentinel, so ask only when the job has ended."""
        self._sentinel.send_signal(signal.SIGCONT)
        with suppress(subprocess.TimeoutExpired):
            self._sentinel.communicate(timeout=SENTINEL_LIMIT_S)
        return self._sentinel.returncode == signal.SIGINT

    def close(self) -> None:
        """Take the terminal back for good."""
        with self._sentinel:  # closes the pipe, and waits
            self._sentinel.kill()
        self._take_back()
        for number, handler in self._handlers.items():
            signal.signal(number, handler)
        os.close(self._descriptor)

    def _note_own_group(self, *_reason: object) -> None:
        self._own_group_waits = True

    def _is_sentinel_suspended(self) -> bool:
        """Return whether the terminal has suspended the sentinel since the last call."""
        if self._sentinel.returncode is not None:
            return False
        process, status = os.waitpid(self._sentinel.pid, os.WNOHANG | os.WUNTRACED)
        if not process:
            return False
        if not os.WIFSTOPPED(status):  # It was killed with the job's group.
            self._sentinel.returncode = os.waitstatus_to_exitcode(status)
            return False
        return os.WSTOPSIG(status) in (signal.SIGTTIN, signal.SIGTTOU)

    def _give_to_job(self) -> bool:
        """Make the job the foreground, and resume it. Return False if the terminal is not ours to give."""
        if self._foreground() not in (os.getpgrp(), self._job_group):
            return False
        self._has_given_it = True
        self._job_waits = False
        self._set_foreground(self._job_group)
        keeper.signal_group(self._job_group, signal.SIGCONT)
        return True

    def _take_back(self) -> None:
        """Make cloudctl's group the foreground if the job is, and resume those of its processes that wait for that."""
        foreground = self._foreground()
        # A job that is a shell hands the terminal on to groups of its own, and may end without taking it back.
        if self._has_given_it and foreground is not None and (foreground == self._job_group or _is_empty(foreground)):
            self._set_foreground(os.getpgrp())
        if self._own_group_waits and self._foreground() == os.getpgrp():
            self._own_group_waits = False
            keeper.signal_group(os.getpgrp(), signal.SIGCONT)

    def _foreground(self) -> int | None:
        try:
            return os.tcgetpgrp(self._descriptor)
        except OSError:  # The terminal was closed.
            return None

    def _set_foreground(self, group: int) -> None:
        # A process in the background may do this only while it blocks SIGTTOU.
        blocked = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTTOU})
        try:
            with suppress(OSError):  # The terminal was closed, or the group has ended.
                os.tcsetpgrp(self._descriptor, group)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, blocked)


def _start_sentinel(job_group: int) -> subprocess.Popen[bytes]:
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        return subprocess.Popen(
            [sys.executable, "-I", "-S", "-c", _SENTINEL],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            process_group=job_group,
        )
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)


def _is_empty(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return False
