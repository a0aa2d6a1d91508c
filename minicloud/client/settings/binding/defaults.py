"""Finds the rest of a default model, such as ``Db(host="db1")``, if keys set only a part of it.

We pass that rest to the model's constructor, together with the keys' values. Doing so must not
change it: the key ``db/port`` must never give the program another host.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from typing_extensions import is_typeddict

from minicloud.client.settings.binding.faults import REFUSALS
from minicloud.client.settings.binding.fields import ModelField, is_pydantic, set_argument
from minicloud.client.settings.binding.instances import (
    ABSENT,
    detached,
    differing_parts,
    is_equal,
    is_same,
    parts_of,
    predict_damage,
    validated,
)
from minicloud.client.settings.binding.model_types import DeclaredType

# Stands for a default model that we cannot compute, because its factory needs the other fields. The
# keys must then set all of that model's fields.
UNKNOWN_DEFAULT = object()

# Each probe builds the whole model, so the fields of a larger model are probed in groups. That is
# less exact: it overlooks a field that is computed only if another one of its group is set. So the
# limit lies above the size of any usual class.
_MAX_SINGLE_PROBES = 256

_PROBE_GROUPS = 8  # Neighbours go into different groups, because a field is often computed from its neighbours.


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
    given_names = getattr(default, "model_fields_set", set(names))
    tags = {each.name for each, declared_type in model.fields if declared_type.is_tag}
    return {name: getattr(default, name) for name in names if name in given_names or name in tags}


# Conversions that must not run twice


def fields_converted_again(model: DeclaredType, default: Any) -> set[str]:
    """Return the fields of a default model that would change if passed to its class again."""
    # For example, a validator that quotes a password would turn ``p%40ss`` into ``p%2540ss``.
    values = fields_of_default(model, default)
    if not values or isinstance(default, dict):
        return set()
    rebuilt = _probe(model, values)
    changed = [name for name in values if name in rebuilt and not is_equal(rebuilt[name], values[name])]
    # Ignore a value that differs each time, such as a timestamp or an object without ``==``.
    again = _probe(model, values) if changed else {}
    return {name for name in changed if is_equal(again.get(name, ABSENT), rebuilt[name])}


def fields_left_to_class(model: DeclaredType, default: Any) -> set[str]:
    """Return the fields of a default model that get the same values if we do not pass them."""
    # If the class computes such a field, like a URL from the host, the field then follows the keys.
    values = fields_of_default(model, default)
    # pydantic needs the tag to choose the class.
    candidates = [each for each, declared_type in model.fields if each.name in values and not declared_type.is_tag]
    groups = deque(_first_groups(model, candidates, values))
    left: set[str] = set()
    while groups:
        group = groups.popleft()
        tried = left | {each.name for each in group}
        rebuilt = _probe(model, values, without=tried)
        same = {name for name in tried if is_equal(rebuilt.get(name, ABSENT), values[name])}
        if same == tried:
            left = tried
        elif len(group) > 1:
            groups.extend(_smaller_groups(group, rebuilt, same))
    return left


def _first_groups(model: DeclaredType, fields: list[ModelField], values: Mapping[str, Any]) -> list[list[ModelField]]:
    """Return the groups of fields that one probe each leaves to the class."""
    if len(fields) <= _MAX_SINGLE_PROBES:
        return [[each] for each in fields]
    usual, unusual = [], []
    for each in fields:
        if not each.is_required and _is_class_default(each, values[each.name]):
            usual.append(each)
        elif not each.is_required or _may_add_arguments(model):
            unusual.append(each)
    groups = [usual, *(unusual[start::_PROBE_GROUPS] for start in range(_PROBE_GROUPS))]
    return [group for group in groups if group]


def _smaller_groups(group: list[ModelField], rebuilt: Mapping[str, Any], same: set[str]) -> list[list[ModelField]]:
    """Return the parts of a failed group that may still be left to the class."""
    different = [each for each in group if each.name not in same]
    if not rebuilt or not different:  # The probe does not tell which field was missed.
        return [group[::2], group[1::2]]
    computed = [[each] for each in different if not _is_class_default(each, rebuilt.get(each.name))]
    unchanged = [each for each in group if each.name in same]
    return [unchanged, *computed] if unchanged else computed


def _is_class_default(each: ModelField, value: Any) -> bool:
    try:
        return is_equal(value, each.default if each.default_factory is None else each.default_factory())
    except REFUSALS:  # This factory needs the other fields.
        return False


def fields_set_by_own_code(model: DeclaredType, arguments: Mapping[str, Any], names: Collection[str]) -> set[str]:
    """Return a pydantic model's random fields that get a fixed value if we do not pass them."""
    # The model's own ``__init__`` or a "before" validator may fill in a signing key from a vault.
    if not names or not is_pydantic(model.kind) or not _may_add_arguments(model):
        return set()
    try:
        one, other = model.kind(**detached(arguments)), model.kind(**detached(arguments))
        return {name for name in names if getattr(one, name) == getattr(other, name)}
    except REFUSALS:  # The conversion reports this error, unless an enclosing model avoids it.
        return set()


