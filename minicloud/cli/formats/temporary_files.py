"""A temporary file whose errors name the temporary folder.

A plain OSError would be blamed on the command's input or output.
"""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from typing import Any

import click


class TemporaryFile(tempfile.SpooledTemporaryFile[bytes]):
    """Holds the input of a command while it is checked, before anything is sent."""

    def write(self, data: Any) -> int:
        """Raises click.ClickException."""
        try:
            return super().write(data)
        except OSError as error:
            raise _explained(error) from None

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Write what is still buffered, and move. Raises click.ClickException."""
        try:
            return super().seek(offset, whence)
        except OSError as error:
            raise _explained(error) from None

    def __exit__(self, *details: Any) -> None:
        """After a failed write, closing tries to write the buffer again.

        Nobody needs it any more.
        """
        with suppress(OSError):
            self.close()


def _explained(error: OSError) -> click.ClickException:
    # ``tempdir`` is None if no folder is usable. The error then lists those that were tried.
    folder = f" {tempfile.tempdir}" if tempfile.tempdir else ""
    return click.ClickException(
        f"cannot write to the temporary directory{folder}: {error.strerror or error}. "
        "Set the variable TMPDIR to a directory with room for the whole input. Nothing was sent."
    )
