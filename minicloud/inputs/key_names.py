"""What else a user may mean by the name of a key."""

from __future__ import annotations


def folder_of(key: str) -> str:
    """Return how the keys under a name begin: ``app/`` for ``app`` and ``app/``, and ``db.`` for ``db.``."""
    return key + "/" if key[-1:].isalnum() else key
