"""Shares the terminal between a job and the rest of its pipeline. For POSIX systems only.

A *job* is a program that cloudctl supervises. It has a process group of its own, so that it can be
ended with all its children. But only one group, the *foreground*, may read the terminal. If a
process of another group tries, the system suspends that whole group with SIGTTIN, or with SIGTTOU
if it changes the terminal's settings. In this line, both ``ssh`` and ``psql`` may ask for a
password, and ``ssh`` is in cloudctl's group::

    ssh host pg_dump | cloudctl lock db -- psql

So the terminal goes to the group that has last tried to use it, as with sudo:

==============================  ==================  ===========================================
event                           noticed by          what happens
==============================  ==================  ===========================================
the job starts                                      it gets the terminal if that is both stdin
                                                    and stdout
``psql`` asks for its password  the Sentinel        the job gets the terminal, and is resumed.
                                                    In the background, that waits for ``fg``
``ssh`` asks for its password   our signal handler  our group takes it back, and is resumed
the job ends                                        our group takes it back
==============================  ==================  ===========================================
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress

from minicloud.cli.display import output
from minicloud.cli.processes import keeper, sentinel

assert sys.platform != "win32"


class SharedTerminal:
    def __init__(self, descriptor: int, job_group: int) -> None:
        self._sentinel = sentinel.Sentinel(job_group)
        self._descriptor = descriptor
        self._job_group = job_group
        self._job_waits = False
        self._own_group_waits = False
        self._was_given_to_job = False
        self._has_asked_for_fg = False
        # With a handler, these signals do not suspend cloudctl, which must go on renewing the lock.
        self._previous_handlers = {
            each: signal.signal(each, self._on_own_group_suspended) for each in (signal.SIGTTIN, signal.SIGTTOU)
        }
        if os.isatty(0) and os.isatty(1) and self._may_give_to_job():
            self._give_to_job()

    @classmethod
    def with_job(cls, job_group: int) -> SharedTerminal | None:
        """Return None if cloudctl has no terminal, as under cron."""
        try:
            descriptor = os.open("/dev/tty", os.O_RDWR | os.O_NONBLOCK)
        except OSError:
            return None
        try:
            return cls(descriptor, job_group)
        except PermissionError:  # The sentinel cannot join the group, because the job has ended already.
            os.close(descriptor)
            return None

    def poll(self) -> None:
        """Give the terminal to the group that waits for it. Call this several times a second."""
        if self._sentinel.was_suspended():
            self._job_waits = True
        if self._own_group_waits:
            self._take_back()
        elif self._job_waits and self._may_give_to_job():
            self._give_to_job()
        elif self._job_waits:
            self._ask_for_fg_once()

    def has_sent_ctrl_c(self) -> bool:
        """Return whether the job's group received SIGINT. Call this only after the job's end."""
        return self._sentinel.was_interrupted()

    def close(self) -> None:
        self._sentinel.kill()
        self._take_back()
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        os.close(self._descriptor)

    def _on_own_group_suspended(self, *_reason: object) -> None:
        self._own_group_waits = True

    def _ask_for_fg_once(self) -> None:
        if not self._has_asked_for_fg:
            self._has_asked_for_fg = True
            output.write_message("cloudctl: The command cannot go on without the terminal. Resume it with fg.")

    def _may_give_to_job(self) -> bool:
        """While cloudctl runs in the background, the terminal is the shell's, not ours to give."""
        return self._foreground() in (os.getpgrp(), self._job_group)

    def _give_to_job(self) -> None:
        self._was_given_to_job = True
        self._job_waits = False
        self._set_foreground(self._job_group)
        keeper.signal_group(self._job_group, signal.SIGCONT)

    def _job_has_terminal(self) -> bool:
        foreground = self._foreground()
        if not self._was_given_to_job or foreground is None:
            return False
        # A job that is a shell gives the terminal to the process groups that it creates, and may
        # exit without taking it back. That leaves an empty group in the foreground.
        return foreground == self._job_group or _is_empty(foreground)

    def _take_back(self) -> None:
        """Take the terminal from the job, and resume cloudctl's group if it was suspended."""
        if self._job_has_terminal():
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
        """A process in the background may do this only while it blocks SIGTTOU."""
        previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTTOU})
        try:
            with suppress(OSError):  # The terminal was closed, or the group has ended.
                os.tcsetpgrp(self._descriptor, group)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)


def _is_empty(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return False
