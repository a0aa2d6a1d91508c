"""Starts and controls a program through a keeper. For POSIX systems only.

The *keeper* (see ``keeper.py``) is a helper process that starts the program, tracks all its
descendants, and kills them if cloudctl dies. The *first process* is the one that the keeper starts.
"""

from __future__ import annotations

import errno
import marshal
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress

from minicloud.cli.processes import keeper

assert sys.platform != "win32"


class KeptProgram:
    """A program and all its descendants.

    Until ``release`` is called, they are killed if this process dies. Raises OSError if the program
    cannot be started.
    """

    def __init__(self, program: Sequence[str], *, env: Mapping[str, str]) -> None:
        # The return code of the first process, as in ``subprocess``. None while it runs.
        self.return_code: int | None = None
        self._start_keeper()
        # Send the arguments and the environment as bytes through the pipe. If the keeper inherited
        # them, its Python could add variables, or decode them with another encoding.
        arguments = [os.fsencode(each) for each in program]
        environment = {os.fsencode(name): os.fsencode(text) for name, text in env.items()}
        with suppress(BrokenPipeError):
            marshal.dump((arguments, environment), self._orders)
            self._orders.flush()
        started = self._next_report()
        if started is None or started < 0:
            self.release()
            error = errno.ECHILD if started is None else -started
            raise OSError(error, os.strerror(error))
        self.pid = started  # The id of the first process, and of its process group.

    def wait(self) -> int:
        code = self._next_report()
        # Somebody has killed the keeper. We can no longer tell when the job ends, so kill it.
        if code is None:
            keeper.signal_tree(self.pid, self.pid, signal.SIGKILL)
            code = -signal.SIGKILL
        self.return_code = code
        return code

    def is_first_running(self) -> bool:
        """``return_code`` alone is not enough.

        If cloudctl has been stalled, the thread in ``wait`` may not have read the keeper's report
        yet.
        """
        try:
            os.kill(self.pid, 0)
        except ProcessLookupError:
            return False
        except PermissionError:  # The process exists, but now runs as another user.
            pass
        return self.return_code is None

    def has_processes(self) -> bool:
        """Call this only after ``wait`` has returned."""
        os.set_blocking(self._reports.fileno(), False)
        return self._reports.read(1) is None or keeper.signal_group(self.pid, 0)

    def signal_first(self, number: int) -> None:
        if self.return_code is None:
            # The process has just ended, or now runs as another user.
            with suppress(ProcessLookupError, PermissionError):
                os.kill(self.pid, number)

    def signal_group(self, number: int) -> None:
        keeper.signal_group(self.pid, number)

    def signal_all(self, number: int, *, skips_group: bool = False) -> None:
        keeper.signal_tree(self._keeper.pid, self.pid, number, skips_group=skips_group)

    def kill(self) -> None:
        """Kill all processes. The keeper repeats SIGKILL until none is left."""
        self.signal_all(signal.SIGKILL)
        self._close_orders()

    def release(self) -> None:
        """Stop the keeper, so that any remaining processes keep running after cloudctl exits."""
        self._keeper.kill()
        self._keeper.wait()
        self._close_orders()
        self._reports.close()

    def _start_keeper(self) -> None:
        their_orders, orders = os.pipe()
        reports, their_reports = os.pipe()
        self._orders = open(orders, "wb")  # noqa: SIM115 - open until the release
        self._reports = open(reports, "rb", buffering=0)  # noqa: SIM115
        theirs = (their_orders, their_reports)
        try:
            for descriptor in theirs:
                os.set_inheritable(descriptor, True)
            # ``close_fds=False`` passes on only the files that cloudctl itself inherited, because
            # Python opens its own files as non-inheritable. The keeper gets its own process group,
            # so that it survives a SIGKILL that is sent to our group. It stays in our session,
            # because the job needs our terminal.
            self._keeper = subprocess.Popen(
                [sys.executable, "-I", "-S", keeper.__file__, *map(str, theirs)], close_fds=False, process_group=0
            )
        finally:
            for descriptor in theirs:
                os.close(descriptor)

    def _next_report(self) -> int | None:
        report = self._reports.read(keeper.REPORT.size)
        return keeper.REPORT.unpack(report)[0] if report else None

    def _close_orders(self) -> None:
        with suppress(BrokenPipeError):
            self._orders.close()
