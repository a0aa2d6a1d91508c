"""Opens the files that a command reads and writes."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import BinaryIO

import click


def open_input(file: str) -> AbstractContextManager[BinaryIO]:
    """Open a file, or stdin for ``-``. Raises click.UsageError if that is not possible."""
    if file == "-":
        if sys.stdin is None:  # The file descriptor is closed.
            raise click.UsageError("stdin is closed; give a file instead of -")
        return nullcontext(sys.stdin.buffer)
    try:
        return open(file, "rb")
    except OSError as error:
        raise unreadable(file, error) from None


def unreadable(file: str, error: OSError) -> click.UsageError:
    """Return the error for an input file that cannot be read."""
    return click.UsageError(f"cannot read {file!r}: {error.strerror or error}")


@contextmanager
def open_output(file: str) -> Iterator[BinaryIO]:
    """Open a file, or stdout for ``-``. The file appears under its name only when it is complete and on disk.

    Values may be secret, so only the owner can read the file. Pipes and devices are written directly. Symbolic links are followed.
    """
    if file == "-":
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    if os.path.exists(file) and not os.path.isfile(file):
        try:
            stream = open(file, "wb")  # noqa: SIM115 - closed below
        except OSError as error:
            raise click.UsageError(f"cannot write {file!r}: {error.strerror or error}") from None
        with stream:
            yield stream
        return
    from tempfile import mkstemp

    file = os.path.realpath(file)
    folder, name = os.path.split(file)
    try:
        # Two backups may run at once, so each needs its own temporary file.
        descriptor, part = mkstemp(".part", f"{name}.", folder)
    except OSError as error:
        raise click.UsageError(f"cannot write {file!r}: {error.strerror or error}") from None
    try:
        with open(descriptor, "wb") as stream:
            yield stream
            stream.flush()
            os.fsync(stream.fileno())
        os.replace(part, file)
    except BaseException:
        with suppress(OSError):
            os.unlink(part)
        raise
    _sync_folder(folder)


def _sync_folder(folder: str) -> None:
    """Return when the names in a folder are on disk. Until then, a power loss could undo a rename. Raises OSError."""
    try:
        descriptor = os.open(folder, os.O_RDONLY)
    except (
        PermissionError
    ):  # Windows opens no folders; elsewhere, the user may be allowed to write to it, but not to list it
        return
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some network file systems cannot sync a folder
            raise
    finally:
        os.close(descriptor)
