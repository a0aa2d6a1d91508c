"""Records Ctrl+C, so that cloudctl can terminate itself with SIGINT after it has cleaned up.

On Ctrl+C, a shell aborts its script only if the running command was killed by SIGINT. If the
command exits normally, even with status 130, the shell assumes that the command has handled the
key, and continues with the script's next line.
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
    """Handle a signal by raising KeyboardInterrupt."""
    note(number, frame)
    raise KeyboardInterrupt


def note(number: int, _frame: object = None) -> None:
    """Handle a signal by remembering it, if it is SIGINT."""
    global _was_interrupted
    _was_interrupted |= number == signal.SIGINT


def note_for_own_group() -> None:
    """Record a Ctrl+C that only a job received, because the job had the terminal.

    ``die`` then signals our whole process group, so that the calling script gets the SIGINT, too.
    """
    global _was_interrupted, _must_signal_own_group
    _was_interrupted = _must_signal_own_group = True


def has_come() -> bool:
    """Return whether a SIGINT was recorded."""
    return _was_interrupted


def forget() -> None:
    """Discard the recorded SIGINT, because it was fully handled. cloudctl then exits normally."""
    global _was_interrupted, _must_signal_own_group
    _was_interrupted = _must_signal_own_group = False


def die() -> None:
    """Terminate this process with SIGINT.

    The call returns on Windows. It also returns if we are process 1, which its own signals cannot
    kill.
    """
    if sys.platform == "win32":
        return
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with suppress(OSError, ValueError):  # Ctrl+C has ended the reader of a pipe, too.
            stream.flush()
    if _must_signal_own_group:
        os.killpg(0, signal.SIGINT)
    signal.raise_signal(signal.SIGINT)
