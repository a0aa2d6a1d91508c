"""Decides which keys belong to a model. It tries three kinds of names, in this order:

1. The usual names, which ``matching`` knows: ``db/host`` and ``DB__HOST`` set ``db.host``.
2. The ``variables`` that a BaseSettings declares through its options.
3. The flat names that ``cloudctl run`` treats as the same: ``DB_HOST`` sets ``db.host``, and
   ``db/host`` sets ``db_host``.

A later kind sets only what the earlier kinds have left unset in the key's prefix. So it never makes
a duplicate.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache

from attrs import evolve

from minicloud.client.settings.binding.fields import folded
from minicloud.client.settings.binding.matching import Entry, match_fields
from minicloud.client.settings.binding.model_types import DeclaredType, Form
from minicloud.client.settings.binding.nesting import (
    Destination,
    NestedField,
    SetPlaces,
    as_variable,
    destinations_of,
    nested_fields,
)
from minicloud.client.settings.binding.variables import DefaultModel, Variable, variables_for, variables_of


def entries_of(values: Mapping[str, Mapping[str, bytes]]) -> list[Entry]:
    entries = []
    for layer, (prefix, by_key) in enumerate(values.items()):
        for key, value in sorted(by_key.items()):
            only_marks_folder = key.endswith("/") and not value
            if not only_marks_folder:
                name = key.removeprefix(prefix).removeprefix("/")
                entries.append(Entry(key=key, layer=layer, rest=name, value=value.decode("utf-8", "surrogateescape")))
    return entries


def expiring_hints(model: DeclaredType, prefixes: Sequence[str], temporary_keys: Iterable[str]) -> list[str]:
    """Return a sentence for each key that would set a field if it did not expire."""
    keys = sorted(temporary_keys)
    entries = entries_of({prefix: {key: b"{}" for key in keys if key.startswith(prefix)} for prefix in prefixes})
    taken = set()
    with suppress(RecursionError):  # A key that is nested too deeply would set nothing.
        taken = {entry.key for entry in Selection(model, entries, assumes_other_keys=True).accepted}
    return [f"{key!r} is ignored, because it expires" for key in keys if key in taken]


class Selection:
    """The entries that belong to a model.

    With ``assumes_other_keys``, a name also counts if it needs a key that is not among the entries,
    such as one that it overrides.
    """

    def __init__(self, model: DeclaredType, entries: Sequence[Entry], *, assumes_other_keys: bool = False) -> None:
        self.taken: list[Entry] = []  # The entries that set a field, in the order of their layers.
        self.ignored: list[Entry] = []  # The empty entries that ``env_ignore_empty`` drops.
        self.places = SetPlaces()  # What the taken entries set.
        self._model = model
        self._assumes_other_keys = assumes_other_keys
        # For each layer and key, the outermost fields that have accepted it.
        self._fields_by_key: defaultdict[tuple[int, str], set[str]] = defaultdict(set)
        self._default_models: dict[NestedField, DefaultModel] = {}
        foreign = _foreign_entries(model, entries)
        own = [entry for entry in entries if entry not in foreign]
        for entry in own:
            self._accept(entry)
        self._accept_variables(entries)
        self._accept_only_keys_of_required_fields([entry for entry in entries if entry in foreign])
        self._accept_flat_names([entry for entry in own if not self._fields_of(entry)])
        self.taken.sort(key=lambda entry: entry.layer)

    @property
    def accepted(self) -> list[Entry]:
        return self.taken + self.ignored

    def _fields_of(self, entry: Entry) -> set[str]:
        return self._fields_by_key[entry.layer, entry.key]

    def _accept(self, entry: Entry) -> None:
        """Take or ignore an entry, if its name leads to a field."""
        destinations = list(destinations_of(self._model, entry))
        if not destinations:
            return
        entry = evolve(entry, options=entry.options or destinations[0].options)
        self._fields_of(entry).update(each.path[0] for each in destinations if each.path)
        if _is_ignored_as_empty(entry, destinations[0]):
            self.ignored.append(entry)
            return
        self.taken.append(entry)
        for destination in destinations:
            self.places.add(destination)

    def _can_reach(self, nested: NestedField) -> bool:
        return self._assumes_other_keys or self.places.can_reach(nested)

    def _accept_variables(self, entries: Sequence[Entry]) -> None:
        if not variables_of(self._model):
            return
        usual_fields = {entry: set(self._fields_of(entry)) for entry in entries}
        # A variable sets every field that declares it, but YAML's "port" is only for one field.
        candidates = [entry for entry in entries if entry.name.isupper() or not usual_fields[entry]]
        for variable, entry in variables_for(self._model, candidates):
            if not usual_fields[entry] or variable.shares(entry, usual_fields[entry]):
                self._accept_variable(variable, entry)

    def _accept_variable(self, variable: Variable, entry: Entry) -> None:
        for routed in variable.entries_for(entry):
            is_free = routed.layer not in self.places.layers_of(routed.route)
            if is_free and self._can_reach(variable.nested) and not self._is_overridden_by_default(variable):
                self._accept(routed)

    def _is_overridden_by_default(self, variable: Variable) -> bool:
        outer = variable.nested.outer
        return outer is not None and self._default_models.setdefault(outer, DefaultModel(outer)).overrides(variable)

    def _accept_only_keys_of_required_fields(self, foreign: Sequence[Entry]) -> None:
        if not foreign:
            return
        required = {each.name for each, _declared_type in self._model.fields if each.is_required}
        for entry in self.accepted:
            if _begins_with_env_prefix(self._model, entry):
                required -= self._fields_of(entry)
        only_keys = [
            entry
            for entry in foreign
            if any(
                each.path[0] in required and not self.places.layers_of(each.path)
                for each in destinations_of(self._model, entry)
            )
        ]
        for entry in only_keys:
            self._accept(entry)

    def _accept_flat_names(self, unknown: Sequence[Entry]) -> None:
        for entry in unknown:
            for nested in _fields_by_flat_name(self._model).get(as_variable(entry.name), ()):
                if self._counts_as_flat_name(entry, nested):
                    self._accept(entry.routed_to(nested.path))
                    break

    def _counts_as_flat_name(self, entry: Entry, nested: NestedField) -> bool:
        layers = self.places.layers_of(nested.path)
        if entry.layer in layers or not self._can_reach(nested):
            return False
        # pydantic-settings would ignore such a variable, which may be meant for another program.
        must_override = nested.is_in_base_settings and "/" not in entry.name
        if self._assumes_other_keys:
            return not must_override or entry.layer > 0
        return not must_override or any(layer < entry.layer for layer in layers)


@lru_cache
def _fields_by_flat_name(model: DeclaredType) -> Mapping[str, Sequence[NestedField]]:
    fields_by_name = defaultdict(list)
    for nested in nested_fields(model):
        if nested.declared_type.form is not Form.MODEL:
            for name in nested.flat_names():
                fields_by_name[name].append(nested)
    return fields_by_name


def _is_ignored_as_empty(entry: Entry, destination: Destination) -> bool:
    if entry.options is None or not entry.options.ignores_empty or entry.value != "" or entry.is_in_json:
        return False
    # YAML's null is stored as an empty value, too. Only the name tells it from an empty variable.
    is_variable = entry.key.rpartition("/")[2].isupper() or entry.name.isupper()
    return is_variable or not destination.declared_type.allows_none


def _foreign_entries(model: DeclaredType, entries: Sequence[Entry]) -> set[Entry]:
    """Return the names in capitals that lack the model's ``env_prefix``, although others have it.

    One ``.env`` file often serves several programs: ``PORT`` beside ``DB_HOST`` is not the port of
    the class with ``env_prefix="DB_"``.
    """
    if model.options is None or not model.options.prefix:
        return set()
    layers_with_prefix = set()
    bare = []
    for entry in entries:
        matches = match_fields(model, entry)
        is_declared = any(found.is_declared or found.has_env_prefix for found in matches)
        if _begins_with_env_prefix(model, entry) and (is_declared or not matches):
            layers_with_prefix.add(entry.layer)
        elif entry.name.isupper() and not is_declared:
            bare.append(entry)
    return {entry for entry in bare if entry.layer in layers_with_prefix}


def _begins_with_env_prefix(model: DeclaredType, entry: Entry) -> bool:
    return model.options is not None and folded(entry.name).startswith(folded(model.options.prefix))
