"""Makes sure that stdout and stderr exist, and accept any character.

If a file descriptor is closed, Python sets its stream to None. Then some code fails, and other code silently writes nothing.
"""

from __future__ import annotations

import errno
import io
import sys
from contextlib import suppress
from typing import Any


def make_ready() -> None:
    """Replace closed streams. Make both streams escape any character that they cannot encode.

    Writing to a closed stdout then raises OSError. Messages to a closed stderr are dropped.
    """
    if sys.stdout is None:
        sys.stdout = _text_stream(_ClosedStdout())
    if sys.stderr is None:
        sys.stderr = _text_stream(_Discard())
    for stream in (sys.stdout, sys.stderr):
        # Old Windows code pages lack many characters. Escape those instead of failing.
        with suppress(AttributeError, ValueError):
            stream.reconfigure(errors="backslashreplace")  # type: ignore[union-attr]  # Only some kinds of TextIO have it.


def is_interactive() -> bool:
    """Return whether a person can answer on stdin."""
    if sys.stdin is None or not sys.stdin.isatty():
        return False
    if sys.platform == "win32":
        import ctypes
        import msvcrt

        # isatty() is true for every character device, even for NUL. Only a console has a mode.
        with suppress(OSError):
            handle = ctypes.c_void_p(msvcrt.get_osfhandle(sys.stdin.fileno()))
            return bool(ctypes.windll.kernel32.GetConsoleMode(handle, ctypes.byref(ctypes.c_ulong())))
    return True


def _text_stream(stream: io.RawIOBase) -> io.TextIOWrapper[Any]:
    # Not buffered, so that the caller gets an error at once.
    return io.TextIOWrapper(stream, "utf-8", write_through=True)


class _ClosedStdout(io.RawIOBase):
    """Raises an error for every write."""

    def writable(self) -> bool:
        """Return True."""
        return True

    def write(self, data: Any) -> int:
        """Raise OSError."""
        raise OSError(errno.EBADF, "stdout is closed; to discard the result, use > /dev/null")


class _Discard(io.RawIOBase):
    """Discards all data."""

    def writable(self) -> bool:
        """Return True."""
        return True

    def write(self, data: Any) -> int:
        """Return the length of the data, as if it had been written."""
        return len(data)
