"""Finds the field that a key sets.

A key's name is matched from left to right. For ``shop/DB__PORT``, the prefix takes ``shop/``, the
field ``db`` takes ``DB__``, and the field ``port`` of the inner model takes the rest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from attrs import evolve, field, frozen

from minicloud.client.settings.binding.fields import ModelField, SettingsOptions, folded
from minicloud.client.settings.binding.model_types import DeclaredType, Form
from minicloud.client.settings.binding.scalars import parse_json

_SEPARATORS = ("/", "__")


@frozen(kw_only=True, eq=False)
class Entry:
    """A key on its way to a field, or a part of the JSON in that key's value."""

    key: str
    layer: int  # The position of the key's prefix among the prefixes. A higher layer overrides a lower one.
    # The part of the name that is not matched yet. None once the entry has reached its field.
    rest: str | None = field(repr=False)
    value: Any = field(repr=False)
    is_in_json: bool = False  # If true, ``value`` is parsed already, and ``rest`` is as secret as a value.
    separator: str = "/"  # What came before ``rest``.
    route: tuple[str, ...] = ()  # The fields and items that the entry leads to, if it does not have their usual name.
    options: SettingsOptions | None = None  # Those of the BaseSettings that would read this key as a variable.
    has_used_alias: bool = False  # Whether the name has matched some field by the alias that a BaseSettings reads.
    # The warning, if the name has matched a field that a BaseSettings reads only by its alias.
    bypassed_alias: str = ""

    @property
    def name(self) -> str:
        return self.rest or ""

    @property
    def is_by_alias(self) -> bool:
        return self.has_used_alias and not self.bypassed_alias

    def routed_to(self, route: tuple[str, ...]) -> Entry:
        return evolve(self, route=route, rest=self.rest if route else None)

    def parsed(self) -> Any:
        return self.value if self.is_in_json else parse_json(self.value)

    def part(self, value: Any, name: str | None = None) -> Entry:
        return evolve(self, rest=name, value=value, is_in_json=True)


@frozen
class FieldMatch:
    """A field, and the entry without the field's name."""

    field: ModelField
    declared_type: DeclaredType
    entry: Entry
    name: str = ""  # The field's name or alias by which the entry has matched.
    has_env_prefix: bool = False
    is_declared: bool = False  # Whether this is the name of a variable that the field's BaseSettings reads.

    @property
    def whole_name(self) -> str:
        return self.field.env_prefix + self.name if self.has_env_prefix else self.name

    @property
    def preference(self) -> int:
        """The name's position among the field's aliases. pydantic takes the first that is set."""
        return (*self.field.aliases, self.name).index(self.name)


def is_taken(declared_type: DeclaredType, entry: Entry) -> bool:
    """Return whether the entry's name leads to a field, whatever its value is."""
    if entry.rest is None:
        return True
    if declared_type.form is Form.MODEL:
        return bool(match_fields(declared_type, entry))
    if declared_type.form is Form.DICT:
        _name, inner = match_item(declared_type, entry)
        return is_taken(declared_type.members[1], inner)
    if declared_type.form is Form.UNION and declared_type.can_be_folder:
        return any(is_taken(member, entry) for member in declared_type.members if member.can_be_folder)
    return True


def match_fields(model: DeclaredType, entry: Entry) -> list[FieldMatch]:
    """Return the field that takes the entry, or all that share this name as an alias.

    If several fit, a BaseSettings' own variable wins, then the longest name, then an alias, and
    then the exact spelling.
    """
    by_field: dict[str, FieldMatch] = {}
    for found in match_names(model, entry):
        if found.field.name not in by_field and is_taken(found.declared_type, found.entry):
            by_field[found.field.name] = found
    matches = list(by_field.values())
    if len(matches) < 2:
        return matches
    best = max(reversed(matches), key=lambda found: _rank(found, entry))
    return [found for found in matches if found is best or _share_name(model, found, best)]


def match_names(model: DeclaredType, entry: Entry) -> Iterator[FieldMatch]:
    """Yield the fields with whose names the entry begins, even if they do not take the rest."""
    if entry.route:
        inner = entry.routed_to(entry.route[1:])
        for each, declared_type in model.fields_named(entry.route[:1]):
            if each.name == entry.route[0]:
                yield FieldMatch(each, declared_type, inner)
        return
    for each, declared_type in model.fields_named(starts_of(entry.name, _SEPARATORS)):
        for name in dict.fromkeys((*each.aliases, each.name)):
            for prefix in dict.fromkeys(("", each.env_prefix)):
                after = _after(prefix + name, entry)
                if after and not _has_longer_delimiter(model, entry.name[len(prefix + name) :]):
                    is_declared = _is_declared(model, each, prefix + name)
                    yield FieldMatch(
                        each, declared_type, after, name, has_env_prefix=bool(prefix), is_declared=is_declared
                    )


