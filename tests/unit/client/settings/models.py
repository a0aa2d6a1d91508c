"""Defines the same model with each library, and converts keys without a cluster."""

import dataclasses
from collections.abc import Mapping
from typing import Any

import attrs
import msgspec
import pydantic

from minicloud.client.arguments import settings_of
from minicloud.client.settings.binding.conversion import Conversion, convert
from minicloud.client.settings.binding.faults import explain
from minicloud.client.settings.binding.generated import Generated
from minicloud.client.settings.binding.model_types import type_of_model

LIBRARIES = ("dataclass", "attrs", "msgspec", "pydantic")

PREFIXES = ("a/", "b/", "c/")


def define(library: str, name: str, types: Mapping[str, Any], **defaults: object) -> type:
    """Return a model that has fields of these types."""
    field = {
        "dataclass": dataclasses.field,
        "attrs": lambda default_factory: attrs.field(factory=default_factory),
        "msgspec": msgspec.field,
        "pydantic": pydantic.Field,
    }[library]
    body = {key: field(default_factory=_returning(value)) for key, value in defaults.items()}
    body |= {"__annotations__": dict(types), "__module__": __name__}
    if library == "msgspec":
        return type(msgspec.Struct)(name, (msgspec.Struct,), body, kw_only=True)
    if library == "pydantic":
        return type(name, (pydantic.BaseModel,), body)
    decorate = dataclasses.dataclass if library == "dataclass" else attrs.define
    return decorate(kw_only=True)(type(name, (), body))


def _returning(value: object):
    return lambda: value


def converted(model: type, *layers: Mapping[str, object], may_be_empty: tuple[str, ...] = ()) -> Conversion:
    """Convert what ``apply`` stores for these mappings under the first of PREFIXES."""
    values = {
        prefix: {prefix + key: value for key, value in settings_of(layer).items()}
        for prefix, layer in zip(PREFIXES, layers, strict=False)
    }
    return convert(type_of_model(model), values, may_be_empty)


def read(model: type, *layers: Mapping[str, object]) -> Any:
    conversion = converted(model, *layers)
    assert conversion.faults == (), explain(conversion.faults)
    return conversion.settings


def refusal(model: type, *layers: Mapping[str, object]) -> str:
    faults = converted(model, *layers).faults
    assert faults
    return explain(faults)


def conversions(model: type, *states: Mapping[str, str]) -> list[Conversion]:
    """Convert each state of the keys in turn, as a running program does."""
    shape, generated = type_of_model(model), Generated()
    return [
        convert(shape, {"": {key: text.encode() for key, text in keys.items()}}, [""], generated=generated)
        for keys in states
    ]


def one_after_another(model: type, *states: Mapping[str, str]) -> list[Any]:
    """Return the settings for each state of the keys. By default, nothing is set, twice."""
    results = conversions(model, *states or ({}, {}))
    assert [fault for each in results for fault in each.faults] == []
    return [each.settings for each in results]
