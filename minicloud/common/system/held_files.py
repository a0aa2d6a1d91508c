"""Retries a file operation while another program has the file open.

Windows refuses to replace, rename or delete an open file, or to rename a folder that contains an
open file. Virus scanners and sync clients briefly open every file that has changed, so this error
is usually transient.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import TypeVar

BRIEF_WAIT_S = 1.0  # long enough for a virus scanner to read a small file

# Long enough for a sync client or a backup tool. Other systems than Windows report an open file as
# a PermissionError only in a folder that is shared from Windows, so a missing permission is the far
# more likely cause.
LONG_WAIT_S = 60.0 if sys.platform == "win32" else BRIEF_WAIT_S

_FIRST_PAUSE_S = 0.001
_LONGEST_PAUSE_S = 0.25

_Result = TypeVar("_Result")


def when_released(change: Callable[[], _Result], wait_s: float = LONG_WAIT_S) -> _Result:
    """Retry ``change`` while it raises PermissionError. After ``wait_s``, raise that error."""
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
