"""The two names of a copy, a move or a comparison. A name that ends with ``/`` is a folder."""

from __future__ import annotations

from typing import NamedTuple


class NamePair(NamedTuple):
    """Two keys, or two folders."""

    first: str
    second: str

    @property
    def are_folders(self) -> bool:
        return self.first.endswith("/")

    def counterpart(self, key: str) -> str:
        """Return a key's name on the other side: with ``a/`` and ``b/``, ``b/x`` gives ``a/x``."""
        if key == self.first or (self.are_folders and key.startswith(self.first)):
            return self.second + key.removeprefix(self.first)
        return self.first + key.removeprefix(self.second)


def mixed_pair_problem(first: str, second: str) -> str | None:
    """If only one of the names is a folder, return a message with the names probably meant."""
    if first.endswith("/") == second.endswith("/"):
        return None
    if first.endswith("/"):
        folder, key = first, second
        guesses = [(folder, key + "/")]
    else:
        key, folder = first, second
        guesses = [(key, name_in(folder, key)), (key + "/", folder)]
    meant = ", or ".join(f"{one!r} and {other!r}" for one, other in guesses if not overlap_problem(one, other))
    problem = f"{folder!r} is a folder, and {key!r} is a key. Pass two keys, or two folders that end with /."
    return f"{problem} Did you mean {meant}?" if meant else problem


def overlap_problem(source: str, target: str) -> str | None:
    """Return a message if the names are equal, or if one folder is inside the other."""
    if source == target:
        return f"The source and the target are both {source!r}. Pass the new name as the target."
    outer, inner = sorted((source, target), key=len)
    if not (outer.endswith("/") and inner.startswith(outer)):
        return None
    beside = f"{outer.removesuffix('/')}-{inner.removeprefix(outer)}"
    return (
        f"The folder {inner!r} is inside {outer!r}. "
        f"Choose a target outside of {outer!r}, such as {beside!r}. From there, you can move the keys to {target!r}."
    )


def name_in(folder: str, key: str) -> str:
    return folder + key.rpartition("/")[2]
