"""Lists the fields of a dataclass, an attrs class, a msgspec Struct or a pydantic model alike.

pydantic is optional, so this module recognizes its models by their documented attributes.
"""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Literal, get_type_hints

import attrs
import msgspec
from attrs import evolve, field, frozen
from typing_extensions import is_typeddict


@frozen
class DeclaredName:
    name: str
    is_alias: bool = False
    steps: tuple[str | int, ...] = ()  # The rest of an ``AliasPath``.


@frozen(kw_only=True)
class ModelField:
    name: str
    annotation: Any
    # The name under which the model takes the value. pydantic's ``AliasPath`` has several parts.
    # The tag of a Struct has none, because it only chooses the class.
    argument: tuple[str, ...]
    aliases: tuple[str, ...] = ()
    env_prefix: str = ""
    is_required: bool = False
    default: Any = field(default=None, repr=False)
    default_factory: Callable[[], Any] | None = None
    parses_text: bool = False  # Whether a pydantic validator sees the value before its type is checked.
    # False if pydantic validates an argument for this field, but not its default.
    is_default_treated_as_argument: bool = True
    is_checked: bool = False  # Whether pydantic has validators or constraints for this field.
    declared_names: tuple[DeclaredName, ...] = field()  # In the order of pydantic's preference.
    # A key for this field begins with one of these names, if it is ``folded``, too.
    folded_names: tuple[str, ...] = field(init=False)

    @declared_names.default
    def _declare_own_name(self) -> tuple[DeclaredName, ...]:
        return (DeclaredName(self.name),)

    @folded_names.default
    def _fold_names(self) -> tuple[str, ...]:
        return tuple(folded(prefix + name) for prefix in ("", self.env_prefix) for name in (self.name, *self.aliases))


def folded(name: str) -> str:
    return name.lower().replace("-", "_")


def set_argument(arguments: dict[str, Any], path: Sequence[str], value: Any) -> None:
    """``path`` is a field's ``argument``."""
    if len(path) > 1:
        set_argument(arguments.setdefault(path[0], {}), path[1:], value)
    elif path:
        arguments[sys.intern(path[0])] = value  # Otherwise, a call compares it with each parameter's text.


def is_pydantic(kind: object) -> bool:
    return isinstance(kind, type) and hasattr(kind, "__pydantic_validator__")


def model_validators_of(model: Any) -> dict[str, str]:
    """Return the names of a pydantic model's validators for the whole model, each with its mode."""
    if not is_pydantic(model):
        return {}
    decorators = model.__pydantic_decorators__
    # A ``root_validator`` takes a dict, whichever its mode is.
    older = {
        name: "before" if each.info.mode == "before" else "root" for name, each in decorators.root_validators.items()
    }
    return {name: each.info.mode for name, each in decorators.model_validators.items()} | older


def has_own_check(model: Any) -> bool:
    """Return whether the program's own code runs when pydantic builds this model."""
    names = ["__post_init__", "model_post_init", *(["__init__"] if is_pydantic(model) else [])]
    modules = [getattr(getattr(model, name, None), "__module__", None) for name in names]
    packages = {module.partition(".")[0] for module in modules if module}
    return bool(packages - {"pydantic", "pydantic_settings"} or model_validators_of(model))


def is_built_by_pydantic(model: type) -> bool:
    """Return whether a class that is not pydantic's must still be left to an enclosing model."""
    fields = dataclasses.fields(model) if dataclasses.is_dataclass(model) else ()
    return is_typeddict(model) or any(_is_pydantic_field(each.default) for each in fields)


def _is_pydantic_field(default: object) -> bool:
    return type(default).__name__ == "FieldInfo"


def is_model(kind: object) -> bool:
    return isinstance(kind, type) and (
        is_pydantic(kind)
        or issubclass(kind, msgspec.Struct)
        or attrs.has(kind)
        or dataclasses.is_dataclass(kind)
        or is_typeddict(kind)
    )


def fields_of(model: type) -> list[ModelField]:
    """Return the fields that the model's constructor takes. Raises TypeError."""
    try:
        if is_pydantic(model):
            return list(_pydantic_fields(model))
        if issubclass(model, msgspec.Struct):
            return list(_struct_fields(model))
        if attrs.has(model):
            return list(_attrs_fields(model))
        if is_typeddict(model):
            return list(_typed_dict_fields(model))
        return list(_dataclass_fields(model))
    except NameError as error:
        raise TypeError(
            f"{model.__name__} uses the type {error.name!r}, which cannot be found. "
            "Define or import that type at the top of the module, and not only under TYPE_CHECKING."
        ) from None


def _dataclass_fields(model: type) -> Iterator[ModelField]:
    hints = get_type_hints(model, include_extras=True)
    is_for_pydantic = is_built_by_pydantic(model)
    for each in dataclasses.fields(model):
        if _is_pydantic_field(each.default):
            yield evolve(_pydantic_field(model, each.name, each.default, {}), annotation=hints[each.name])
        elif each.init:
            factory = None if each.default_factory is dataclasses.MISSING else each.default_factory
            yield ModelField(
                name=each.name,
                annotation=hints[each.name],
                argument=(each.name,),
                is_required=each.default is dataclasses.MISSING and factory is None,
                default=each.default,
                default_factory=factory,
                is_default_treated_as_argument=not is_for_pydantic,
            )
    for name, hint in hints.items():
        if isinstance(hint, dataclasses.InitVar):
            yield ModelField(name=name, annotation=hint.type, argument=(name,), is_required=not hasattr(model, name))


