"""Finds the user's editor, and runs it.

``click.edit`` is of no use here: it deletes the file after a failure, and changes line ends.
"""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import click

from minicloud.cli import exits, interrupts
from minicloud.cli.processes import programs

RESCUE_S = 2.0
"""How long an editor may take to end by itself after a signal. A second signal could
interrupt it while it saves the user's text.
"""

_STDERR = 2


def find_editor() -> list[str]:
    """Return the editor's path and arguments. Raises click.ClickException."""
    default = "notepad" if sys.platform == "win32" else "vi"
    command = os.environ.get("VISUAL", "").strip() or os.environ.get("EDITOR", "").strip() or default
    try:
        return programs.locate(_words(command))
    except (ValueError, click.UsageError) as error:
        advice = "Name your editor in the variable VISUAL or EDITOR, such as 'nano' or 'code --wait'"
        raise click.ClickException(f"cannot start the editor: {str(error).rstrip('.')}. {advice}.") from None


def _words(command: str) -> list[str]:
    """Split a command as the user's shell would. Raises ValueError."""
    if shutil.which(command):  # a path with spaces, but without quotes
        return [command]
    if sys.platform == "win32":  # There, a backslash is an ordinary character.
        words = [word.strip("\"'") for word in shlex.split(command, posix=False)]
    else:
        words = shlex.split(command)
    return [os.path.expanduser(words[0]), *words[1:]]


def run_editor(editor: list[str], path: Path) -> None:
    """Wait until the editor ends. Raises click.ClickException if it fails, and KeyboardInterrupt."""
    # If the user redirects our result, the editor still needs the terminal.
    screen = None if sys.stdout.isatty() else _STDERR
    # Ctrl+C belongs to the editor, and Emacs even sends SIGINT for Ctrl+G. So it interrupts us only
    # if it ends the editor. Unlike SIG_IGN, a handler is not inherited. Notepad has its own window,
    # so on Windows, a Ctrl+C in the console is meant for us.
    own_handler = signal.getsignal(signal.SIGINT)
    if sys.platform != "win32":
        signal.signal(signal.SIGINT, lambda number, frame: None)
    try:
        status = _wait_for(programs.start(subprocess.Popen, [*editor, str(path)], os.environ, stdout=screen))
    finally:
        signal.signal(signal.SIGINT, own_handler)
    if programs.exit_status(status) == exits.INTERRUPTED:
        interrupts.interrupt(signal.SIGINT, None)
    if status:
        name = os.path.basename(editor[0])
        raise click.ClickException(
            f"the editor {name!r} ended with status {programs.exit_status(status)}. Nothing was changed."
        )


def _wait_for(process: subprocess.Popen[bytes]) -> int:
    try:
        return process.wait()
    except KeyboardInterrupt:
        # We are told to end, for example because the terminal was closed. End the editor first, so
        # that it cannot save after our last look at the file.
        with suppress(subprocess.TimeoutExpired):
            process.wait(RESCUE_S)
        process.terminate()
        process.wait()
        raise
