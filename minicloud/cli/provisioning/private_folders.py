"""Creates folders for secrets. Each gets a ``.gitignore``, in case it is in a git repository."""

from __future__ import annotations

from pathlib import Path

from minicloud.cli.formats.files import open_output

IGNORE_FILE = ".gitignore"
IGNORE_ALL = b"# Written by cloudctl, because this folder has secrets.\n*\n"


def make_private_folder(path: Path) -> None:
    """Create a folder that only its owner can enter, and that git ignores. Raises OSError.

    An existing folder keeps its permissions. It gets a ``.gitignore`` only if it is empty, because
    git must not start to ignore the user's own files.
    """
    path.mkdir(0o700, parents=True, exist_ok=True)
    if not any(path.iterdir()):
        with open_output(str(path / IGNORE_FILE)) as file:
            file.write(IGNORE_ALL)
