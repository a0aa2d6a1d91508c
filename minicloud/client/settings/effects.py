"""Finds the keys whose last change has had no effect on a program. No I/O.

A change of a key has taken effect if a *place* that the key sets has another value than before. A
place is a variable of ``cloudctl run``, or a field of typed settings. A key that a later prefix
overrides sets no place.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import TypeVar

from minicloud.client.services.prefix_reader import PrefixState
from minicloud.client.services.records import MAX_RECORD_NAMES

_Place = TypeVar("_Place")


def values_of(state: PrefixState | None) -> dict[str, bytes]:
    by_prefix = {} if state is None else state.values
    return {key: value for values in by_prefix.values() for key, value in values.items()}


def differing_keys(one: PrefixState | None, other: PrefixState | None) -> set[str]:
    return {key for key, _value in values_of(one).items() ^ values_of(other).items()}


def ineffective_keys(
    earlier: Iterable[str],
    changed: Collection[str],
    *,
    state: PrefixState,
    old_places: Mapping[str, Sequence[_Place]],
    new_places: Mapping[str, Sequence[_Place]],
    has_other_value: Callable[[_Place], bool],
) -> tuple[str, ...]:
    """``earlier`` is the result from before the change that has led to ``state``.

    The places are given for each key.
    """
    overridden = values_of(state).keys() - new_places.keys()

    def has_effect(key: str) -> bool:
        """The old places count, too: the key may be deleted, or its JSON may have lost an item."""
        places = (*old_places.get(key, ()), *new_places.get(key, ()))
        return key not in overridden and any(map(has_other_value, places))

    newest = sorted(key for key in changed if not has_effect(key))
    return (*newest, *(key for key in earlier if key not in changed))[:MAX_RECORD_NAMES]