def _attrs_fields(model: Any) -> Iterator[ModelField]:
    hints = get_type_hints(model, include_extras=True)
    factory_class: Any = attrs.Factory  # Its stub declares a function.
    for each in attrs.fields(model):
        if each.init:
            yield ModelField(
                name=each.name,
                annotation=hints.get(each.name, each.type or Any),
                argument=(each.alias,),
                aliases=(each.alias,),
                is_required=each.default is attrs.NOTHING,
                default=each.default,
                default_factory=each.default.factory if isinstance(each.default, factory_class) else None,
            )


def _struct_fields(model: type[msgspec.Struct]) -> Iterator[ModelField]:
    for each in msgspec.structs.fields(model):
        yield ModelField(
            name=each.name,
            annotation=each.type,
            argument=(each.name,),
            aliases=(each.encode_name,),
            is_required=each.required,
            default=each.default,
            default_factory=None if each.default_factory is msgspec.NODEFAULT else each.default_factory,
        )
    config = model.__struct_config__
    if config.tag_field is not None:
        yield ModelField(name=config.tag_field, annotation=Literal[config.tag], argument=())


def _typed_dict_fields(model: Any) -> Iterator[ModelField]:
    for name, hint in get_type_hints(model, include_extras=True).items():
        # ``__required_keys__`` overlooks these marks under ``from __future__ import annotations``.
        mark = getattr(hint, "__name__", "")
        is_required = mark == "Required" or (mark != "NotRequired" and name in model.__required_keys__)
        yield ModelField(name=name, annotation=hint, argument=(name,), is_required=is_required)


def _pydantic_fields(model: Any) -> Iterator[ModelField]:
    if hasattr(model, "model_rebuild"):
        model.model_rebuild()  # Resolves the types that were defined after the model.
        infos = model.model_fields
        config = model.model_config
    else:
        infos = model.__pydantic_fields__
        config = getattr(model, "__pydantic_config__", {})
    decorators = model.__pydantic_decorators__
    validators = [each.info for each in (*decorators.field_validators.values(), *decorators.validators.values())]
    for name, info in infos.items():
        modes = {each.mode for each in validators if name in each.fields or "*" in each.fields}
        yield evolve(
            _pydantic_field(model, name, info, config),
            parses_text=bool(modes - {"after"}),
            is_checked=bool(modes or info.metadata),
        )


def _pydantic_field(model: type, name: str, info: Any, config: Mapping[str, Any]) -> ModelField:
    paths = _alias_paths(info.validation_alias or info.alias or name)
    if not paths:
        raise TypeError(f"no key can set {model.__name__}.{name}, because its AliasPath has an index")
    validates_default = config.get("validate_default") if info.validate_default is None else info.validate_default
    return ModelField(
        name=name,
        annotation=Annotated[info.annotation, *info.metadata] if info.metadata else info.annotation,
        argument=paths[0] if config.get("validate_by_alias", True) else (name,),
        aliases=tuple("/".join(path) for path in paths),
        env_prefix=config.get("env_prefix", ""),
        is_required=info.is_required(),
        default=info.default,
        default_factory=info.default_factory,
        is_default_treated_as_argument=bool(validates_default),
        declared_names=_declared_names(name, info, config),
    )


def _declared_names(name: str, info: Any, config: Mapping[str, Any]) -> tuple[DeclaredName, ...]:
    alias = info.validation_alias or info.alias
    if not alias or not config.get("validate_by_alias", True):
        return (DeclaredName(name),)
    names = [DeclaredName(path[0], is_alias=True, steps=path[1:]) for path in _all_alias_paths(alias)]
    if config.get("populate_by_name") or config.get("validate_by_name"):
        names.append(DeclaredName(name))
    return tuple(names)


def _alias_paths(alias: Any) -> list[tuple[str, ...]]:
    return [path for path in _all_alias_paths(alias) if all(isinstance(part, str) for part in path)]


def _all_alias_paths(alias: Any) -> list[tuple[Any, ...]]:
    return [tuple(getattr(choice, "path", [choice])) for choice in getattr(alias, "choices", [alias])]


# The options by which a BaseSettings of pydantic-settings reads its variables


@frozen(kw_only=True)
class SettingsOptions:
    """The parts of a BaseSettings' ``model_config`` that apply to keys, too."""

    prefix: str  # ``env_prefix``
    prefix_target: str  # ``env_prefix_target``: whether the prefix is for fields' names, for aliases, or for all.
    delimiter: str  # ``env_nested_delimiter``, or empty
    max_split: int  # ``env_nested_max_split``, or 0 if there is no limit
    none_text: str | None  # ``env_parse_none_str``
    ignores_empty: bool
    parses_enums: bool
    is_case_sensitive: bool
    has_env_file: bool

    def prefix_for(self, *, is_alias: bool) -> str:
        return self.prefix if self.prefix_target in ("all", "alias" if is_alias else "variable") else ""


def options_of(kind: object) -> SettingsOptions | None:
    """Return the options of a BaseSettings, or None for any other type."""
    library = sys.modules.get("pydantic_settings")
    if library is None or not isinstance(kind, type) or not issubclass(kind, library.BaseSettings):
        return None
    # An older release of the library lacks some options, and then ignores them.
    known_names = library.BaseSettings.model_config
    config = {name: value for name, value in getattr(kind, "model_config", {}).items() if name in known_names}
    return SettingsOptions(
        prefix=config.get("env_prefix") or "",
        prefix_target=config.get("env_prefix_target", "variable"),
        delimiter=config.get("env_nested_delimiter") or "",
        max_split=config.get("env_nested_max_split") or 0,
        none_text=config.get("env_parse_none_str"),
        ignores_empty=bool(config.get("env_ignore_empty")),
        parses_enums=bool(config.get("env_parse_enums")),
        is_case_sensitive=bool(config.get("case_sensitive")),
        has_env_file=bool(config.get("env_file")),
    )
