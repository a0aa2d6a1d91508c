"""Waits for a file that another program has open.

Windows does not replace, rename or delete such a file, nor rename a folder with one in it. Virus
scanners and sync clients open every file that has changed, so the error is transient.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import TypeVar

BRIEF_WAIT_S = 1.0
"""Enough for a virus scanner that reads a small file."""

LONG_WAIT_S = 60.0 if sys.platform == "win32" else BRIEF_WAIT_S
"""Enough for a sync client or a backup tool. Elsewhere, only a folder that Windows shares has this
trouble, and a missing permission is far more likely."""

_FIRST_PAUSE_S = 0.001
_LONGEST_PAUSE_S = 0.25

_Result = TypeVar("_Result")


def when_released(change: Callable[[], _Result], wait_s: float = LONG_WAIT_S) -> _Result:
    """Call ``change`` until it raises no PermissionError. After ``wait_s``, raise that error."""
    waited_s = 0.0
    pause_s = _FIRST_PAUSE_S
    while waited_s < wait_s:
        try:
            return change()
        except PermissionError:
            time.sleep(pause_s)
        waited_s += pause_s
        pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
    return change()
