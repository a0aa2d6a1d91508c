"""Finds the fields that pydantic-settings would set from a variable with a key's name.

With ``env_nested_delimiter="_"``, the variable ``DB_HOST`` sets ``db.host``. It also does so if
``db`` is a BaseSettings of its own with ``env_prefix="DB_"``. One variable can set several fields.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property, lru_cache
from typing import Any

from attrs import evolve, frozen

from minicloud.client.settings.binding import defaults
from minicloud.client.settings.binding.fields import DeclaredName, SettingsOptions
from minicloud.client.settings.binding.matching import Entry, starts_of
from minicloud.client.settings.binding.model_types import DeclaredType, Form
from minicloud.client.settings.binding.nesting import NestedField, Path, nested_fields


@frozen(kw_only=True)
class Variable:
    """A variable that a BaseSettings reads for one of its fields."""

    name: str
    nested: NestedField
    declared: DeclaredName
    options: SettingsOptions

    def entries_for(self, entry: Entry) -> Iterator[Entry]:
        """Yield the entry with its route, if it is this variable or nests under it."""
        reader = _Reader(evolve(entry, options=self.options), self.options)
        return reader.after(self.name, self.declared, entry.name, self.nested.declared_type, self.nested.path, splits=0)

    def shares(self, entry: Entry, taken_by: Collection[str]) -> bool:
        """Return whether the variable also gets an entry that these outermost fields have taken."""
        has_right_case = not self.options.is_case_sensitive or entry.name.startswith(self.name)
        return has_right_case and self.nested.path[0] not in taken_by


@frozen(eq=False)
class DefaultModel:
    """The default of a field that holds a BaseSettings, such as ``Db(host="replica")``."""

    _outer: NestedField

    def overrides(self, variable: Variable) -> bool:
        each = variable.nested.field
        return each.name in self._given_names and not defaults.is_set_by(self._sources, each)

    @cached_property
    def _given_names(self) -> Collection[str]:
        return getattr(defaults.default_of(self._outer.field, self._outer.declared_type), "model_fields_set", ())

    @cached_property
    def _sources(self) -> list[Any]:
        return defaults.sources_of(self._outer.declared_type)


@lru_cache  # Each key that expires is matched on its own, and there may be thousands.
def variables_of(model: DeclaredType) -> Sequence[Variable]:
    """Return the variables of all BaseSettings in a model. If two set one field, the first wins."""
    variables = []
    for nested in nested_fields(model):
        options = nested.model.options
        if options is None:
            continue
        for declared in nested.field.declared_names:
            prefix = options.prefix_for(is_alias=declared.is_alias)
            # Otherwise, the web server's PORT would become the port of every inner class.
            if nested.outer is None or prefix or declared.is_alias or options.has_env_file:
                name = prefix + declared.name
                variables.append(Variable(name=name, nested=nested, declared=declared, options=options))
    return sorted(variables, key=lambda variable: len(variable.nested.path))


def variables_for(model: DeclaredType, entries: Sequence[Entry]) -> list[tuple[Variable, Entry]]:
    """Pair each variable with the entries that have its name, or may nest under it.

    The pairs are in the order of ``variables_of``, and then in that of the entries.
    """
    positions_by_name, delimiters = _index_of(model)
    pairs = [
        (position, entry)
        for entry in entries
        for start in set(starts_of(entry.name.lower(), delimiters))
        for position in positions_by_name.get(start, ())
    ]
    variables = variables_of(model)
    return [(variables[position], entry) for position, entry in sorted(pairs, key=lambda pair: pair[0])]


@lru_cache
def _index_of(model: DeclaredType) -> tuple[Mapping[str, Sequence[int]], Collection[str]]:
    """Return the positions of a model's variables under their names, and all their delimiters."""
    positions_by_name = defaultdict(list)
    for position, variable in enumerate(variables_of(model)):
        positions_by_name[variable.name.lower()].append(position)
    return positions_by_name, {variable.options.delimiter.lower() for variable in variables_of(model)}


@frozen
class _Reader:
    """Follows the name of one entry through a model, from delimiter to delimiter."""

    _entry: Entry
    _options: SettingsOptions

    def after(
        self, name: str, declared: DeclaredName, rest: str, declared_type: DeclaredType, path: Path, *, splits: int
    ) -> Iterator[Entry]:
        """Yield the routes for ``rest``, if it begins with this name of the field at ``path``."""
        delimiter = self._options.delimiter
        if declared.steps and rest.lower() == name.lower():
            for value in _at(self._entry.parsed(), declared.steps):
                yield evolve(self._entry.routed_to(path), value=value, is_in_json=True)
        elif delimiter or not declared.steps:
            name = delimiter.join([name, *map(str, declared.steps)])
            start = name + delimiter
            if rest.lower() == name.lower():
                yield self._entry.routed_to(path)
            elif delimiter and rest[: len(start)].lower() == start.lower() and declared_type.form is not Form.ANY:
                yield from self._inside(declared_type, rest[len(start) :], path, splits + 1)

    def _inside(self, declared_type: DeclaredType, rest: str, path: Path, splits: int) -> list[Entry]:
        if declared_type.form is Form.UNION:
            return [entry for member in declared_type.members for entry in self._inside(member, rest, path, splits)]
        first, tail = self._split(rest, splits)
        if declared_type.form is Form.MODEL:
            candidates = declared_type.fields_named(starts_of(rest.lower(), [self._options.delimiter.lower()]))
            names = [(declared, each, inner) for each, inner in candidates for declared in each.declared_names]
            # The library splits at each delimiter. If that finds no field, a name may contain one.
            exact = [name for name in names if name[0].name.lower() == first.lower()]
            for choices in (exact, names):
                found = [
                    entry
                    for declared, each, inner in choices
                    for entry in self.after(declared.name, declared, rest, inner, (*path, each.name), splits=splits)
                ]
                if found:
                    return found
        elif declared_type.can_be_folder:
            item = declared_type.as_dict.members[1]
            if tail and item.can_be_folder:
                return self._inside(item, tail, (*path, first), splits + 1)
            return [self._entry.routed_to((*path, rest))]
        return []

    def _split(self, rest: str, splits: int) -> tuple[str, str]:
        if 0 < self._options.max_split <= splits:
            return rest, ""
        first, _delimiter, tail = rest.partition(self._options.delimiter)
        return first, tail


def _at(parsed: Any, steps: Sequence[str | int]) -> list[Any]:
    """Return a list with the value at the rest of an ``AliasPath``, or an empty list."""
    for step in steps:
        if not isinstance(parsed, list | dict):
            return []
        try:
            parsed = parsed[step]  # type: ignore[index]
        except (LookupError, TypeError):
            return []
    return [parsed]
