"""Copies instances of models, and undoes what a second validation does to them.

If pydantic gets a finished instance as an argument, it runs the "after" validators of that instance
again, and they work in place: ``self.lifetime *= 60`` turns 120 into 7200.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from functools import lru_cache
from types import MemberDescriptorType
from typing import Any

import msgspec
from attrs import frozen

from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.fields import is_model, is_pydantic

ABSENT = object()  # Stands for an item or an attribute that a value does not have.


def parts_of(value: Any) -> dict[Any, Any]:
    if isinstance(value, dict):
        return dict(value)
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    kind: type = type(value)
    if kind.__module__ == "builtins" or not is_model(kind):
        return {}
    parts = dict(getattr(value, "__dict__", {}))
    for name, descriptor in _slots_of(kind).items():
        with suppress(AttributeError):  # Unlike ``getattr``, this computes no cached property.
            parts[name] = descriptor.__get__(value)
    return parts


@lru_cache
def _slots_of(model: type) -> dict[str, MemberDescriptorType]:
    """Return a class's slots. pydantic's hold private attributes and ``model_fields_set``."""
    attributes = (attribute for kind in model.__mro__ for attribute in vars(kind).items())
    return {name: attribute for name, attribute in attributes if isinstance(attribute, MemberDescriptorType)}


def _set_part(value: Any, name: Any, part: Any) -> None:
    """Set an item or an attribute, even in a frozen model, and without any validation."""
    if isinstance(value, dict | list):
        value[name] = part
    elif isinstance(value, msgspec.Struct):
        msgspec.structs.force_setattr(value, name, part)
    elif name in getattr(value, "__dict__", ()):
        vars(value)[name] = part
    else:
        object.__setattr__(value, name, part)


def detached(value: Any, sibling: Any = ABSENT) -> Any:
    """Copy the models and collections in a value, which a validator may then change.

    Other objects stay shared, because ``deepcopy`` fails for a lock or a client. ``sibling`` is
    another result of the same factory. What both results share, such as a global, stays shared.
    """
    return _copy(value, sibling, {})


def _copy(value: Any, sibling: Any, copies: dict[int, Any]) -> Any:
    if id(value) in copies:  # An inner model may refer to the outer one.
        return copies[id(value)]
    parts = parts_of(value)
    if value is sibling or not (parts or isinstance(value, dict | list | set)):
        return value
    sibling_parts = parts_of(sibling)
    own_parts = ((name, _copy(part, sibling_parts.get(name, ABSENT), copies)) for name, part in parts.items())
    try:
        if isinstance(value, tuple):
            create = getattr(value, "_make", type(value))  # A NamedTuple has ``_make``.
            return create([part for _name, part in own_parts])
        own = copies[id(value)] = copy(value)
        for name, part in own_parts:
            if part is not parts[name]:
                _set_part(own, name, part)
    except REFUSALS:  # A class may forbid copies, or changes of its items.
        return value
    return own


def is_equal(one: Any, other: Any) -> bool:
    """Compare two values with ``==``, which may raise an error, as for an array of numpy."""
    try:
        return bool(one == other)
    except REFUSALS:
        return False


def is_same(one: Any, other: Any, enclosing: frozenset[int] = frozenset()) -> bool:
    """Compare two values part by part. A model's ``==`` may skip a field, or compare identity."""
    if one is other or id(one) in enclosing:
        return True
    parts, other_parts = parts_of(one), parts_of(other)
    if not parts:
        return is_equal(one, other)
    if type(one) is not type(other) or parts.keys() != other_parts.keys():
        return False
    return all(is_same(part, other_parts[name], enclosing | {id(one)}) for name, part in parts.items())


def is_same_at(path: Sequence[object], one: Any, other: Any) -> bool:
    for name in path:
        parts, other_parts = parts_of(one), parts_of(other)
        if name not in parts or name not in other_parts:
            break
        one, other = parts[name], other_parts[name]
    return is_same(one, other)


# A second validation


def changes_if_validated(value: Any) -> bool:
    return is_pydantic(type(value)) and not is_same(value, validated(type(value), value))


def validated(model: Any, argument: Any) -> Any:
    """Return what pydantic makes of a copy of an argument for a model, or ABSENT if it refuses."""
    try:
        return model.__pydantic_validator__.validate_python(detached(argument))
    except REFUSALS:
        return ABSENT


@frozen(kw_only=True)
class Damage:
    """How pydantic's result for an argument will differ from the instance that it stands for."""

    path: tuple[Any, ...]  # The items that lead to the instance, if the argument is a collection.
    instance: Any
    trials: tuple[Any, Any]  # Two results. A part that differs between them, such as a timestamp, is *unpredictable*.

    def undo(self, result: Any) -> None:
        """Repair what pydantic has made of the argument, but keep an outer validator's changes."""
        for step in self.path:
            result = parts_of(result).get(step, ABSENT)
        if type(result) is not type(self.instance):
            return
        one, other = map(parts_of, self.trials)
        found = parts_of(result)
        # Otherwise, a validator may have put another model here, which must keep its own signer.
        is_as_predicted = all(is_same(one[name], found.get(name)) for name in one.keys() - differing_parts(one, other))
        _restore(result, self.instance, *self.trials, restores_unpredictable=is_as_predicted)


def _restore(result: Any, instance: Any, one: Any, other: Any, *, restores_unpredictable: bool) -> None:
    found, wanted, predicted, again = map(parts_of, (result, instance, one, other))
    unpredictable = differing_parts(predicted, again)
    for name in differing_parts(wanted, predicted):
        if name == "__pydantic_private__" and found.get(name):  # Each private attribute is restored on its own.
            private = (parts.get(name) for parts in (found, wanted, predicted, again))
            _restore(*private, restores_unpredictable=restores_unpredictable)
        elif restores_unpredictable if name in unpredictable else is_same(predicted[name], found.get(name, ABSENT)):
            _set_part(result, name, wanted[name])


def differing_parts(one: Mapping[Any, Any], other: Mapping[Any, Any]) -> set[Any]:
    return {name for name in one.keys() & other.keys() if not is_same(one[name], other[name])}


def predict_damage(argument: Any, path: tuple[Any, ...] = ()) -> Iterator[Damage]:
    """Yield what pydantic will do to the instances in an argument. Only copies are validated."""
    if isinstance(argument, dict | list | tuple):
        for name, item in parts_of(argument).items():
            yield from predict_damage(item, (*path, name))
    elif changes_if_validated(argument):
        yield damage_to(argument, argument, path)


def damage_to(instance: Any, argument: Any, path: tuple[Any, ...] = ()) -> Damage:
    """Find out what pydantic makes of the argument that stands for an instance."""
    kind = type(instance)
    return Damage(path=path, instance=detached(instance), trials=(validated(kind, argument), validated(kind, argument)))
