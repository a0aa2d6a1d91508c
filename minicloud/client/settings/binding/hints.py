"""Warns of keys that are misspelt, or surprising in a BaseSettings. No warning has a value."""

from __future__ import annotations

import difflib
from bisect import bisect
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any

from minicloud.client.settings.binding import defaults
from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.instances import ABSENT, is_equal
from minicloud.client.settings.binding.matching import Entry, match_item, match_names
from minicloud.client.settings.binding.model_types import DeclaredType, Form
from minicloud.client.settings.binding.nesting import Path, SetPlaces, as_variable, nested_fields
from minicloud.client.settings.binding.scalars import parse_json, read_scalar, untyped
from minicloud.client.settings.binding.slots import Slot
from minicloud.client.settings.binding.variables import variables_of

_MAX_COMPARED_KEYS = 2000  # Comparing this many unknown keys with the fields can take about a second.

_MIN_SIMILARITY = 0.85  # The share of its characters that a name must have in common with the name of a field.

_SHORT_NAME_LENGTH = 6
_MIN_SIMILARITY_IF_SHORT = 0.75  # One wrong character is a larger share of a short name, as in ``prot`` for ``port``.

_MAX_EXHAUSTIVE = 30  # Each unknown name is compared with each field, unless there are more than this many of both.

# With how many names on each side of it in the alphabet an unknown name is compared otherwise. It
# is also compared with the names that are one typo away.
_NEIGHBOURS = 2

_MAX_INDEXED_LENGTH = 200  # A name in JSON may have megabytes, and its variants would need the square of that.


class _UnsetFields:
    def __init__(self, paths_by_name: Mapping[str, Path], unknown_count: int) -> None:
        self._paths_by_name = paths_by_name
        self._names = sorted(paths_by_name)
        self._names_by_variant: defaultdict[str, list[str]] = defaultdict(list)  # Empty if each name is compared.
        if min(len(paths_by_name), unknown_count) > _MAX_EXHAUSTIVE:
            for name in self._names:
                for variant in _variants_of(name):
                    self._names_by_variant[variant].append(name)

    def most_similar(self, name: str) -> str:
        """Return the field's path, such as ``db.port``. It is empty if no field is similar."""
        cutoff = _MIN_SIMILARITY_IF_SHORT if len(name) <= _SHORT_NAME_LENGTH else _MIN_SIMILARITY
        variable = as_variable(name)
        closest = difflib.get_close_matches(variable, self._candidates(variable), n=1, cutoff=cutoff)
        return ".".join(self._paths_by_name[closest[0]]) if closest else ""

    def _candidates(self, name: str) -> Collection[str]:
        if not self._names_by_variant:
            return self._names
        place = bisect(self._names, name)
        neighbours = self._names[max(place - _NEIGHBOURS, 0) : place + _NEIGHBOURS]
        variants = _variants_of(name) if len(name) <= _MAX_INDEXED_LENGTH else ()
        return set(neighbours).union(*(self._names_by_variant.get(variant, ()) for variant in variants))


def _variants_of(name: str) -> set[str]:
    """Return a name, and the name without each character. Names one typo apart share a variant."""
    return {name, *(name[:position] + name[position + 1 :] for position in range(len(name)))}


def hints_for_keys(model: DeclaredType, unknown: Sequence[Entry], places: SetPlaces) -> Iterator[str]:
    """Say which unknown keys resemble a field that their prefix and later ones leave unset."""
    for layer, entries in groupby(unknown[:_MAX_COMPARED_KEYS], lambda entry: entry.layer):
        unset_by_model: dict[tuple[DeclaredType, Path], _UnsetFields] = {}  # There may be thousands of keys.
        for entry in entries:
            for inner, path, name in _models_on_the_way(model, entry, ()):
                if (inner, path) not in unset_by_model:
                    unset_by_model[inner, path] = _UnsetFields(_unset_fields(inner, path, places, layer), len(unknown))
                if similar := unset_by_model[inner, path].most_similar(name):
                    yield f"{entry.key!r} does not set the similar field {similar}"
                    break


def hints_for_json(root: Slot) -> Iterator[str]:
    """Say the same of the names inside JSON, without showing them: they are a part of a value."""
    for slot in root.all_slots():
        if slot.declared_type.form is not Form.MODEL or not slot.inner:
            continue
        unknown = [entry for entry in slot.left_over if entry.is_in_json]
        for layer, entries in groupby(unknown, lambda entry: entry.layer):
            paths_by_name = {
                as_variable(name): (slot.declared_type.name, each.name)
                for each, _declared_type in slot.declared_type.fields
                if all(other.layer < layer for other in slot.of_field(each).entries)
                for name in each.folded_names
            }
            unset = _UnsetFields(paths_by_name, len(unknown))
            for entry in entries:
                if similar := unset.most_similar(entry.name):
                    yield f"a name in the JSON of {entry.key!r} does not set the similar field {similar}"


