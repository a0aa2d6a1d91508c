"""Keeps a random default, such as a signing key, for as long as the settings run."""

from __future__ import annotations

from typing import Any


class Generated:
    """The first results of the factories that give another text or UUID each time."""

    def __init__(self) -> None:
        self._values: dict[tuple[object, ...], Any] = {}
