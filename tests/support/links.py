"""Symbolic links, where the system has them."""

from contextlib import suppress
from pathlib import Path

import pytest


def link_or_skip(link: Path, target: Path) -> None:
    """Make a symbolic link, or skip the test."""
    with suppress(OSError):
        link.symlink_to(target, target_is_directory=target.is_dir())
    if not link.is_symlink():
        pytest.skip("needs symbolic links: Windows allows them only to some users, and Wine only pretends to make them")