def _models_on_the_way(
    declared_type: DeclaredType, entry: Entry, path: Path
) -> Iterator[tuple[DeclaredType, Path, str]]:
    """Yield the models that a name leads to, from the inside out, with the rest of the name."""
    if entry.rest is None:
        return
    if declared_type.form is Form.MODEL:
        for found in match_names(declared_type, entry):
            yield from _models_on_the_way(found.declared_type, found.entry, (*path, found.field.name))
        yield declared_type, path, entry.rest
    elif declared_type.form is Form.DICT:
        name, item = match_item(declared_type, entry)
        yield from _models_on_the_way(declared_type.members[1], item, (*path, name))
    elif declared_type.form is Form.UNION:
        for member in declared_type.members:
            yield from _models_on_the_way(member, entry, path)


def _unset_fields(model: DeclaredType, start: Path, places: SetPlaces, layer: int) -> dict[str, Path]:
    """Return the fields that neither this layer nor a later one sets, under each of their names."""
    names = [(name, nested.path) for nested in nested_fields(model) for name in sorted(nested.flat_names())]
    names += [(as_variable(variable.name), variable.nested.path) for variable in variables_of(model)]
    return {name: start + path for name, path in names if _are_all_before(places.layers_of(start + path), layer)}


def _are_all_before(layers: Iterable[int], layer: int) -> bool:
    return all(other < layer for other in layers)


# Keys whose effect in a BaseSettings may surprise


def surprises_in(root: Slot) -> Iterator[str]:
    """Name the keys that set a field in spite of its alias, and those that a source overrides."""
    for slot in root.all_slots():
        if not slot.inner:
            yield from (entry.bypassed_alias for entry in slot.entries if entry.bypassed_alias)
        elif slot.declared_type.options is not None and slot.entries:
            model = slot.declared_type
            for key in _overridden_in_parts(slot, defaults.sources_before_arguments(model)):
                yield f"{key!r} is overridden by a source that {model.name} reads before init_settings"


def _overridden_in_parts(slot: Slot, others: Sequence[Any]) -> Iterator[str]:
    for inner, path in _paths_in(slot):
        yield from _overridden(inner, [part for other in others if (part := _part_at(other, path)) is not ABSENT])


def _overridden(slot: Slot, others: Sequence[Any]) -> Iterator[str]:
    """Yield the keys of a slot that the sources' values replace. The first of these values wins."""
    if not others or not slot.entries:
        return
    if isinstance(others[0], dict) and isinstance(slot.value, dict) and slot.inner:
        yield from _overridden_in_parts(slot, others)
    else:
        yield from _differing_keys(slot, others[0])


def _differing_keys(slot: Slot, other: Any) -> Iterator[str]:
    """Yield the keys of a slot that do not agree with a value that replaces the whole slot."""
    if not slot.entries or is_equal(slot.value, other):
        return
    if not slot.inner:
        if not _agrees(slot, other):
            yield slot.entries[-1].key
        return
    parts = untyped(parse_json(other)) if isinstance(other, str) else other  # ``NoDecode`` leaves text.
    if isinstance(parts, list) and len(parts) != len(slot.inner):
        yield slot.entries[-1].key
        return
    for inner, path in _paths_in(slot):
        yield from _differing_keys(inner, _part_at(parts, path))


def _agrees(slot: Slot, other: Any) -> bool:
    """Return whether a source's value means the same as the key, as ``True`` and ``on`` do."""
    entry = slot.entries[-1]
    if other is ABSENT or not isinstance(other, str | int | float | list | dict):
        return False
    if other in (entry.value, untyped(entry.parsed())):
        return True
    if slot.declared_type.form is not Form.SCALAR:
        return isinstance(other, str) and is_equal(untyped(parse_json(other)), slot.value)
    try:
        return is_equal(read_scalar(slot.declared_type, str(other)), slot.value)
    except REFUSALS:
        return False


def _paths_in(slot: Slot) -> list[tuple[Slot, Sequence[object]]]:
    if slot.declared_type.form is Form.MODEL:
        return [(slot.of_field(each), each.argument or (each.name,)) for each, _type in slot.declared_type.fields]
    return [(inner, (name,)) for name, inner in slot.inner.items()]


def _part_at(value: Any, path: Sequence[Any]) -> Any:
    for step in path:
        if isinstance(value, dict):
            value = value.get(step, value.get(str(step), ABSENT))  # The names in a variable are text.
        elif isinstance(value, list) and isinstance(step, int) and 0 <= step < len(value):
            value = value[step]
        else:
            return ABSENT
    return value
