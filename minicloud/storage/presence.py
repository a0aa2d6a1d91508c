"""Tells whether a folder has a store, without opening the store."""

from __future__ import annotations

from pathlib import Path

from minicloud.common.system.folder_pointers import INNER_POINTER, find_pointer
from minicloud.storage.fs.real_files import RealFiles
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.identity import IDENTITY_FILE
from minicloud.storage.snapshots import snapshot_paths
from minicloud.storage.wal.segment import segment_numbers


def leads_to_store(configured: Path) -> bool:
    """Return whether a folder has a store, or a pointer to one."""
    return find_pointer(configured, holds_store) is not None or holds_store(configured)


def holds_store(folder: Path) -> bool:
    """Return whether a folder has any file of a store. A damaged store counts, too."""
    files = RealFiles(folder)
    try:
        if files.has(IDENTITY_FILE) or files.has(HARD_STATE_FILE):
            return True
        # A pointer may take the place of the snapshots. Systems differ in the error for listing it.
        return bool(segment_numbers(files) or (not (folder / INNER_POINTER).is_file() and snapshot_paths(files)))
    except NotADirectoryError:
        return False
    except OSError:  # We may not look into the folder, so we must not pass over it.
        return True
