"""The rule that keeps a prefix from reaching the neighbours of its folder.

A prefix is *open-ended* if it ends in a letter or a digit. Whoever writes ``shop`` usually means
the folder ``shop/``, but that prefix also matches ``shopping/cart``, which is a *neighbour*.
Prefixes such as ``shop/``, ``session:`` and ``job-`` have no neighbours.

- A request that acts on existing keys is refused if it would reach a neighbour.
- A request that also concerns later keys is refused if its prefix is open-ended.
- An undo and a merge are refused if their prefix is empty, as from a variable that was not set.

The option ``raw_prefix`` turns these checks off.
"""

from __future__ import annotations

from collections.abc import Iterable


def is_open_ended(prefix: str) -> bool:
    return prefix[-1:].isalnum()


def folder_of(key: str) -> str:
    """Treat a key as a folder: ``app`` gives ``app/``, but ``app/`` and ``db.`` do not change."""
    return key + "/" if is_open_ended(key) else key


def neighbour_problem(prefix: str, keys: Iterable[str], option: str) -> str | None:
    """Return why an action must not use ``prefix``, or None if none of ``keys`` is its neighbour.

    ``option`` is how the user spells ``raw_prefix``.
    """
    folder = folder_of(prefix)
    for key in keys:
        if key.startswith(prefix) and key != prefix and not key.startswith(folder):
            return f"The prefix {prefix!r} also matches {key!r}. {_advice(prefix, option)}"
    return None


def open_end_problem(prefix: str, option: str) -> str | None:
    """Return why ``prefix`` must not be used for keys that do not exist yet, or None if it may.

    ``option`` is how the user spells ``raw_prefix``.
    """
    if not is_open_ended(prefix):
        return None
    return f"The prefix {prefix!r} ends in a letter or a digit, so it is not a folder. {_advice(prefix, option)}"


def empty_prefix_problem(option: str) -> str:
    return f"The prefix is empty, so it matches all keys. Pass a folder, such as 'shop/'. For all keys, add {option}."


def _advice(prefix: str, option: str) -> str:
    return f"For the folder, write {folder_of(prefix)!r}. If you mean exactly this prefix, add {option}."
