"""Decides which keys belong to a model."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from minicloud.client.settings.matching import Entry, is_taken
from minicloud.client.settings.shapes import Shape


def expiring_hints(model: Shape, prefixes: Sequence[str], temporary_keys: Iterable[str]) -> list[str]:
    """Return a sentence for each key that would set a field if it did not expire."""
    hints = []
    for key in sorted(temporary_keys):
        names = [key.removeprefix(prefix).removeprefix("/") for prefix in prefixes if key.startswith(prefix)]
        if any(is_taken(model, Entry(key=key, layer=0, rest=name, value="")) for name in names):
            hints.append(f"{key!r} is ignored, because it expires")
    return hints
