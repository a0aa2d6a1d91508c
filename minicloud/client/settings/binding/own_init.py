"""Finds the fields whose arguments a model's own ``__init__`` drops.

The finished model cannot tell us, because a validator or the ``__init__`` may change a value on
purpose. So we pass an object that nobody can use. If nothing refuses or keeps it, it was dropped.
"""

from __future__ import annotations

import inspect
from collections.abc import Mapping, Sequence
from typing import Any, NoReturn

from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.fields import ModelField, set_argument
from minicloud.client.settings.binding.instances import ABSENT, detached, is_equal, parts_of
from minicloud.client.settings.binding.model_types import DeclaredType


class _Unusable:
    """Unlike a plain ``object()``, this cannot even be tested, compared or made into text."""

    def _refuse(self, *_arguments: object) -> NoReturn:
        raise TypeError("this value is only a probe")

    __bool__ = __eq__ = __str__ = _refuse


def dropped_fields(model: DeclaredType, arguments: Mapping[str, Any], given: Mapping[str, Any]) -> list[ModelField]:
    """Return the fields that the constructor ignores. ``given`` has what the keys set."""
    if not _has_own_init(model.kind) or (instance := _built(model, arguments, ())) is ABSENT:
        return []
    fields = [each for each, _declared_type in model.fields if each.name in given and each.argument]
    if _ignores(model, arguments, instance, fields):
        return fields
    suspects = [each for each in fields if not is_equal(getattr(instance, each.name, ABSENT), given[each.name])]
    return [each for each in suspects if _ignores(model, arguments, instance, [each])]


def _has_own_init(kind: Any) -> bool:
    """Return whether the program has written an ``__init__`` that accepts any argument.

    One without ``**kwargs`` names what it takes, and raises TypeError for the rest.
    """
    if not inspect.isfunction(kind.__init__) or str(kind.__init__.__module__).startswith("pydantic"):
        return False
    return inspect.getfullargspec(kind.__init__).varkw is not None


def _ignores(model: DeclaredType, arguments: Mapping[str, Any], instance: Any, fields: Sequence[ModelField]) -> bool:
    """Return whether unusable values for these fields give what the keys gave in ``instance``."""
    probe = _built(model, arguments, fields)
    if probe is ABSENT or any(isinstance(part, _Unusable) for part in parts_of(probe).values()):
        return False
    if not all(is_equal(_state_of(probe, each), _state_of(instance, each)) for each in fields):
        return False
    # A validator may replace whatever it cannot read. It has then received the argument.
    return not model.reads_its_input and not any(each.is_checked and _was_given(probe, each) for each in fields)


def _state_of(instance: Any, each: ModelField) -> tuple[Any, bool]:
    return getattr(instance, each.name, ABSENT), _was_given(instance, each)


def _was_given(instance: Any, each: ModelField) -> bool:
    return each.name in getattr(instance, "model_fields_set", ())


def _built(model: DeclaredType, arguments: Mapping[str, Any], unusable: Sequence[ModelField]) -> Any:
    """Return the model with unusable values for some fields, or ABSENT if it refuses."""
    passed = detached(dict(arguments))
    for each in unusable:
        set_argument(passed, each.argument, _Unusable())
    try:
        return model.kind(**passed)
    except REFUSALS:
        return ABSENT
