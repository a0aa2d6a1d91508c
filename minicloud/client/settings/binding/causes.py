"""Traces the error of a model's constructor or check to the keys that have caused it.

An error's own text may contain a value. So we use only its type, and pydantic's location and code.
"""

from __future__ import annotations

import inspect
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from types import SimpleNamespace
from typing import Any

import attrs
from attrs import evolve

from minicloud.client.settings.binding.faults import REFUSALS, Fault
from minicloud.client.settings.binding.fields import is_pydantic, model_validators_of
from minicloud.client.settings.binding.model_types import Form
from minicloud.client.settings.binding.slots import Slot

# pydantic's codes for a value that it cannot read, as opposed to one that it refuses.
_TYPE_ERROR_CODES = re.compile(
    r".*_(type|parsing|inexact)|enum|literal_error|is_instance_of|none_required|int_from_float"
)

# Anything else in the place of a name may be a line of a secret that has lost its quotes.
_PLAIN_NAME = re.compile(r"[A-Za-z_][\w.-]{0,40}")

_POST_INIT_METHODS = ("__post_init__", "__attrs_post_init__", "model_post_init")


def build(slot: Slot, function: Callable[..., Any], /, *arguments: Any, **options: Any) -> None:
    """Get a slot's value from a constructor or a check, unless there is a fault already."""
    if slot.all_faults():
        return
    try:
        slot.value = function(*arguments, **options)
    except REFUSALS as error:
        _record(slot, error)


def _record(slot: Slot, error: BaseException) -> None:
    pydantic = sys.modules.get("pydantic")
    if pydantic is not None and isinstance(error, pydantic.ValidationError):
        # A default factory, such as an inner BaseSettings, raises an error about its own class.
        unset = [each for each in slot.all_slots() if each.label and not each.entries]
        default = next(
            (each for each in unset if each.declared_type.name == error.title != slot.declared_type.name), None
        )
        for detail in error.errors():
            _record_detail(default or slot, detail)
    elif _is_error_of_source(error):
        _refuse_own_source(slot)
    else:
        is_type_error = isinstance(error, TypeError | AttributeError)
        for each in list(_refused_by_attrs(slot)) or [slot]:
            _refuse_by_check(each, "refused", is_type_error=is_type_error)


def _record_detail(start: Slot, detail: Mapping[str, Any]) -> None:
    """Record one error of pydantic at the slot that it is about."""
    slot = start
    for step in detail["loc"]:  # A step that names a union's member has no slot.
        slot = slot.at(step) or slot
    # Only pydantic's own codes have a URL. A validator can make up any other code.
    code = detail["type"] if "url" in detail else "refused"
    name = str(detail["loc"][-1]) if detail["loc"] else ""
    is_type_error = _TYPE_ERROR_CODES.fullmatch(code) is not None
    if code == "extra_forbidden" and slot.declared_type.options is not None:  # We pass only fields.
        shown = f"the name {name!r}" if _PLAIN_NAME.fullmatch(name) else "a name"
        text = f"{slot.declared_type.name} forbids {shown} in its own .env file. Remove it there, or set extra='ignore'"
        slot.faults.append(Fault((), text, code))
    elif _is_error_of_source(detail.get("ctx", {}).get("error")):
        _refuse_own_source(slot)
    elif slot.label and not slot.entries:
        _refuse_unset(slot, code, name)
    elif is_type_error and slot.suspended_fault is not None:  # No validator could read it, either.
        slot.faults.append(evolve(slot.suspended_fault, is_type_error=True))
    else:
        _refuse_by_check(slot, code, is_type_error=is_type_error)


def _is_error_of_source(error: object) -> bool:
    return type(error).__name__ == "SettingsError"


def _refuse_own_source(slot: Slot) -> None:
    text = f"{slot.declared_type.name} cannot read one of its own sources, such as a variable or its .env file"
    slot.faults.append(Fault((), text, "own_source"))


def _refuse_unset(slot: Slot, code: str, name: str) -> None:
    """Record the fault of a field that no key sets. ``name`` ends the location of the error."""
    lacking = [
        (each, declared_type) for each, declared_type in slot.declared_type.fields if name in (each.name, *each.aliases)
    ]
    if code != "missing":
        slot.refuse(f"no key sets {slot.label}, and its default or its variable is invalid", code)
    elif lacking and slot.declared_type.options is not None:
        each, declared_type = lacking[0]
        slot.inner[each.name] = slot.for_field(each, declared_type, [])
        slot.of_field(each).refuse_as_missing()
    else:
        slot.refuse_as_missing()


def _refuse_by_check(slot: Slot, code: str, *, is_type_error: bool) -> None:
    if code in ("enum", "literal_error"):
        text = f"expected {slot.declared_type.description}"
    else:
        functions = " or ".join(_failed_functions(slot)) if slot.declared_type.form is Form.MODEL else ""
        text = f"a check of this {slot.declared_type.name} has failed" + (f" in {functions}" if functions else "")
    slot.refuse(text, code, is_type_error=is_type_error)


def _refused_by_attrs(slot: Slot) -> Iterator[Slot]:
    """Run the validators of attrs one by one, because their errors do not tell the field."""
    if slot.declared_type.form is not Form.MODEL or not attrs.has(slot.declared_type.kind):
        return
    for each in attrs.fields(slot.declared_type.kind):
        inner = slot.inner.get(each.name)
        if inner is not None and inner.entries and each.validator and not each.converter:
            try:
                each.validator(SimpleNamespace(), each, inner.value)
            except AttributeError:  # This validator needs the other fields.
                continue
            except REFUSALS:
                yield inner


# The function that has refused a whole model


def _failed_functions(slot: Slot) -> list[str]:
    """Return the names of the model's own functions that may have raised the error."""
    model = slot.declared_type.kind
    post_init = [name for name in _POST_INIT_METHODS if _is_programs_function(getattr(model, name, None))]
    if is_pydantic(model):
        return _failed_in_pydantic(model, slot.value, post_init) if isinstance(slot.value, dict) else []
    hooks = (
        [hook for each in attrs.fields(model) for hook in (each.converter, each.validator)] if attrs.has(model) else []
    )
    return [hook.__name__ for hook in hooks if hook is not None and _is_programs_function(hook)] + post_init


def _is_programs_function(function: object) -> bool:
    return inspect.isfunction(function) and not function.__module__.startswith(("pydantic.", "attr."))


def _failed_in_pydantic(model: Any, arguments: Mapping[str, Any], post_init: list[str]) -> list[str]:
    """Build the model again, and call its "after" validators one by one.

    pydantic's errors do not name a validator. But it fills an instance before these validators run,
    so the instance shows how far the validation has come.
    """
    modes = model_validators_of(model)
    if not modes and not post_init:
        return []
    instance = object.__new__(model)
    try:
        instance.__init__(**arguments)
    except REFUSALS as error:
        message = str(error)
    else:
        return []  # A validator of the enclosing model has refused this one.
    if not getattr(instance, "__dict__", True):
        return [name for name, mode in modes.items() if mode != "after"]
    failed = [name for name, mode in modes.items() if mode == "after" and _raises(getattr(instance, name), message)]
    return failed[:1] or [*post_init, *(name for name, mode in modes.items() if mode != "before")]


def _raises(validator: Callable[..., object], message: str) -> bool:
    try:
        validator(*(None for _info in inspect.signature(validator).parameters))
    except REFUSALS as error:
        return str(error) in message
    return False