def starts_of(name: str, separators: Iterable[str]) -> Iterator[str]:
    """Yield a name, and each start of it that a separator follows: ``a/b`` yields ``a``, too."""
    yield name
    for separator in filter(None, separators):
        end = name.find(separator)
        while end >= 0:
            yield name[:end]
            end = name.find(separator, end + 1)


def _has_longer_delimiter(model: DeclaredType, tail: str) -> bool:
    """Return whether ``__`` is only the start of the model's delimiter, as in ``___``."""
    delimiter = model.options.delimiter if model.options else ""
    return delimiter != "__" and delimiter.startswith("__") and tail.startswith(delimiter)


def _is_declared(model: DeclaredType, each: ModelField, name: str) -> bool:
    options = model.options
    return options is not None and any(
        folded(name.partition("/")[0]) == folded(options.prefix_for(is_alias=declared.is_alias) + declared.name)
        for declared in each.declared_names
    )


def with_alias_noted(model: DeclaredType, entry: Entry, found: FieldMatch) -> Entry:
    """Return the entry of a match in a BaseSettings, and note whether it used a needed alias."""
    # pydantic-settings ignores ``PORT`` for ``port: int = Field(alias="POSTGRES_PORT")``. We do
    # not.
    each = found.field
    if not all(declared.is_alias for declared in each.declared_names):
        return found.entry
    if entry.route or found.is_declared or (found.name in each.aliases and not found.has_env_prefix):
        return evolve(found.entry, has_used_alias=True)
    if entry.is_in_json or not entry.name[: len(found.whole_name)].isupper():
        return found.entry
    prefix = model.options.prefix_for(is_alias=True) if model.options else ""
    alias = prefix + each.declared_names[0].name
    warning = f"{entry.key!r} sets {model.name}.{each.name}, which pydantic-settings reads only as {alias}"
    return evolve(found.entry, bypassed_alias=warning)


def _rank(found: FieldMatch, entry: Entry) -> tuple[int, ...]:
    is_variable = found.is_declared and entry.name.isupper()
    return is_variable, len(found.name), found.name in found.field.aliases, entry.name.startswith(found.name)


def _share_name(model: DeclaredType, one: FieldMatch, other: FieldMatch) -> bool:
    """Return whether the model's own library would give both fields the value under this name."""
    ignores_case = model.options is not None and not model.options.is_case_sensitive
    if ignores_case and one.is_declared and other.is_declared:
        return one.whole_name.lower() == other.whole_name.lower()
    return one.whole_name == other.whole_name and all(each.name in each.field.aliases for each in (one, other))


def _after(name: str, entry: Entry) -> Entry | None:
    """Return the entry without a leading name. Return None if it does not begin with that name."""
    rest = entry.name
    if folded(rest[: len(name)]) != folded(name):
        return None
    tail = rest[len(name) :]
    if not tail:
        return evolve(entry, rest=None)
    for separator in _SEPARATORS:
        if tail.startswith(separator):
            return evolve(entry, rest=tail.removeprefix(separator), separator=separator)
    return None


def match_item(mapping: DeclaredType, entry: Entry) -> tuple[str, Entry]:
    """Return the name of the dict's item that the entry sets, and the entry without that name."""
    # These names are data, so we split as little as we can. In a ``dict[str, int]``, the key
    # ``limits/text/html`` sets the item ``text/html``.
    if entry.route:
        return entry.route[0], entry.routed_to(entry.route[1:])
    rest = entry.name
    item = mapping.members[1]
    if item.can_be_folder and not entry.is_in_json:
        splits_at_underscores = entry.separator == "__" or item.form in (Form.DICT, Form.MODEL)
        for separator in _SEPARATORS if splits_at_underscores else ("/",):
            end = rest.find(separator, 1)  # A name such as "/api" keeps its first character.
            if end > 0:
                return rest[:end], evolve(entry, rest=rest[end + len(separator) :], separator=separator)
    return rest, evolve(entry, rest=None)
