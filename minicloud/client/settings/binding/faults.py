"""Explains why keys do not fit a model.

Any value may be a secret, and these messages go to logs, to the dashboard and to CI. The errors of
pydantic, msgspec and a program's own validators often quote the value. So a message consists only
of our own words, the names of keys, what the model declares, and a code.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from enum import Enum

from attrs import frozen

# What a program's validator may raise. Some call ``sys.exit``, as they usually run at the start.
REFUSALS = (Exception, SystemExit)

MAX_LISTED = 10  # A message names at most this many keys or choices in a row, and this many faults.


@frozen
class Fault:
    """One reason to refuse the keys, such as ``'shop/port': expected int (invalid)``."""

    keys: tuple[str, ...]  # Empty if the cause lies outside the cluster, such as in a BaseSettings' own ``.env`` file.
    text: str
    code: str
    # Whether any one of the keys may be the cause, because a check of a whole model has failed.
    is_ambiguous: bool = False
    is_type_error: bool = False  # Whether the model could not use the type of a value, rather than refused the value.


def explain(faults: Sequence[Fault], changed_keys: Collection[str] = ()) -> str:
    """``changed_keys`` differ from the last valid settings."""
    sentences = []
    for fault in faults:
        suspects = [key for key in fault.keys if fault.is_ambiguous and key in changed_keys]
        start = f"{list_keys(suspects or fault.keys)}: " if fault.keys else ""
        sentences.append(f"{start}{fault.text} ({fault.code})")
    return _join("; ", sentences)


def list_keys(keys: Iterable[str]) -> str:
    return _join(", ", [repr(key) for key in sorted(keys)])


def list_choices(choices: Iterable[object]) -> str:
    return _join(", ", [repr(choice.value if isinstance(choice, Enum) else choice) for choice in choices])


def _join(separator: str, texts: Sequence[str]) -> str:
    more = f" and {len(texts) - MAX_LISTED} more" if len(texts) > MAX_LISTED else ""
    return separator.join(texts[:MAX_LISTED]) + more
