"""Asks for a value on the terminal without showing it, for ``put --prompt``."""

from __future__ import annotations

import getpass
import os
import re
import sys

import click

from minicloud.cli.display import output
from minicloud.common.text import printable

_LINUX_LINE_BYTES = 4095
"""A Linux terminal silently cuts a longer line to this length."""

_CONTROL_CHARACTER = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")
"""Any control character except the tab. A hidden prompt receives these from keys that it does not
handle. For example, Ctrl+V in the classic console of Windows types 0x16 instead of pasting.
"""


def ask_for_value(key: str) -> bytes:
    """Return the line that the user types, without its line end. Raises click.ClickException."""
    if not output.is_interactive():
        raise click.UsageError("--prompt needs a terminal; in a script, give - for stdin, or @FILE")
    try:
        typed = getpass.getpass(f"Value for {printable(key)} (not shown): ")
        if sys.platform == "win32":
            # The console delivers a character such as an emoji as two surrogates. Join them.
            typed = typed.encode("utf-16", "surrogatepass").decode("utf-16")
        value = os.fsencode(typed)
    except EOFError:
        value = b""
    except UnicodeError:
        raise click.ClickException("the value is not text in the terminal's encoding. Nothing was stored.") from None
    if not value:
        raise click.ClickException("the value is empty. Nothing was stored.")
    if _CONTROL_CHARACTER.search(value):
        raise click.ClickException(
            "the value has a control character, as from Ctrl+V or an arrow key. "
            "To paste, use a right click or the terminal's menu. Nothing was stored."
        )
    if sys.platform == "linux" and len(value) >= _LINUX_LINE_BYTES:
        raise click.ClickException("the value is too long for a terminal, so give it as @FILE. Nothing was stored.")
    return value
