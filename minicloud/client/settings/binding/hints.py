"""Names the field that a misspelt key was probably meant for."""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from minicloud.client.settings.binding.matching import Entry, match_item, match_names
from minicloud.client.settings.binding.model_types import DeclaredType, Form
from minicloud.client.settings.binding.nesting import Path, SetPlaces, as_variable, nested_fields
from minicloud.client.settings.binding.slots import Slot
from minicloud.client.settings.binding.variables import variables_of

_MAX_COMPARED_KEYS = 2000
"""Each unknown key is compared with each field, which takes about a second for this many keys."""

_MIN_SIMILARITY = 0.85
"""The share of its characters that a name must have in common with the name of a field."""

_SHORT_NAME_LENGTH = 6
_MIN_SIMILARITY_IF_SHORT = 0.75
"""One wrong character is a larger share of a short name, as in ``prot`` for ``port``."""


def hints_for_keys(model: DeclaredType, unknown: Sequence[Entry], places: SetPlaces) -> Iterator[str]:
    """Say which unknown keys resemble a field that their prefix and later ones leave unset."""
    for layer, entries in groupby(unknown[:_MAX_COMPARED_KEYS], lambda entry: entry.layer):
        unset_by_model: dict[tuple[DeclaredType, Path], dict[str, Path]] = {}  # There may be thousands of keys.
        for entry in entries:
            for inner, path, name in _models_on_the_way(model, entry, ()):
                if (inner, path) not in unset_by_model:
                    unset_by_model[inner, path] = _unset_fields(inner, path, places, layer)
                if similar := _most_similar(name, unset_by_model[inner, path]):
                    yield f"{entry.key!r} does not set the similar field {'.'.join(similar)}"
                    break


def hints_for_json(root: Slot) -> Iterator[str]:
    """Say the same of the names inside JSON, without showing them: they are a part of a value."""
    for slot in root.all_slots():
        for entry in slot.left_over:
            if entry.is_in_json and slot.declared_type.form is Form.MODEL:
                unset = {
                    as_variable(name): (slot.declared_type.name, each.name)
                    for each, _declared_type in slot.declared_type.fields
                    if all(other.layer < entry.layer for other in slot.of_field(each).entries)
                    for name in each.folded_names
                }
                if similar := _most_similar(entry.name, unset):
                    yield f"a name in the JSON of {entry.key!r} does not set the similar field {'.'.join(similar)}"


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


def _most_similar(name: str, paths_by_name: Mapping[str, Path]) -> Path | None:
    cutoff = _MIN_SIMILARITY_IF_SHORT if len(name) <= _SHORT_NAME_LENGTH else _MIN_SIMILARITY
    closest = difflib.get_close_matches(as_variable(name), paths_by_name, n=1, cutoff=cutoff)
    return paths_by_name[closest[0]] if closest else None
