"""Keeps a random default, such as a signing key, for as long as the settings run.

Each change of the keys builds a new instance of the model, which would call each factory again. So
the conversion passes the factory's first result as an argument. It keeps only a text, bytes, a
secret or a UUID that differs between two calls. A time, such as ``loaded_at``, goes on changing.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any
from uuid import UUID

from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.fields import ModelField
from minicloud.client.settings.binding.instances import detached
from minicloud.client.settings.binding.model_types import DeclaredType, Form
from minicloud.client.settings.binding.scalars import is_text_type


class Generated:
    """The first results of the factories that give another text or UUID each time."""

    def __init__(self) -> None:
        # For each path, the result that is kept, and the second one that has differed from it.
        self._results: dict[tuple[object, ...], tuple[Any, Any] | None] = {}
        self._is_random: dict[object, bool] = {}  # For each factory that has been tried.

    def is_random(self, each: ModelField, declared_type: DeclaredType) -> bool:
        """Return whether a field has a factory whose result is kept."""
        if each.default_factory is None or each.default_factory is declared_type.kind:
            return False
        identity = (id(each.default_factory), each.name, declared_type.name)  # A factory may be unhashable.
        if identity not in self._is_random:
            self._is_random[identity] = _random_results(each, declared_type) is not None
        return self._is_random[identity]

    def default_at(self, path: tuple[object, ...], each: ModelField, declared_type: DeclaredType) -> Any:
        """Return the default that the field at a path keeps, or None if it is left to its class.

        If a factory such as ``lambda: Auth(key=token_hex())`` makes a model, that model is kept.
        Each call returns another copy of it, because validators may change it.
        """
        if each.default_factory is None or each.default_factory is declared_type.kind:
            return None
        if path not in self._results:
            self._results[path] = _random_results(each, declared_type)
        results = self._results[path]
        return None if results is None else detached(*results)


def _random_results(each: ModelField, declared_type: DeclaredType) -> tuple[Any, Any] | None:
    if each.default_factory is None or not _may_be_random(declared_type):
        return None
    try:
        one, other = each.default_factory(), each.default_factory()
        # pydantic validates an argument, but usually not a default, which may have any type.
        can_be_passed = each.is_default_treated_as_argument or _is_instance(one, declared_type)
        return (one, other) if can_be_passed and _differ_at_random(declared_type, one, other) else None
    except REFUSALS:  # A factory that takes the other fields must follow them.
        return None


def _may_be_random(declared_type: DeclaredType) -> bool:
    if declared_type.form is Form.UNION:
        return any(map(_may_be_random, declared_type.members))
    return declared_type.form in (Form.ANY, Form.MODEL) or _is_kept_type(declared_type.kind)


def _is_kept_type(kind: object) -> bool:
    return is_text_type(kind) or (isinstance(kind, type) and issubclass(kind, UUID))


def _is_instance(value: object, declared_type: DeclaredType) -> bool:
    if declared_type.form is Form.UNION:
        return any(_is_instance(value, member) for member in declared_type.members)
    return isinstance(declared_type.kind, type) and isinstance(value, declared_type.kind)


def _differ_at_random(declared_type: DeclaredType, one: object, other: object) -> bool:
    if declared_type.form is Form.MODEL:
        return any(
            _differ_at_random(inner, getattr(one, each.name), getattr(other, each.name))
            for each, inner in declared_type.fields
            if hasattr(one, each.name) and hasattr(other, each.name)
        )
    return _is_kept_type(type(one)) and one != other and not _is_time(one)


def _is_time(value: object) -> bool:
    """Return whether this is a time as text, such as ``datetime.now().isoformat()``."""
    if not isinstance(value, str) or ":" not in value:
        return False
    try:
        datetime.fromisoformat(value)
    except ValueError:
        return False
    return True
