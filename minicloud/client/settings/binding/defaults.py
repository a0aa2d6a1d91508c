"""Finds the rest of a default model, such as ``Db(host="db1")``, if keys set only a part of it.

We pass that rest to the model's constructor, together with the keys' values. Doing so must not
change it: the key ``db/port`` must never give the program another host.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from copy import copy, deepcopy
from typing import Any

from typing_extensions import is_typeddict

from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.fields import ModelField, is_pydantic, set_argument
from minicloud.client.settings.binding.model_types import DeclaredType

UNKNOWN_DEFAULT = object()
"""Stands for a default model that we cannot compute, because its factory needs the other fields.
The keys must then set all of that model's fields.
"""


def default_of(each: ModelField, declared_type: DeclaredType) -> Any:
    """Return a field's default, if keys may set a part of it."""
    if each.default_factory is None or each.default_factory is declared_type.kind or not declared_type.can_be_folder:
        return each.default
    try:
        return each.default_factory()
    except REFUSALS:
        return UNKNOWN_DEFAULT


def fields_of_default(model: DeclaredType, default: Any) -> Mapping[str, Any]:
    """Return the fields that keys need not set, thanks to a default such as ``Db(host="db1")``."""
    if isinstance(default, dict):
        return default
    if is_typeddict(model.kind) or not isinstance(default, model.kind):
        return {}
    names = [each.name for each, _declared_type in model.fields if hasattr(default, each.name)]
    # pydantic would validate the class's own defaults if we passed them, which it usually does not.
    given_names = getattr(default, "model_fields_set", names)
    tags = [each.name for each, declared_type in model.fields if declared_type.is_tag]
    return {name: getattr(default, name) for name in names if name in given_names or name in tags}


# Conversions that must not run twice


def fields_converted_again(model: DeclaredType, default: Any) -> set[str]:
    """Return the fields of a default model that would change if we passed them to its class again.

    For example, a validator that quotes a password would turn ``p%40ss`` into ``p%2540ss``.
    """
    values = fields_of_default(model, default)
    if not values or isinstance(default, dict):
        return set()
    try:
        rebuilt = _build(model, values)
        changed = [name for name, value in values.items() if getattr(rebuilt, name) != value]
        # Ignore a value that differs each time, such as a timestamp or an object without ``==``.
        return {name for name in changed if getattr(_build(model, values), name) == getattr(rebuilt, name)}
    except REFUSALS:  # The conversion reports this error, unless the keys avoid it.
        return set()


def fields_left_to_class(model: DeclaredType, default: Any) -> set[str]:
    """Return the fields of a default model that get the same values if we do not pass them.

    If the class computes such a field, like a URL from the host, the field then follows the keys.
    """
    values = fields_of_default(model, default)
    left: set[str] = set()
    for each, declared_type in model.fields:
        if each.name in values and not declared_type.is_tag:  # pydantic needs the tag to choose the class.
            tried = left | {each.name}
            with suppress(*REFUSALS):
                rebuilt = _build(model, {name: value for name, value in values.items() if name not in tried})
                if all(getattr(rebuilt, name) == values[name] for name in tried):
                    left = tried
    return left


def fields_set_by_own_code(model: DeclaredType, arguments: Mapping[str, Any], names: Collection[str]) -> set[str]:
    """Return the random fields of a pydantic model that get a fixed value if we do not pass them.

    Its own ``__init__`` or a "before" validator may fill in a signing key from a vault.
    """
    has_own_init = not getattr(model.kind.__init__, "__module__", "pydantic").startswith("pydantic")
    if not names or not is_pydantic(model.kind) or not (model.reads_its_input or has_own_init):
        return set()
    try:
        one, other = model.kind(**deepcopy(arguments)), model.kind(**deepcopy(arguments))
        return {name for name in names if getattr(one, name) == getattr(other, name)}
    except REFUSALS:  # The conversion reports this error, unless an enclosing model avoids it.
        return set()


def _build(model: DeclaredType, values: Mapping[str, Any]) -> Any:
    arguments: dict[str, Any] = {}
    for each, _declared_type in model.fields:
        if each.name in values:
            value = values[each.name]
            # The constructor may change a collection in place.
            set_argument(arguments, each.argument, copy(value) if isinstance(value, list | dict | set) else value)
    return model.kind(**arguments)


# BaseSettings


def sources_of(declared_type: DeclaredType) -> list[Any]:
    """Return what a BaseSettings finds by itself, with one dict for each of its sources.

    Its arguments override these sources. So we must not pass a default for a field that they set.
    """
    try:
        _arguments, sources = _chosen_sources(declared_type.kind)
        return [source() for source in sources]
    except REFUSALS:  # The model's constructor meets the same error.
        return []


def environment_of(declared_type: DeclaredType) -> list[Any]:
    """Return ``sources_of`` a model, if they matter for an inner model. A source may be slow."""
    return sources_of(declared_type) if any(inner.can_be_folder for _each, inner in declared_type.fields) else []


def ignores_arguments(declared_type: DeclaredType) -> bool:
    """Return whether this is a BaseSettings that would drop our values, and read only other
    sources.
    """
    try:
        arguments, sources = _chosen_sources(declared_type.kind)
    except REFUSALS:  # The model's constructor meets the same error.
        return False
    return arguments is not None and arguments not in sources


def _chosen_sources(model: Any) -> tuple[Any, Sequence[Any]]:
    """Return the source for a BaseSettings' arguments, and the sources that the model
    has chosen.
    """
    library = sys.modules.get("pydantic_settings")
    if library is None or not issubclass(model, library.BaseSettings):
        return None, ()
    arguments = library.InitSettingsSource(model, {})
    # In pydantic-settings 2.0, the sources do not look these options up themselves.
    options = {name: model.model_config.get(name) for name in ("env_prefix", "case_sensitive")}
    return arguments, model.settings_customise_sources(
        model,
        init_settings=arguments,
        env_settings=library.EnvSettingsSource(model, **options),
        dotenv_settings=library.DotEnvSettingsSource(model, **options),
        file_secret_settings=library.SecretsSettingsSource(model, **options),
    )


def environment_of_field(environment: Sequence[Any], each: ModelField) -> list[Any]:
    """Return the parts of a model's environment that set one of its fields."""
    names = each.aliases or (each.name,)
    return [source[name] for source in environment if isinstance(source, dict) for name in names if name in source]


def is_set_by(environment: Sequence[Any], each: ModelField) -> bool:
    """Return whether a model's environment has anything under one of a field's names."""
    names = [declared.name for declared in each.declared_names]
    return any(name in source for source in environment if isinstance(source, dict) for name in names)
