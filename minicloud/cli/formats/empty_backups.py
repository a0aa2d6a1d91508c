"""Keeps a good backup from being overwritten by an empty one.

A node that starts in the wrong folder creates an empty cluster, and its nightly backup succeeds.
Running programs soon put locks and expiring keys there, so only permanent keys count.
"""

from __future__ import annotations

import os

from minicloud.backups.format import read_object
from minicloud.cli.display.output import write_message
from minicloud.common.system.held_files import when_released
from minicloud.common.text import printable
from minicloud.parsing.text import BadInput, TextFile


def keep_good_backup(new_file: str, old_file: str) -> None:
    """Give ``old_file`` another name, and warn, if only it has permanent keys. Raises OSError."""
    if not os.path.exists(old_file) or _has_permanent_key(new_file):
        return
    try:
        if not _has_permanent_key(old_file):
            return
        reason = "has some"
    except (OSError, BadInput):  # For example, it belongs to another user, or is compressed.
        reason = "cannot be checked"
    kept = f"{old_file}.kept-{os.urandom(4).hex()}"
    try:
        os.link(old_file, kept)  # Unlike a rename, this leaves no moment without the usual file.
    except OSError:  # Some file systems have no hard links.
        when_released(lambda: os.rename(old_file, kept))
    write_message(
        "Warning: this backup has no permanent keys. Has the cluster lost its data, or is it the wrong one? "
        f"The earlier file {reason}, so it was kept as {printable(kept)}"
    )


def _has_permanent_key(file: str) -> bool:
    """Read up to the first permanent key.

    The checksum is ignored: a damaged backup is better than none. Raises OSError and BadInput.
    """
    with open(file, "rb") as stream:
        return any(_is_permanent_key(line) for batch in TextFile(stream).batches() for line in batch)


def _is_permanent_key(line: bytes) -> bool:
    entry = read_object(line)
    return "key" in entry and not entry.get("expires_in") and not entry.get("lease")