def _may_add_arguments(model: DeclaredType) -> bool:
    """Return whether a pydantic model has its own ``__init__``, or a "before" validator."""
    has_own_init = not getattr(model.kind.__init__, "__module__", "pydantic").startswith("pydantic")
    return is_pydantic(model.kind) and (model.reads_its_input or has_own_init)


def _probe(model: DeclaredType, values: Mapping[str, Any], without: Collection[str] = ()) -> dict[str, Any]:
    """Build a model from copies of the values, and return its fields, or ``{}`` if it refuses.

    The conversion reports such an error, unless the keys avoid it.
    """
    passed = detached({name: value for name, value in values.items() if name not in without})
    damages = list(predict_damage(passed)) if model.is_left_to_pydantic else []
    arguments: dict[str, Any] = {}
    for each, _declared_type in model.fields:
        if each.name in passed:
            set_argument(arguments, each.argument, passed[each.name])
    try:
        instance = model.kind(**arguments)
        for damage in damages:  # So will the conversion.
            damage.undo(instance)
        return {name: getattr(instance, name) for name in values if hasattr(instance, name)}
    except REFUSALS:
        return {}


def arguments_for(model: DeclaredType, instance: Any) -> dict[str, Any] | None:
    """Return a dict from which pydantic builds the fields of an instance again, if we find one."""
    given_values, values = fields_of_default(model, instance), parts_of(instance)
    omitted = fields_left_to_class(model, instance) | differing_parts(values, parts_of(validated(model.kind, instance)))
    arguments: dict[str, Any] = {}
    for each, _declared_type in model.fields:
        is_needed = each.name in given_values or each.default_factory is not None
        if is_needed and each.name in values and each.name not in omitted:
            set_argument(arguments, each.argument, values[each.name])
    rebuilt = parts_of(validated(model.kind, arguments))
    is_exact = all(is_same(values.get(each.name), rebuilt.get(each.name, ABSENT)) for each, _type in model.fields)
    return arguments if is_exact else None


# BaseSettings


def sources_of(declared_type: DeclaredType) -> list[Any]:
    """Return what a BaseSettings finds by itself, with one dict for each of its sources."""
    # Its arguments usually override these sources. So we pass no default for a field that they set.
    try:
        _arguments, sources = _chosen_sources(declared_type.kind)
        return [source() for source in sources]
    except REFUSALS:  # The model's constructor meets the same error.
        return []


def sources_before_arguments(declared_type: DeclaredType) -> list[Any]:
    try:
        arguments, sources = _chosen_sources(declared_type.kind)
        return [source() for source in sources[: sources.index(arguments)]]
    except REFUSALS:  # The model's constructor meets the same error.
        return []


def ignores_arguments(declared_type: DeclaredType) -> bool:
    """Return whether this is a BaseSettings that reads only other sources, and drops our values."""
    try:
        arguments, sources = _chosen_sources(declared_type.kind)
    except REFUSALS:  # The model's constructor meets the same error.
        return False
    return arguments is not None and arguments not in sources


def _chosen_sources(model: Any) -> tuple[Any, Sequence[Any]]:
    """Return the source for a BaseSettings' arguments, and the sources that the model chose."""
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
    names = each.aliases or (each.name,)
    return [source[name] for source in environment if isinstance(source, dict) for name in names if name in source]


def is_set_by(environment: Sequence[Any], each: ModelField) -> bool:
    names = [declared.name for declared in each.declared_names]
    return any(name in source for source in environment if isinstance(source, dict) for name in names)
