"""Remembers Ctrl+C, so that cloudctl can die of it once it has cleaned up.

A shell ends its script at Ctrl+C only if the command has died of SIGINT. A command that exits, even
with 130, says that it has handled the key, and the script goes on with its next line.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from typing import NoReturn

_has_come = False
_has_missed_own_group = False


def listen() -> None:
    """Make SIGINT be remembered, unless it is ignored, as in the background of a script."""
    if signal.getsignal(signal.SIGINT) is not signal.SIG_IGN:
        signal.signal(signal.SIGINT, interrupt)


def interrupt(number: int, frame: object) -> NoReturn:
    """Handle a signal by raising KeyboardInterrupt."""
    note(number, frame)
    raise KeyboardInterrupt


def note(number: int, _frame: object = None) -> None:
    """Handle a signal by remembering it, if it is SIGINT."""
    global _has_come
    _has_come |= number == signal.SIGINT


def note_for_own_group() -> None:
    """Remember a Ctrl+C that only a job has got, because it had the terminal. Our caller must get it, too."""
    global _has_come, _has_missed_own_group
    _has_come = _has_missed_own_group = True


def has_come() -> bool:
    """Return whether there is a SIGINT to die of."""
    return _has_come


def forget() -> None:
    """Let cloudctl exit as usual: the SIGINT has done all that it was meant to."""
    global _has_come, _has_missed_own_group
    _has_come = _has_missed_own_group = False


def die() -> None:
    """End the process by SIGINT. This returns on Windows, and in process 1, which its own signals cannot kill."""
    if sys.platform == "win32":
        return
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with suppress(OSError, ValueError):  # Ctrl+C has ended the reader of a pipe, too.
            stream.flush()
    if _has_missed_own_group:
        os.killpg(0, signal.SIGINT)
    signal.raise_signal(signal.SIGINT)
