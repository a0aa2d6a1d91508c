"""Records Ctrl+C, so that cloudctl can terminate itself with SIGINT after it has cleaned up.

On Ctrl+C, a shell aborts its script only if the running command was killed by SIGINT. If the
command exits normally, even with status 130, the shell assumes that the command has handled the
Ctrl+C, and continues with the script's next line.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from typing import NoReturn

_was_interrupted = False
_must_signal_own_group = False


def listen() -> None:
    """Install the handler for SIGINT, unless it is ignored, as in a script's background job."""
    if signal.getsignal(signal.SIGINT) is not signal.SIG_IGN:
        signal.signal(signal.SIGINT, interrupt)


def interrupt(number: int, frame: object) -> NoReturn:
    note(number, frame)
    raise KeyboardInterrupt


def note(number: int, _frame: object = None) -> None:
    global _was_interrupted
    _was_interrupted |= number == signal.SIGINT


def note_for_own_group() -> None:
    """Record a Ctrl+C that reached only our child, whose process group was in the foreground.

    ``die`` then signals our whole process group, so that the calling script gets the SIGINT, too.
    """
    global _was_interrupted, _must_signal_own_group
    _was_interrupted = _must_signal_own_group = True


def has_come() -> bool:
    return _was_interrupted


def forget() -> None:
    """Discard the recorded SIGINT, because it was fully handled. cloudctl then exits normally."""
    global _was_interrupted, _must_signal_own_group
    _was_interrupted = _must_signal_own_group = False


def die() -> None:
    """Terminate this process with SIGINT. This returns instead on Windows, and for PID 1."""
    # PID 1 cannot be killed by its own signals.
    if sys.platform == "win32":
        return
    from minicloud.common.system.background_writer import wait_for_last_lines

    signal.signal(signal.SIGINT, signal.SIG_DFL)
    for stream in filter(None, (sys.stdout, sys.stderr)):
        # Ctrl+C may also have killed the process that reads our output.
        with suppress(OSError, ValueError):
            stream.flush()
    wait_for_last_lines()
    if _must_signal_own_group:
        os.killpg(0, signal.SIGINT)
    signal.raise_signal(signal.SIGINT)
