"""Reads hidden input from the key events of a Windows console.

``msvcrt.getwch`` reports an arrow key as "à" and a letter, which a user can also type. Only the
events tell the two apart. The console does not echo what is read in this way.
"""

from __future__ import annotations

import ctypes
import struct
import sys
import time
from collections.abc import Callable
from math import inf

from attrs import frozen

# Windows' ``INPUT_RECORD`` with a ``KEY_EVENT_RECORD``, without the scan code.
_INPUT_RECORD = struct.Struct("<HxxiHHxxHI")

_KEY_EVENT = 1
_ALT_KEY = 0x12
_ALT_IS_HELD = 0x1 | 0x2

# The virtual-key codes of Page Up, Page Down, End, Home, the four arrows, and Delete.
_EDITING_KEYS = frozenset({*range(0x21, 0x29), 0x2E})

_WAIT_MS = 50  # Python handles Ctrl+C only between two waits.

_ESCAPE = "\x1b"
_CTRL_C = "\x03"


@frozen
class Event:
    """An event of the console. All fields but ``kind`` have a meaning only for a key."""

    kind: int
    is_down: int
    repeats: int
    key: int  # the virtual-key code
    character: int  # a UTF-16 code unit, or 0
    modifiers: int

    @property
    def text(self) -> str:
        """What the event types. An editing key types an escape character, as on other systems."""
        if self.kind != _KEY_EVENT:
            return ""
        # A character that is entered as Alt and a number arrives when Alt is released. The classic
        # console also pastes in this way the characters that the keyboard lacks.
        if self.character and (self.is_down or self.key == _ALT_KEY):
            return chr(self.character) * max(self.repeats, 1)
        if self.is_down and self.key in _EDITING_KEYS and not self.modifiers & _ALT_IS_HELD:
            return _ESCAPE
        return ""


def read_text(next_event: Callable[[], Event | None], pause_s: float) -> str:
    """Return a line, and all that follows it until a pause.

    Raises UnicodeError. ``next_event`` returns None if no event has come for a moment.
    """
    typed = []
    ends_at_s = inf
    while (event := next_event()) or time.monotonic() < ends_at_s:
        text = event.text if event else ""
        if _CTRL_C in text:
            raise KeyboardInterrupt
        typed.append(text)
        has_line = ends_at_s < inf or "\r" in text or "\n" in text
        if text and has_line:
            ends_at_s = time.monotonic() + pause_s
    # The console delivers a character such as an emoji as two surrogates. Join them.
    joined = "".join(typed).encode("utf-16-le", "surrogatepass").decode("utf-16-le")
    return _apply_backspaces(joined)


def _apply_backspaces(text: str) -> str:
    """Let each backspace delete a character, but not a line end or the trace of an editing key."""
    kept: list[str] = []
    for character in text:
        if character != "\b":
            kept.append(character)
        elif kept and kept[-1] not in ("\r", "\n", _ESCAPE):
            kept.pop()
    return "".join(kept)


if sys.platform == "win32":
    import msvcrt

    class Console:
        def __init__(self) -> None:
            self._kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
            self._input = ctypes.c_void_p(msvcrt.get_osfhandle(sys.stdin.fileno()))

        def write(self, text: str) -> None:
            """Show text, even if stdout and stderr are redirected."""
            for character in text:
                msvcrt.putwch(character)

        def next_event(self) -> Event | None:
            """Return None if no event comes within a moment. Raises OSError."""
            wait_timeout = 0x102
            if self._kernel32.WaitForSingleObject(self._input, _WAIT_MS) == wait_timeout:
                return None
            record = ctypes.create_string_buffer(_INPUT_RECORD.size)
            count = ctypes.c_ulong()
            if not self._kernel32.ReadConsoleInputW(self._input, record, 1, ctypes.byref(count)):
                raise ctypes.WinError(ctypes.get_last_error())
            return Event(*_INPUT_RECORD.unpack(record.raw))
