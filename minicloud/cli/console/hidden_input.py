"""Asks for a value on the terminal without showing it, for ``put --prompt``.

``getpass`` does not suffice. It returns the first line of a pasted text and leaves the other lines
to the shell. On Windows, it also turns an arrow key into two letters.
"""

from __future__ import annotations

import os
import re
import sys
from typing import BinaryIO

import click

from minicloud.cli.display import output
from minicloud.common.text import printable

# A paste has ended once nothing has arrived for this long after its first line. Over a network, the
# lines of one paste can arrive tens of milliseconds apart.
PASTE_PAUSE_S = 0.5

_LINUX_LINE_BYTES = 4095  # A Linux terminal silently cuts a longer line to this length.

# Any control character except the tab. A hidden prompt receives these from keys that it does not
# handle. For example, Ctrl+V types 0x16 in a terminal that does not paste with that key.
_CONTROL_CHARACTER = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")


def ask_for_value(key: str) -> bytes:
    """Return the line that the user types, without its line end. Raises click.ClickException."""
    if not output.is_interactive():
        raise click.UsageError("--prompt needs a terminal; in a script, pass - for stdin, or @FILE")
    try:
        typed = read_hidden(f"Value for {printable(key)} (not shown): ")
    except UnicodeError:
        raise click.ClickException("the value is not text in the terminal's encoding. Nothing was stored.") from None
    value = os.fsencode(typed.rstrip("\r\n"))
    if b"\n" in value or b"\r" in value:
        raise click.ClickException(
            "the value has several lines, but --prompt takes only one. "
            "Save it in a file, and run: cloudctl put KEY '@FILE'. Nothing was stored."
        )
    if not value:
        raise click.ClickException("the value is empty. Nothing was stored.")
    if _CONTROL_CHARACTER.search(value):
        raise click.ClickException(
            "the value has a control character, as from Ctrl+V or an arrow key. "
            "To paste, use a right click or the terminal's menu. Nothing was stored."
        )
    if sys.platform == "linux" and len(value) >= _LINUX_LINE_BYTES:
        raise click.ClickException("the value is too long for a terminal, so pass it as @FILE. Nothing was stored.")
    return value


if sys.platform == "win32":

    def read_hidden(question: str) -> str:
        """Return a line, and all that follows it without a pause. Raises UnicodeError."""
        from minicloud.cli.console.windows_console import Console, read_text

        console = Console()
        console.write(question)
        try:
            return read_text(console.next_event, PASTE_PAUSE_S)
        finally:
            console.write("\r\n")

else:
    import termios
    import tty

    def read_hidden(question: str) -> str:
        """Return a line, and all that follows it without a pause. Raises UnicodeError."""
        encoding = sys.getfilesystemencoding()
        with _open_terminal() as terminal:
            original = termios.tcgetattr(terminal)
            try:
                _hide_input(terminal)
                terminal.write(question.encode(encoding, "backslashreplace"))
                typed = terminal.readline()
                typed += _read_until_pause(terminal)
            finally:
                termios.tcsetattr(terminal, termios.TCSAFLUSH, original)
                terminal.write(b"\n")
        return typed.decode(encoding)

    def _open_terminal() -> BinaryIO:
        """Open the terminal itself, so that the question shows even if stderr is redirected."""
        try:
            return open("/dev/tty", "r+b", buffering=0)
        except OSError:  # The process has no controlling terminal, as under ``su -c``.
            return open(os.dup(sys.stdin.fileno()), "r+b", buffering=0)

    def _hide_input(terminal: BinaryIO) -> None:
        """Turn the echo off. The terminal still handles Backspace, and delivers whole lines."""
        mode = termios.tcgetattr(terminal)
        mode[tty.IFLAG] |= termios.ICRNL
        mode[tty.LFLAG] |= termios.ICANON
        mode[tty.LFLAG] &= ~termios.ECHO
        termios.tcsetattr(terminal, termios.TCSAFLUSH, mode)

    def _read_until_pause(terminal: BinaryIO) -> bytes:
        """Read the rest of a paste, including a last line that has no line end."""
        mode = termios.tcgetattr(terminal)
        mode[tty.LFLAG] &= ~termios.ICANON
        # With these two settings, a read returns nothing after a pause, as at the end of a file.
        mode[tty.CC][termios.VMIN] = 0
        mode[tty.CC][termios.VTIME] = round(PASTE_PAUSE_S * 10)
        termios.tcsetattr(terminal, termios.TCSANOW, mode)
        return terminal.read()
