"""Asks for a value on the terminal without showing it, for ``put --prompt``."""

from __future__ import annotations

import getpass
import os
import sys

import click

from minicloud.cli.display import output
from minicloud.common.text import printable

_LINUX_LINE_BYTES = 4095
"""A Linux terminal silently cuts a longer line to this length."""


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
    if sys.platform == "linux" and len(value) >= _LINUX_LINE_BYTES:
        raise click.ClickException("the value is too long for a terminal, so give it as @FILE. Nothing was stored.")
    return value
