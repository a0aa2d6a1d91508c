"""Writes files that only their owner can read, because they may contain secrets."""

from __future__ import annotations

import errno
import os
import sys
from contextlib import suppress

from minicloud.common.system.held_files import when_released


def replace_private(file: str, data: bytes) -> None:
    """Replace a file atomically and durably. A symbolic link is followed. Raises OSError."""
    if not os.path.basename(file):
        raise OSError("expected the name of a file")
    file = os.path.realpath(file)
    part = f"{file}.{os.urandom(4).hex()}.part"  # Several processes may write the file at once.
    descriptor = create_private(part)
    try:
        with open(descriptor, "wb") as stream:
            stream.write(data)
            stream.flush()
            os.fsync(descriptor)
        when_released(lambda: os.replace(part, file))
    except BaseException:
        with suppress(OSError):
            when_released(lambda: os.unlink(part))
        raise
    sync_folder(os.path.dirname(file))


def create_private(path: str) -> int:
    """Create a file that only this user can read, and return its descriptor.

    Raises OSError, also if the file exists.
    """
    if sys.platform == "win32":
        from minicloud.common.system.windows_files import create_private

        return create_private(path)
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)


def sync_folder(folder: str) -> None:
    """Sync a folder to disk, so that a power loss cannot undo a rename in it. Raises OSError."""
    try:
        descriptor = os.open(folder, os.O_RDONLY)
    except PermissionError:
        # Windows cannot open a folder. On other systems, the user may be allowed to write to the
        # folder, but not to read it.
        return
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some network file systems cannot sync a folder
            raise
    finally:
        os.close(descriptor)
