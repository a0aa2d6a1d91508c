"""Replaces the cloudctl process with another program, as ``exec`` does.

The program takes over cloudctl's terminal, receives its signals, and determines the exit status.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Mapping, Sequence

from minicloud.cli.processes import programs

if sys.platform == "win32":
    from minicloud.cli.reactor_thread import in_thread, wait

    def replace_with(program: Sequence[str], environment: Mapping[str, str]) -> int:
        """Windows cannot replace a process.

        So cloudctl waits for the program's status, and the program dies if cloudctl is killed.
        Raises click.ClickException.
        """
        # Ignore Ctrl+C and Ctrl+Break. The console also sends them to the program, which decides
        # how to react.
        for number in (signal.SIGINT, signal.SIGBREAK):
            signal.signal(number, lambda *_: None)
        started = programs.start(programs.Tethered, program, environment)
        status = wait(in_thread(started.process.wait))
        started.release()
        return status

else:

    def replace_with(program: Sequence[str], environment: Mapping[str, str]) -> int:
        """Become the program, and never return. Raises click.ClickException."""
        # Restore the default handlers. If a signal arrived just before the exec, Python would not
        # get to run its own handler, and the signal would be lost.
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, signal.SIG_DFL)
        # Python ignores these signals, and the program would inherit that. So restore the defaults.
        for number in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, signal.SIG_DFL)
        return programs.start(_execute, program, environment)

    def _execute(program: Sequence[str], *, env: Mapping[str, str]) -> int:
        os.execve(program[0], list(program), env)
