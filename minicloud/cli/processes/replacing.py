"""Replaces cloudctl with a program, which then has its exit status, signals and terminal."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Mapping, Sequence

from minicloud.cli.processes import programs

if sys.platform == "win32":
    from minicloud.cli.reactor_thread import in_thread, wait

    def replace_with(program: Sequence[str], environment: Mapping[str, str]) -> int:
        """Run the program, and return its status. Raises click.ClickException.

        Windows cannot replace a process. So cloudctl waits, and the program dies if cloudctl is killed.
        """
        # The console sends these to the program, too, which decides what they mean.
        for number in (signal.SIGINT, signal.SIGBREAK):
            signal.signal(number, lambda *_: None)
        started = programs.start(programs.Tethered, program, environment)
        status = wait(in_thread(started.process.wait))
        started.release()
        return status

else:

    def replace_with(program: Sequence[str], environment: Mapping[str, str]) -> int:
        """Become the program, and never return. Raises click.ClickException."""
        # A signal for one of Python's handlers would be lost if it came just before the exec.
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, signal.SIG_DFL)
        # Python ignores these, and a program inherits what is ignored.
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, signal.SIG_DFL)
        return programs.start(_execute, program, environment)

    def _execute(program: Sequence[str], *, env: Mapping[str, str]) -> int:
        os.execve(program[0], list(program), env)
